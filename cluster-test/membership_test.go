//go:build check

package clustertest

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
)

func TestAFourthNodeJoinsAndVotesInEveryShard(t *testing.T) {
	t.Parallel()
	c := startCluster(t, nil)
	p := c.putTokens(t, 100)
	h, cl := newHistory(p), c.client(t)
	l := startLoad(t, cl, h, p.Name, []string{"k"}, 4)
	l.waitForAnswers(t, 20)

	fourth := newNode(t, c.root, "n4", "--join="+c.nodes[0].Raft+","+c.nodes[1].Raft)
	old := c.nodes
	c.nodes = append(c.nodes, fourth)
	fourth.start(t)
	old[1].approve(t, "n4")
	fourth.waitReady(t)
	testutil.EventuallyOK(t, "the fourth node is a voter in every group", c.allVote)
	l.waitForAnswers(t, 100)
	l.finish(t)
	c.wantSpent(t, h, p, "k", 100)
	c.waitBalanced(t)

	// Its vote counts: without one of the old nodes, there is still a majority.
	q := fourth.putBucketPolicy(t, unique("joined-late"), 1, year, 100)
	leader := c.leaderOf(t, "late")
	if leader == fourth {
		leader = old[0]
	}
	leader.kill()
	hq := newHistory(q)
	hq.mustTake(t, cl, q.Name, "late", 120)
	leader.startAndWait(t)
	c.wantSpent(t, hq, q, "late", 100)
}

// A leader is removed under load, and a new node joins the other two. No take fails.
func TestANodeIsReplacedUnderLoad(t *testing.T) {
	t.Parallel()
	c := startCluster(t, nil)
	p := c.putTokens(t, 1_000_000)
	h, cl := newHistory(p), c.client(t)
	keys := keyPerShard("replaced")
	l := startLoad(t, cl, h, p.Name, keys, 6)
	l.waitForAnswers(t, 20)

	gone := c.leader(t, 1)
	wantDenialGaps(t, gone, "1h")
	c.removeNode(t, gone)
	wantRemoved(t, gone, p, keys[0])
	wantDenialGaps(t, c.nodes[0], "1h", "removed or replaced, which happened to "+gone.ID)
	l.waitForAnswers(t, 100)
	if _, err := c.nodes[1].remove(gone.ID); err != nil {
		t.Errorf("removing the node again: %v, want no error", err)
	}
	wantRemovedNodeCannotRestart(t, gone)

	c.addNode(t, "n4")
	l.waitForAnswers(t, 100)
	l.finish(t)
	c.checkCharges(t, h, p, keys...)
	wantDenialGaps(t, c.nodes[2], "1h", gone.ID)
	wantDenialGaps(t, c.nodes[2], "1ms")

	wantUnsafeRemovalRefused(t, c)
	c.waitBalanced(t)
}

// wantDenialGaps waits until a search gives one reason for being incomplete for each text in want.
func wantDenialGaps(t *testing.T, n *node, since string, want ...string) {
	t.Helper()
	testutil.EventuallyOK(t, "a search for denials names its gaps", func() error {
		var list api.DenialList
		err := n.call("GET", "/v1/denials?since="+since, nil, &list)
		if err == nil && !slices.EqualFunc(list.Incomplete, want, strings.Contains) {
			return fmt.Errorf("got %q, want %q", list.Incomplete, want)
		}
		return err
	})
}

// remove asks n to remove the member with this id, and returns the cluster without it.
func (n *node) remove(id string) (s api.Cluster, err error) {
	err = n.callWithRetry("DELETE", "/v1/cluster/members/"+id, nil, &s)
	return s, err
}

// removeNode removes a running node, and waits until the others have forgotten it.
func (c *cluster) removeNode(t *testing.T, gone *node) {
	t.Helper()
	c.nodes = c.others(gone)
	t.Cleanup(gone.kill)
	for _, n := range c.nodes {
		testutil.Eventually(t, n.ID+" stores the address of "+gone.ID, func() bool { return n.remembers(t, gone.ID) })
	}
	s, err := c.nodes[0].remove(gone.ID)
	testutil.Must(t, err)
	testutil.Equal(t, "nodes after the removal", len(s.Nodes), len(c.nodes))
	for _, n := range c.nodes {
		n.waitForStatus(t, "the other nodes forget it", func(s api.Cluster) bool {
			return len(s.Nodes) == len(c.nodes) && !n.remembers(t, gone.ID)
		})
	}
}

// addNode starts a new node, adds it by its addresses, and waits until it votes.
func (c *cluster) addNode(t *testing.T, id string) {
	t.Helper()
	n := newNode(t, c.root, id, "--join="+c.nodes[0].Raft)
	c.nodes = append(c.nodes, n)
	n.start(t)
	var s api.Cluster
	request := api.MemberRequest{ID: n.ID, Raft: n.Raft, HTTP: n.URL()}
	testutil.EventuallyOK(t, "the node has found the cluster and is added", func() error {
		return c.nodes[1].call("POST", "/v1/cluster/members", request, &s)
	})
	testutil.Equal(t, "nodes after the addition", len(s.Nodes), len(c.nodes))
	n.waitReady(t)
	testutil.EventuallyOK(t, "the new node is a voter in every group", c.allVote)
}

// wantUnsafeRemovalRefused tries to remove one of three nodes while another is down.
func wantUnsafeRemovalRefused(t *testing.T, c *cluster) {
	t.Helper()
	down, up := c.nodes[0], c.nodes[1:]
	down.kill()
	for _, n := range up {
		n.waitForStatus(t, "the others notice that a node is down", func(s api.Cluster) bool {
			return !down.isListedIn(s)
		})
	}
	_, err := up[0].remove(up[1].ID)
	if p := api.AsProblem(err); p.Code != api.Conflict || !strings.Contains(p.Detail, down.ID) {
		t.Errorf("a removal that would cost the majority: %v, want a conflict that names %s", err, down.ID)
	}
	down.startAndWait(t)
}

func wantRemovedNodeCannotRestart(t *testing.T, gone *node) {
	t.Helper()
	gone.terminate(t)
	from := gone.Log.Size()
	gone.start(t)
	testutil.Equal(t, "the removed node's exit code", gone.waitExit(t), 1)
	wantOneLineError(t, gone.Log.Since(from), "node "+gone.ID+" was removed from its cluster", "empty data directory")
}

// wantRemoved checks that a removed node rejects takes and changes, but still points to the leaders.
func wantRemoved(t *testing.T, gone *node, p api.Policy, key string) {
	t.Helper()
	gone.waitNotReady(t, "[-]member failed: this node was removed")
	gone.waitForLog(t, 0, "this node was removed from the cluster")
	if _, err := gone.take(api.TakeRequest{Policy: p.Name, Key: key}); api.AsProblem(err).Code != api.Draining {
		t.Errorf("the removed node answered a take with %v, want %s", err, api.Draining)
	}
	for path, edit := range map[string]any{
		"/v1/cluster/enforcement": api.Enforcement{Enforcement: api.EnforcementShadow},
		"/v1/policies/" + p.Name:  p,
	} {
		if err := gone.call("PUT", path, edit, nil); api.AsProblem(err).Code != api.Draining {
			t.Errorf("the removed node answered PUT %s with %v, want %s", path, err, api.Draining)
		}
	}
	gone.waitForStatus(t, "the removed node knows who leads", func(s api.Cluster) bool {
		return len(s.Nodes) == 2 && s.Shards[1].Leader != nil && *s.Shards[1].Leader != gone.ID
	})
}

// remembers reports whether the node has stored the address of the node with this name.
func (n *node) remembers(t testing.TB, name string) bool {
	t.Helper()
	var id disk.NodeState
	testutil.Must(t, json.Unmarshal([]byte(testutil.ReadFile(t, filepath.Join(n.Dir, "node.json"))), &id))
	return slices.ContainsFunc(id.Members, func(m member.Member) bool { return m.ID.NodeID() == name })
}
