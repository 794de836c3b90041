//go:build check

package clustertest

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// A node restarts on other ports. The other nodes and the Go client find it.
func TestANodeWithNewAddressesIsFound(t *testing.T) {
	c := sharedCluster(t)
	c.waitBalanced(t)
	p := c.putTokens(t, 100)
	h, cl := newHistory(p), c.client(t)
	keys := keyPerShard("moved")
	for _, key := range keys {
		h.mustTake(t, cl, p.Name, key, 1)
	}
	moved := c.nodes[1]
	moved.kill()
	moved.changePorts()
	moved.startAndWait(t)
	for _, n := range c.nodes {
		n.waitForStatus(t, "all nodes know its new addresses", moved.isListedIn)
	}
	c.waitBalanced(t) // so that it leads a shard again
	for _, key := range keys {
		h.mustTake(t, cl, p.Name, key, 119)
		c.wantSpent(t, h, p, key, 100)
	}
}

// A copy of a running node's directory starts on other ports. It must stop, because two disks must
// not confirm entries as one voter.
func TestACopyOfARunningNodeIsRefused(t *testing.T) {
	c := sharedCluster(t)
	p := c.putTokens(t, 100)
	original := c.nodes[1]
	original.mustTake(t, api.TakeRequest{Policy: p.Name, Key: "k", Cost: new(int64(10))})
	root := newDir(t)
	twin := newNode(t, root, original.ID)
	original.freeze(t) // so that the copy is consistent
	err := os.CopyFS(twin.Dir, os.DirFS(original.Dir))
	original.thaw(t)
	testutil.Must(t, err)
	original.waitReady(t)

	n1, n3 := c.nodes[0], c.nodes[2]
	from1, from3 := n1.Log.Size(), n3.Log.Size()
	twin.start(t)
	testutil.Equal(t, "the copy's exit code", twin.waitExit(t), 78)
	wantOneLineError(t, twin.Log.Since(0),
		"two processes are running as node n2", "is responding at "+original.Raft, "empty data directory",
		"the one at "+twin.Raft, "disable rlstore on its old machine, and start it on the other")
	original.waitForWarning(t, "the one at "+twin.Raft+" was rejected in favor of the one at "+original.Raft)
	// The copy may exit before it has contacted both nodes.
	log := n1.Log.Since(from1) + n3.Log.Since(from3)
	testutil.Between(t, "reports of the copy", strings.Count(log, "two processes are running"), 1, 2)
	testutil.Equal(t, "reports of an address change", strings.Count(log, "a peer has new addresses"), 0)
	if s, err := n1.status(); err != nil || !original.isListedIn(s) {
		t.Errorf("n1 reports %+v (%v), want the original node at its old addresses", s.Nodes, err)
	}
	if d := original.mustTake(t, api.TakeRequest{Policy: p.Name, Key: "k"}); d.Remaining != 89 {
		t.Errorf("%d tokens left, want 89", d.Remaining)
	}
}

// Both machines of a node that has moved are down, and the old one boots first.
func TestTheRealNodeCanReturnAfterItsStaleCopyHasBootedFirst(t *testing.T) {
	t.Parallel()
	c := startCluster(t, func(*node) {})
	p := c.putTokens(t, 100)
	moved, stale := c.nodes[2], newNode(t, newDir(t), "n3")
	moved.terminate(t)
	testutil.Must(t, os.CopyFS(stale.Dir, os.DirFS(moved.Dir)))
	moved.startAndWait(t)
	moved.mustTake(t, api.TakeRequest{Policy: p.Name, Key: "k", Cost: new(int64(10))})
	moved.terminate(t)
	stale.startAndWait(t)
	for _, n := range c.others(moved) {
		n.waitForStatus(t, "the stale copy is the member", stale.isListedIn)
	}

	from := moved.Log.Size()
	moved.start(t)
	testutil.Equal(t, "the real node's exit code", moved.waitExit(t), 78)
	wantOneLineError(t, moved.Log.Since(from), moved.Raft, stale.Raft, "disable rlstore on its old machine")
	c.nodes[0].waitForWarning(t, "the one at "+moved.Raft+" was rejected in favor of the one at "+stale.Raft)

	stale.terminate(t)
	moved.startAndWait(t)
	c.nodes[0].waitForStatus(t, "the real node is the member", moved.isListedIn)
	moved.wantLeft(t, p.Name, "k", 90)
	c.nodes[0].waitForStatus(t, "no node calls the real one rejected", func(s api.Cluster) bool {
		return !slices.ContainsFunc(s.Nodes, func(n api.ClusterNode) bool {
			return !n.Reachable || strings.Contains(strings.Join(n.Warnings, " "), "was rejected")
		})
	})
}

// A node that lost its disk has also lost its votes, so it must not vote again as the same member.
func TestAWipedNodeWaitsUntilItIsReplaced(t *testing.T) {
	c := sharedCluster(t)
	p := c.putTokens(t, 100)
	wiped := c.nodes[2]
	for i, n := range c.nodes {
		n.mustTake(t, api.TakeRequest{Policy: p.Name, Key: "k", Cost: new(int64(10 + i))})
	}
	wiped.kill()
	testutil.Must(t, os.Rename(wiped.Dir, wiped.Dir+".aside"))
	from := wiped.Log.Size()
	wiped.start(t)
	wiped.waitForLog(t, from, "rlstore cluster replace n3")
	if _, err := wiped.Get(t.Context(), "/readyz?outage=ok"); err == nil || !strings.HasPrefix(err.Error(), "503") {
		t.Errorf("/readyz?outage=ok returns %v, although the node knows no policy", err)
	}
	wiped.kill()
	c.nodes[0].wantLeft(t, p.Name, "k", 67)

	// With its old directory, it can start again.
	testutil.Must(t, os.RemoveAll(wiped.Dir))
	testutil.Must(t, os.Rename(wiped.Dir+".aside", wiped.Dir))
	wiped.startAndWait(t)
	wiped.wantLeft(t, p.Name, "k", 67)
}
