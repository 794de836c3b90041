//go:build check

package clustertest

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Each shard has one denied take. If a node doesn't respond, the answer names it.
func TestTopCoversAllNodesAndNamesMissingOnes(t *testing.T) {
	t.Parallel()
	c := startCluster(t, nil)
	c.waitBalanced(t) // each node leads one shard
	asked := c.nodes[0]
	p := asked.putBucketPolicy(t, "top", 1, year, 5)
	keys := keyPerShard("key")
	for _, key := range keys {
		for range 2 {
			asked.mustTake(t, api.TakeRequest{Policy: p.Name, Key: key, Cost: new(int64(4))})
		}
	}
	top := func(keys []string, missing ...string) {
		t.Helper()
		testutil.EventuallyOK(t, "the answer is complete", func() error {
			var a api.Top
			if err := asked.call("GET", "/v1/top?by=denied&n=1000", nil, &a); err != nil {
				return err
			}
			if !slices.Equal(a.Missing, missing) || len(a.Nodes)+len(missing) != len(c.nodes) {
				return fmt.Errorf("%v answered, and %v are missing; want %v missing", a.Nodes, a.Missing, missing)
			}
			if len(a.Keys) != len(keys) {
				return fmt.Errorf("got %+v, want the keys %v", a.Keys, keys)
			}
			for _, k := range a.Keys {
				isExact := k.Taken == 4 && k.Denied == 1 && k.ErrorBound == 0
				if k.Policy != p.Name || !slices.Contains(keys, k.Key) || !isExact {
					return fmt.Errorf("got %+v, want one allowed and one denied take", k)
				}
			}
			return nil
		})
	}
	top(keys)
	gone := c.others(asked)[0]
	keys = slices.DeleteFunc(keys, func(key string) bool { return c.leaderOf(t, key) == gone })
	gone.freeze(t)
	defer gone.thaw(t)
	top(keys, gone.ID)
}
