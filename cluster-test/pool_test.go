//go:build check

package clustertest

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Callers use many keys, all nodes, and both kinds of clients. Anonymous takes have a pool of their own.
func TestTakesThroughAllNodesAdmitExactlyThePool(t *testing.T) {
	c := sharedCluster(t)
	limits := func(burst int64) []api.Limit { return []api.Limit{{Rate: 1, Per: api.Duration(year), Burst: burst}} }
	p := c.nodes[0].putPolicy(t, api.Policy{
		Name: unique("pool"), Limits: limits(20), Pool: limits(300),
		Anonymous: &api.AnonymousPolicy{Limits: limits(20), Pool: limits(100)},
	})
	cl := c.client(t)
	var named, anonymous atomic.Int64
	var keys [50]atomic.Int64
	take := func(i int, key string, isAnonymous bool) (allowed bool, err error) {
		if i%2 == 0 {
			d, err := c.nodes[i%3].takeWithRetry(api.TakeRequest{Policy: p.Name, Key: key, Anonymous: isAnonymous})
			return d.Allowed, err
		}
		results, err := cl.TakeBatch(t.Context(), []client.Request{{Policy: p.Name, Key: key, Anonymous: isAnonymous}})
		if err != nil {
			return false, err
		}
		return results[0].Allowed, results[0].Err
	}
	var sent atomic.Int64
	startCallers(t, 200, func(int) error {
		for i := int(sent.Add(1)); i <= 3000; i = int(sent.Add(1)) {
			key, isAnonymous := fmt.Sprint("key", i%len(keys)), i%3 == 0
			switch allowed, err := take(i, key, isAnonymous); {
			case err != nil:
				return err
			case allowed && isAnonymous:
				anonymous.Add(1)
			case allowed:
				named.Add(1)
				if keys[i%len(keys)].Add(1) > 20 {
					return fmt.Errorf("%s got more than its burst", key)
				}
			}
		}
		return nil
	})()
	testutil.Equal(t, "allowed takes", named.Load(), 300)
	testutil.Equal(t, "allowed anonymous takes", anonymous.Load(), 100)
	for _, n := range c.nodes { // a new key has a full bucket, but the pool is empty
		s := n.mustPeek(t, p.Name, "another key")
		testutil.Equal(t, "tokens left on "+n.ID, s.Remaining, 0)
		testutil.Equal(t, "limits on "+n.ID, len(s.Limits), 2)
		testutil.Equal(t, "the key's own tokens on "+n.ID, s.Limits[0].Remaining, 20)
	}
}

func TestAtomicBatchesAndHoldsUseThePool(t *testing.T) {
	c := sharedCluster(t)
	p := c.nodes[0].putPolicy(t, api.Policy{
		Name:   unique("pool-holds"),
		Limits: []api.Limit{{Rate: 1, Per: api.Duration(year), Burst: 20}},
		Pool:   []api.Limit{{Rate: 1, Per: api.Duration(year), Burst: 30}},
	})
	cl, ctx := c.client(t), context.Background()
	wantPool := func(want int64) {
		t.Helper()
		if s, err := cl.Peek(ctx, p.Name, "other"); err != nil || s.Remaining != want || s.LimitName != "pool" {
			t.Errorf("the pool has %d of %s left, want %d: %v", s.Remaining, s.LimitName, want, err)
		}
	}
	// This client doesn't know the policy yet, and the keys would be in different shards without a pool.
	results, err := cl.TakeBatch(ctx, []client.Request{
		{Policy: p.Name, Key: keyIn(1, "a"), Cost: 5}, {Policy: p.Name, Key: keyIn(2, "b"), Cost: 10},
	}, client.Atomic())
	if err != nil || !results[0].Allowed || !results[1].Allowed {
		t.Fatalf("the batch returned %+v (%v), want both takes allowed", results, err)
	}
	wantPool(15)
	for shard := range uint32(shards) {
		r, err := cl.Reserve(ctx, p.Name, keyIn(shard+1, "r"), 10)
		if err != nil || !r.Allowed {
			t.Fatalf("reserve returned %+v (%v), want it allowed", r, err)
		}
		wantPool(5)
		if _, err := r.Cancel(ctx); err != nil {
			t.Fatal(err)
		}
		wantPool(15)
	}
}
