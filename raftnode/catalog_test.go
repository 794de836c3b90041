package raftnode

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/raftnode/mesh"
)

func TestACallerWithLittleTimeStillLearnsThatNothingWasApplied(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2)
	c.mustTransfer(0, "n1")
	closedLeader, follower := c.nodes[0], c.nodes[1]
	c.close(0)
	c.awaitGroups(1, "the other node knows no leader", func(g *group.Group) bool { return g.Replica.Leader() == "" })
	for _, n := range []*Node{follower, closedLeader} {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_, err := n.ChangeCatalog(ctx, catalogfsm.Command{SetAuth: &catalogfsm.SetAuth{Enabled: true}})
		if p := api.AsProblem(err); p.Code != api.NoLeader || p.Outcome != api.NotApplied || ctx.Err() != nil {
			t.Errorf("%s: got %v with context error %v, want no-leader before the deadline", n.Name(), err, ctx.Err())
		}
	}
}

func TestAnInvalidCatalogWriteReturnsItsProblem(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 1).nodes[0]
	invalid := catalogfsm.Command{SetEnforcement: &catalogfsm.SetEnforcement{Enforcement: "on"}}
	wantRefused(t, api.InvalidRequest, "enforcement: ", func() error {
		_, err := n.ChangeCatalog(t.Context(), invalid)
		return err
	})
}

// A policy may be created without waiting for a node that is partitioned.
func TestTheCatalogOfANodeWithoutContactIsNotCurrent(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2)
	c.close(0)
	testutil.Eventually(t, "the node distrusts its catalog", func() bool { return !c.nodes[1].CatalogCurrent() })
	testutil.Equal(t, "failure rules may use it", c.nodes[1].CatalogUsable(), true)
	c.open(0)
	testutil.Eventually(t, "the node has checked its catalog again", c.nodes[1].CatalogCurrent)
}

// The leader's own messages may have waited while the node was frozen.
func TestOnlyAnAnswerOfTheLeaderMakesTheCatalogCurrent(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.mustTransfer(0, "n1")
	c.close(2)
	n := c.open(2, intercept(callsHandshake, func() error { return errors.New("no calls in this test") }))
	testutil.Eventually(t, "the node follows the leader", func() bool { return n.CatalogView().SlotMapVersion() > 0 })
	for _, other := range c.nodes[:2] {
		testutil.Eventually(t, "another node sends its status", func() bool {
			_, err := other.peers.Ask(t.Context(), n.self)
			return err == nil
		})
	}
	if n.CatalogCurrent() || n.CatalogUsable() {
		t.Error("the node trusts a message that it did not ask for")
	}
	c.wantNeverUsable(2)
}

func TestANodeThatCanCallNobodyIsHandedNothing(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.close(2)
	n := c.open(2, intercept(callsHandshake, func() error { return os.ErrClosed }))
	testutil.Eventually(t, "the others rank it last, although only it can be called by all", func() bool {
		g := c.nodes[0].groups.All()[0]
		return !g.Fitness(g.Replica.Leader()).IsBest() && strings.Contains(g.Fitness(n.self.ID).Obstacle, "majority")
	})
}

// cantBorrow is a connection to a node that lends no commands.
type cantBorrow struct{ net.Conn }

var borrowCall = regexp.MustCompile(`\{"group":0,"request":\d`)

func (c cantBorrow) Write(b []byte) (int, error) {
	if borrowCall.Match(b) {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}

func TestANodeStopsUsingACatalogThatItKnowsToBeOld(t *testing.T) {
	t.Parallel()
	var stuck sync.RWMutex
	c := startCluster(t, 3, func(cfg *Config) {
		if cfg.Name == "n3" {
			cfg.OnCatalogChange = func() { stuck.RLock(); defer stuck.RUnlock() }
			cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				conn, err := mesh.DialTCP(ctx, addr)
				return cantBorrow{conn}, err
			}
		}
	})
	c.mustTransfer(0, "n1")
	c.nodes[2].groups.All()[0].Replica.StopElections() // as the leader, it could not learn that it is behind
	stuck.Lock()
	resume := sync.OnceFunc(stuck.Unlock)
	defer resume()
	for _, name := range []string{"applied", "missed"} {
		c.mustChange(catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: testPolicy(name)}})
	}
	testutil.Eventually(t, "the node stops using it", func() bool { return !c.nodes[2].CatalogUsable() })
	testutil.Contains(t, "its status", c.nodes[2].ownStatus().Problem, "rejects takes")
	resume()
	testutil.Eventually(t, "the node uses it again", c.nodes[2].CatalogUsable)
}

func TestAnOverrideExpiresOnEveryNodeAfterAChangeOfLeader(t *testing.T) {
	t.Parallel()
	c, p := startCluster(t, 3), testPolicy("p")
	c.mustChange(catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: p}})
	expiring := api.Override{Key: "vip:*", Limits: p.Limits, TTL: api.Duration(2 * time.Second)}
	for _, o := range []api.Override{{Key: "k", Limits: p.Limits}, expiring} {
		c.mustChange(catalogfsm.Command{PutOverride: &catalogfsm.PutOverride{Policy: "p", Override: o}})
	}
	put := c.nodes[0].CatalogTime()
	c.mustTransfer(0, "")
	for i, n := range c.nodes {
		if next := n.CatalogView().NextExpiry(); next != math.MaxUint64 && next > put+2e9 {
			t.Fatalf("node %d expects it to expire at %d, want at most %d", i+1, next, put+2e9)
		}
		testutil.Eventually(t, "it expires", func() bool { return n.CatalogView().NextExpiry() == math.MaxUint64 })
		if list := n.CatalogView().Policy("p").OverrideList("", 10, 0).Overrides; len(list) != 1 || list[0].Key != "k" {
			t.Errorf("node %d has the overrides %+v, want only k", i+1, list)
		}
	}
}

func TestTheCatalogsTimeAdvancesWithoutEntries(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2)
	for _, n := range c.nodes {
		before := n.CatalogTime()
		testutil.Eventually(t, "time advances", func() bool { return n.CatalogTime() > before+1e6 })
	}
}

// The other node is down, and the restarted one has lost its catalog.
func TestARestartedNodeStillRequiresTokens(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2)
	if c.nodes[0].AuthEnabled() {
		t.Fatal("a new cluster requires tokens")
	}
	c.mustChange(catalogfsm.Command{SetAuth: &catalogfsm.SetAuth{Enabled: true}})
	testutil.Eventually(t, "the setting is saved in node.json",
		func() bool { return c.nodes[0].nodeFile.Get().AuthEnabled })
	c.closeAll()
	testutil.Must(t, os.Remove(filepath.Join(c.dataDir(0), "groups", "000", "votes.db")))
	n := c.open(0)
	if n.CatalogView().AuthEnabled || !n.AuthEnabled() {
		t.Errorf("auth is %v in the catalog and %v on the node, want false and true",
			n.CatalogView().AuthEnabled, n.AuthEnabled())
	}
	c.wantNeverUsable(0)
}

func TestAuthStaysEnabledWhileTheCatalogCatchesUp(t *testing.T) {
	view := &catalogfsm.View{}
	catchUp := func() bool { view = &catalogfsm.View{AuthEnabled: true}; return true }
	if !authEnabledInCluster(true, catchUp, func() *catalogfsm.View { return view }) {
		t.Error("auth was disabled for a moment")
	}
}

func TestANodeWithARootTokenEnablesAuthEverywhere(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.close(0)
	c.open(0, func(cfg *Config) { cfg.RootTokenFingerprint = "0a" })
	for _, n := range c.nodes {
		testutil.Eventually(t, "it requires tokens", n.AuthEnabled)
	}
	off := catalogfsm.Command{SetAuth: &catalogfsm.SetAuth{}}
	for _, n := range c.nodes {
		testutil.Eventually(t, "disabling auth is refused", func() bool {
			_, err := n.ChangeCatalog(t.Context(), off)
			return api.AsProblem(err).Code == api.Conflict
		})
	}
	testutil.Eventually(t, "it warns that another node has no root token", func() bool {
		return strings.Contains(fmt.Sprint(c.nodes[0].Cluster().Nodes[1].Warnings), "--root-token-file")
	})
}

// Otherwise its election would extend everything that expires.
func TestARestartedNodeLearnsTheCatalogsTimeWithoutALeader(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 5, func(cfg *Config) { cfg.Shards = 1 })
	survivor := c.nodes[0]
	catalog, err := c.nodes[1].groups.Catalog()
	testutil.Must(t, err)
	testutil.Must(t, catalog.Replica.Snapshot(t.Context(), 0)) // it may not have saved its progress yet
	for i := 1; i < 5; i++ {
		c.close(i)
	}
	catalog, err = survivor.groups.Catalog()
	testutil.Must(t, err)
	testutil.Eventually(t, "the catalog is idle, and has no leader", func() bool {
		timestamp, _ := survivor.catalogMachine.Last()
		return !catalog.Serving() && survivor.CatalogTime() > timestamp+2e9
	})
	restarted := c.open(1)
	testutil.EventuallyOK(t, "both nodes have about the same time", func() error {
		if lag := time.Duration(survivor.CatalogTime() - restarted.CatalogTime()); lag.Abs() > time.Second {
			return fmt.Errorf("the restarted node lags by %v", lag)
		}
		return nil
	})
}
