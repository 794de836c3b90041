package raftnode

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
)

func TestAClosedNodeDoesNotChangeTheCatalog(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	catalog := c.nodes[0].groups().catalog
	testutil.Eventually(t, "it leads the catalog", catalog.serving.Load)
	c.close(0)
	_, err := catalog.change(t.Context(), catalogfsm.Command{RemoveMember: &catalogfsm.RemoveMember{ID: "n9"}})
	if err == nil || api.AsProblem(err).Outcome != api.NotApplied {
		t.Errorf("got %v, want an error that says that nothing was applied", err)
	}
}

func TestAFailedPauseOfTheCatalogCannotBeResumed(t *testing.T) {
	t.Parallel()
	c := &catalogGroup{changes: semaphore.NewWeighted(maxChanges)}
	if !c.changes.TryAcquire(1) {
		t.Fatal("no change can begin")
	}
	ended, end := context.WithCancel(t.Context())
	end()
	if resume, err := c.Pause(ended); err == nil || resume != nil {
		t.Errorf("got error %v and resume != nil is %v; want an error and no resume", err, resume != nil)
	}
}

func TestACatalogWriteWaitsForTheNodesOwnCopy(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 1).nodes[0]
	n.peers.MarkDown(n.self.ID) // a node never hears from itself, so it looks silent after 3 s
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	n.groups().catalog.awaitAppliedEverywhere(ctx, 1<<40)
	if ctx.Err() == nil {
		t.Error("the write returned before the node had applied it")
	}
}

// The write runs on a fake clock, so the peer can't go silent because the machine is slow.
func TestACatalogWriteWaitsForAFailingPeerUnlessItIsDead(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2)
	n := c.nodes[0]
	c.closeAll()
	for dialErr, want := range map[error]time.Duration{syscall.ECONNRESET: peerApplyTimeout, syscall.ECONNREFUSED: 0} {
		synctest.Test(t, func(t *testing.T) {
			port := mesh.New(mesh.Config{
				Listener: c.listen(0),
				Self:     func() mesh.Node { return mesh.Node{} },
				Dial:     func(context.Context, string) (net.Conn, error) { return nil, dialErr },
			})
			defer port.Close()
			n.peers = peers.New(peers.Config{Self: n.self, Members: n.peers.Members(), Port: port})
			start := time.Now()
			n.groups().catalog.awaitAppliedEverywhere(t.Context(), 0)
			if got := time.Since(start); got != want {
				t.Errorf("%v: the write waited for %v, want %v", dialErr, got, want)
			}
		})
	}
}

// A policy may be created without waiting for a node that is cut off.
func TestTheCatalogOfANodeWithoutContactIsNotCurrent(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.close(0)
	c.close(1)
	testutil.Eventually(t, "the node knows that its catalog may be outdated", func() bool { return !c.nodes[2].CatalogCurrent() })
	for i := range 2 {
		c.reopen(i)
	}
	testutil.Eventually(t, "the node has checked its catalog again", c.nodes[2].CatalogCurrent)
}

// A new leader may not have applied its predecessor's policies yet.
func TestOnlyALeaderThatServesMakesTheCatalogCurrent(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	testutil.Eventually(t, "no node trusts its catalog", func() bool {
		for _, n := range c.nodes { // every time, because there may be a new leader
			n.groups().catalog.serving.Store(false)
		}
		return !slices.ContainsFunc(c.nodes, (*Node).CatalogCurrent)
	})
}

// withoutCalls is a connection that refuses to call another node.
type withoutCalls struct{ net.Conn }

func (c withoutCalls) Write(b []byte) (int, error) {
	if b[0] == 'C' { // see package mesh
		return 0, errors.New("no calls in this test")
	}
	return c.Conn.Write(b)
}

// The leader's own messages may have waited while the node was frozen.
func TestOnlyAnAnswerOfTheLeaderMakesTheCatalogCurrent(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	leader := c.nodes[0].groups().catalog.Leader()
	at := slices.IndexFunc(c.nodes, func(n *Node) bool { return n.self.ID != leader })
	c.close(at)
	cfg := c.config(at)
	cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := mesh.DialTCP(ctx, addr)
		return withoutCalls{conn}, err
	}
	c.nodes[at] = c.open(cfg, c.listen(at))
	testutil.Eventually(t, "the node follows the leader", func() bool {
		g := c.nodes[at].groups().catalog
		return g.Leader() != "" && g.Raft.AppliedIndex() > 0
	})
	for _, n := range c.nodes {
		if n != c.nodes[at] {
			if _, err := n.peers.Ask(t.Context(), c.nodes[at].self); err != nil {
				t.Error(err)
			}
		}
	}
	if c.nodes[at].CatalogCurrent() {
		t.Error("the node trusts a message that it did not ask for")
	}
}

func TestAnInvalidCatalogWriteReturnsItsProblem(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	_, err := c.nodes[0].ChangeCatalog(requestContext(t), catalogfsm.Command{
		SetEnforcement: &catalogfsm.SetEnforcement{Enforcement: "on"},
	}, false)
	if p := api.AsProblem(err); err == nil || p.Code != api.InvalidRequest || !strings.HasPrefix(p.Detail, "enforcement: ") {
		t.Fatalf("got %v, want invalid-request about the enforcement", err)
	}
}

func TestACallerWithLittleTimeStillLearnsThatNothingWasApplied(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	for i := range c.nodes[1:] {
		c.close(i + 1)
	}
	testutil.Eventually(t, "the last node knows no leader", func() bool { return c.nodes[0].groups().catalog.Leader() == "" })
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := c.nodes[0].ChangeCatalog(ctx, catalogfsm.Command{SetEnforcement: &catalogfsm.SetEnforcement{Enforcement: "off"}}, false)
	if p := api.AsProblem(err); err == nil || p.Code != api.NoLeader || p.Outcome != api.NotApplied || ctx.Err() != nil {
		t.Errorf("got %v with context error %v, want no-leader before the deadline", err, ctx.Err())
	}
}
