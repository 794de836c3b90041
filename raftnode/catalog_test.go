package raftnode

import (
	"context"
	"errors"
	"math"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/raftnode/mesh"
)

func TestAnOverrideExpiresOnEveryNodeAfterAChangeOfLeader(t *testing.T) {
	c := startCluster(t, 3)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	change := func(cmd catalogfsm.Command) {
		t.Helper()
		if _, err := c.nodes[0].ChangeCatalog(ctx, cmd, false); err != nil {
			t.Fatal(err)
		}
	}
	limits := []api.Limit{{Name: "default", Algorithm: "token_bucket", Rate: 1, Per: api.Duration(time.Second), Burst: 1}}
	change(catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: api.Policy{
		Name: "p", Mode: "strict", OnUnavailable: "closed", Enforcement: "enforce", Limits: limits,
	}}})
	change(catalogfsm.Command{PutOverride: &catalogfsm.PutOverride{Policy: "p", Override: api.Override{Key: "k", Limits: limits}}})
	change(catalogfsm.Command{PutOverride: &catalogfsm.PutOverride{Policy: "p", Override: api.Override{Key: "vip:*", Limits: limits, TTL: api.Duration(2 * time.Second)}}})
	put := c.nodes[0].CatalogTime()
	if _, err := c.nodes[0].Transfer(ctx, 0, "", false); err != nil {
		t.Fatal(err)
	}
	for i, n := range c.nodes {
		if next := n.Catalog().NextExpiry(); next != math.MaxUint64 && next > put+2e9 {
			t.Fatalf("node %d expects it to expire at %d", i+1, next)
		}
		testutil.Eventually(t, "the override expires", func() bool { return n.Catalog().NextExpiry() == math.MaxUint64 })
		if list, _ := n.Catalog().Policies["p"].Overrides("", 10, 0); len(list) != 1 || list[0].Key != "k" {
			t.Errorf("node %d has %+v", i+1, list)
		}
	}
}

func TestTheCatalogsTimeAdvancesWithoutEntries(t *testing.T) {
	c := startCluster(t, 3)
	for _, n := range c.nodes {
		before := n.CatalogTime()
		testutil.Eventually(t, "time advances", func() bool { return n.CatalogTime() > before+1e6 })
	}
}

func TestAClosedNodeDoesNotChangeTheCatalog(t *testing.T) {
	c := startCluster(t, 1)
	catalog := c.nodes[0].groupList().catalog()
	testutil.Eventually(t, "it leads the catalog", catalog.leading.Load)
	c.close(0)
	_, err := catalog.change(t.Context(), catalogfsm.Command{RemoveMember: &catalogfsm.RemoveMember{ID: "n9"}})
	if err == nil || api.AsProblem(err).Outcome != api.NotApplied {
		t.Errorf("got %v, want an error that says that nothing was applied", err)
	}
}

// The other nodes are down, so the restarted one can't learn the current catalog.
func TestARestartedNodeStillRequiresTokens(t *testing.T) {
	c := startCluster(t, 3)
	n := c.nodes[0]
	if n.AuthEnabled() {
		t.Fatal("a new cluster requires tokens")
	}
	if _, err := n.ChangeCatalog(t.Context(), catalogfsm.Command{SetAuth: &catalogfsm.SetAuth{Enabled: true}}, false); err != nil {
		t.Fatal(err)
	}
	testutil.Eventually(t, "node.json has it", func() bool { return n.identity.Get().Auth })
	for i := range c.nodes {
		c.close(i)
	}
	n = c.open(c.config(0), c.listen(0))
	if n.Catalog().Auth || !n.AuthEnabled() {
		t.Errorf("the catalog says %v, and the node %v", n.Catalog().Auth, n.AuthEnabled())
	}
	n.Close()
}

func TestANodeWithARootTokenEnablesAuthEverywhere(t *testing.T) {
	c := startCluster(t, 3)
	c.close(0)
	cfg := c.config(0)
	cfg.RequireAuth, cfg.RootToken = true, "0a"
	c.nodes[0] = c.open(cfg, c.listen(0))
	for _, n := range c.nodes {
		testutil.Eventually(t, "it requires tokens", n.AuthEnabled)
	}
	off := catalogfsm.Command{SetAuth: &catalogfsm.SetAuth{}}
	testutil.Eventually(t, "no node disables them", func() bool {
		_, err := c.nodes[1].ChangeCatalog(t.Context(), off, false)
		return api.AsProblem(err).Code == api.Conflict
	})
	testutil.Eventually(t, "it warns that another node has no root token", func() bool {
		return slices.ContainsFunc(c.nodes[0].Cluster().Nodes, func(n api.ClusterNode) bool {
			return n.ID != c.nodes[0].NodeID() && slices.ContainsFunc(n.Warnings, func(w string) bool { return strings.Contains(w, "--root-token-file") })
		})
	})
}

func TestAFailedPauseOfTheCatalogCannotBeResumed(t *testing.T) {
	c := &catalogGroup{changes: semaphore.NewWeighted(maxChanges)}
	if !c.changes.TryAcquire(1) {
		t.Fatal("no change can begin")
	}
	ended, end := context.WithCancel(t.Context())
	end()
	if resume, err := c.Pause(ended); err == nil || resume != nil {
		t.Errorf("Pause returned error %v, and a resume: %v", err, resume != nil)
	}
}

func TestACatalogWriteWaitsForTheNodesOwnCopy(t *testing.T) {
	n := startCluster(t, 1).nodes[0]
	n.peers.MarkDown(n.self.ID) // as 3 s after the start: a node has no status from itself
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	n.groupList().catalog().awaitAppliedEverywhere(ctx, 1<<40)
	if ctx.Err() == nil {
		t.Error("the write returned before the node had applied it")
	}
}

// A policy may be created without waiting for a node that is cut off.
func TestTheCatalogOfANodeWithoutContactIsNotCurrent(t *testing.T) {
	c := startCluster(t, 3)
	c.close(0)
	c.close(1)
	testutil.Eventually(t, "the node knows that its catalog may be outdated", func() bool { return !c.nodes[2].CatalogCurrent() })
	for i := range 2 {
		c.nodes[i] = c.open(c.config(i), c.listen(i))
	}
	testutil.Eventually(t, "the node has checked its catalog again", c.nodes[2].CatalogCurrent)
}

// A new leader may have yet to apply policies of the last one.
func TestOnlyALeaderThatServesMakesTheCatalogCurrent(t *testing.T) {
	c := startCluster(t, 3)
	testutil.Eventually(t, "no node trusts its catalog", func() bool {
		for _, n := range c.nodes { // every time, because there may be a new leader
			n.groupList().catalog().leading.Store(false)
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
	c := startCluster(t, 3)
	leader := c.nodes[0].groupList().catalog().Leader()
	at := slices.IndexFunc(c.nodes, func(n *Node) bool { return n.self.ID != leader })
	c.close(at)
	cfg := c.config(at)
	cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := mesh.DialTCP(ctx, addr)
		return withoutCalls{conn}, err
	}
	c.nodes[at] = c.open(cfg, c.listen(at))
	testutil.Eventually(t, "the node follows the leader", func() bool {
		g := c.nodes[at].groupList().catalog()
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
	c := startCluster(t, 1)
	_, err := c.nodes[0].ChangeCatalog(request(t), catalogfsm.Command{SetEnforcement: &catalogfsm.SetEnforcement{Enforcement: "on"}}, false)
	if p := api.AsProblem(err); err == nil || p.Code != api.InvalidRequest || !strings.HasPrefix(p.Detail, "enforcement: ") {
		t.Fatalf("%v", err)
	}
}

func TestACallerWithLittleTimeStillLearnsThatNothingWasApplied(t *testing.T) {
	c := startCluster(t, 3)
	for i := range c.nodes[1:] {
		c.close(i + 1)
	}
	testutil.Eventually(t, "the last node knows no leader", func() bool { return c.nodes[0].groupList().catalog().Leader() == "" })
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := c.nodes[0].ChangeCatalog(ctx, catalogfsm.Command{SetEnforcement: &catalogfsm.SetEnforcement{Enforcement: "off"}}, false)
	if p := api.AsProblem(err); err == nil || p.Code != api.NoLeader || p.Outcome != api.NotApplied || ctx.Err() != nil {
		t.Errorf("%v; %v", err, ctx.Err())
	}
}
