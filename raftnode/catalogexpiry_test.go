package raftnode

import (
	"context"
	"math"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/testutil"
)

func TestAnOverrideExpiresOnEveryNodeAfterAChangeOfLeader(t *testing.T) {
	t.Parallel()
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
	change(catalogfsm.Command{PutOverride: &catalogfsm.PutOverride{
		Policy:   "p",
		Override: api.Override{Key: "vip:*", Limits: limits, TTL: api.Duration(2 * time.Second)},
	}})
	put := c.nodes[0].CatalogTime()
	if _, err := c.nodes[0].Transfer(ctx, 0, "", false); err != nil {
		t.Fatal(err)
	}
	for i, n := range c.nodes {
		if next := n.Catalog().NextExpiry(); next != math.MaxUint64 && next > put+2e9 {
			t.Fatalf("node %d expects it to expire at %d, want at most %d", i+1, next, put+2e9)
		}
		testutil.Eventually(t, "the override expires", func() bool { return n.Catalog().NextExpiry() == math.MaxUint64 })
		if list, _ := n.Catalog().Policies["p"].Overrides("", 10, 0); len(list) != 1 || list[0].Key != "k" {
			t.Errorf("node %d has the overrides %+v, want only k", i+1, list)
		}
	}
}

func TestTheCatalogsTimeAdvancesWithoutEntries(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	for _, n := range c.nodes {
		before := n.CatalogTime()
		testutil.Eventually(t, "time advances", func() bool { return n.CatalogTime() > before+1e6 })
	}
}
