package limiter

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// largeBatch returns 10,000 takes of one shard. Each has a policy and a request id of its
// own, but every hundredth takes from the same bucket of 100 tokens.
func largeBatch(c *fakeCluster) *wire.Batch {
	b := &wire.Batch{Policies: []wire.PolicyRef{{Name: "api"}}}
	for i := range api.MaxBatch {
		op := wire.Op{Kind: wire.Take, Cost: 1, Key: k1, RequestID: fmt.Sprint(i)}
		if i%100 != 0 {
			set := c.sets["small"].LimitSet
			set.Policy = fmt.Sprint("policy", i)
			c.sets[set.Policy] = policy.NewSet(set)
			op.PolicyIndex = len(b.Policies)
			b.Policies = append(b.Policies, wire.PolicyRef{Name: set.Policy})
		}
		b.Add(op)
	}
	return b
}

func TestLargeBatchIsSplitIntoSeveralEntries(t *testing.T) {
	for _, tt := range []struct {
		node    string // n1 leads the shard, the others forward
		shared  bool   // the node has several callers
		largest int    // bytes of an entry
	}{
		{"n1", false, wire.MaxEntry},
		{"n2", false, wire.MaxEntry},
		{"n3", true, smallEntryOps * 100},
	} {
		runInBubble(t, tt.node, func(t *testing.T, c *fakeCluster) {
			b := largeBatch(c)
			if tt.shared {
				c.nodes[tt.node].share()
			}
			for _, again := range []string{"", " again"} {
				want := slices.Repeat([]string{"allowed 2" + again}, api.MaxBatch)
				for i := range 100 {
					want[100*i] = fmt.Sprint("allowed ", 99-i, again) // so they were decided in order
				}
				c.nodes[tt.node].ask(b).want(strings.Join(want, ", "))
				testutil.Equal(t, "charges", c.applied(1), api.MaxBatch)
			}
			if n := c.machines[1].largest; n > tt.largest {
				t.Errorf("an entry has %d bytes, more than %d", n, tt.largest)
			}
		})
	}
}

func TestFailedEntryFailsOnlyItsOwnTakes(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		b := largeBatch(c)
		c.injectFaults(1, noFault, refusedOverloaded)
		text := c.n1.ask(b).String()
		allowed, failed := strings.Count(text, "allowed"), strings.Count(text, "overloaded")
		if failed == 0 || allowed+failed != api.MaxBatch || allowed != c.applied(1) {
			t.Errorf("%d takes were allowed, %d failed, and %d were charged; want some to fail, and the rest charged",
				allowed, failed, c.applied(1))
		}
		c.n1.ask(b)
		testutil.Equal(t, "charges after a retry", c.applied(1), api.MaxBatch)
	})
}

// Each caller has its own request ids, so they show whether the shards know the caller.
func TestShardsKnowTheCallerOfASplitAndForwardedBatch(t *testing.T) {
	c := newFakeCluster(t)
	a, b := api.Caller{Token: "a"}, api.Caller{Token: "b"}
	ops := []namedOp{take("api", k1).id("id"), take("api", k2).id("id")}
	c.n1.askAs(a, ops...).want("allowed 99, allowed 99")
	c.n2.askAs(b, ops...).want("allowed 98, allowed 98")
	c.n3.askAs(a, ops...).want("allowed 99 again, allowed 99 again")
	c.n1.askAs(b, ops...).want("allowed 98 again, allowed 98 again")
}

func TestBatchOfOneShardIsSentUnchanged(t *testing.T) {
	c := newFakeCluster(t)
	b := batchOf(take("api", k1), take("two", k1).cost(2), peek("api", k1))
	before := string(b.Ops)
	a := c.n1.ask(b).want("allowed 99, allowed 18, state 99")
	testutil.Equal(t, "the operations in the log", &c.last.Batch().Ops[0], &b.Ops[0])
	testutil.Equal(t, "its operations", string(b.Ops), before)
	testutil.Equal(t, "commit", a.Commit, api.Commit{Shard: 1, Index: 2, TimeNS: timestamp})
	testutil.Equal(t, "a result has its own commit", a.results[0].OwnCommit, false)
	c.wantCounts(1, 0)
}

func TestAtomicAndSessionBatchesMustStayInOneShard(t *testing.T) {
	c := newFakeCluster(t)
	a := c.n1.ask(atomically(batchOf(take("api", k1), take("api", k3)))).want("failed: cross-shard")
	testutil.Contains(t, "detail", a.err.Detail, k1, k3, "shard 1", "shard 3", "{tag}")
	c.n1.ask(inSession(batchOf(take("api", k1), take("api", k2)), 1)).want("failed: cross-shard")
	c.wantCounts(0, 0)
	c.n1.ask(atomically(batchOf(take("api", "a{t}"), take("two", "b{t}")))).want("allowed 99, allowed 19")
}
