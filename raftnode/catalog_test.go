package raftnode

import (
	"context"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/testutil"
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
