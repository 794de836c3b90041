package limiter

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// together returns a request with a budget for each policy.
func together(key string, cost int64, policies ...string) (ops []namedOp) {
	for i, name := range policies {
		op := take(name, key).cost(cost)
		op.Budget = wire.Budget{Index: uint8(i), Count: uint8(len(policies))}
		ops = append(ops, op)
	}
	return ops
}

func (c *fakeCluster) putBudgetPolicies() {
	for name, field := range map[string]string{
		"closed": "", "open": "on_unavailable: open", "open2": "on_unavailable: open", "local": "on_unavailable: local",
		"soft": "mode: soft", "leased": "mode: leased", "off": "enforcement: off",
	} {
		c.putPolicy(name, "limits: [{rate: 1000, per: 24h}]\n"+field)
	}
}

func TestEachRequestForAKeyKeepsItsOwnFallback(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.putBudgetPolicies()
		c.removeLeaders()
		c.n1.run(append(together("k", 1, "closed", "open"), take("open", "k"))...).
			want("no-leader, no-leader, allowed 1000 by open")
	})
}

func TestALeaseOutlastsOtherTakesWhileTheStoreHasPlenty(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.putBudgetPolicies()
		c.n1.sources(take("leased", "k"), 20, 0)
		lease := c.n1.run(take("leased", "k")).results[0].Commit
		c.n1.run(together("k", 100, "leased", "closed")...)
		testutil.Equal(t, "the commit of the next take", c.n1.run(take("leased", "k")).results[0].Commit, lease)

		// Each of these would leave plenty, but together they need the lease's tokens.
		rest := slices.Repeat(together("k", 1, "leased", "open"), 1000-122)
		for _, res := range c.n1.run(rest...).results {
			testutil.Equal(t, "status", res.Status, wire.StatusAllowed)
		}
	})
}

func TestAMixedBatchSeesTakesFromMemory(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.putBudgetPolicies()
		for _, mode := range []string{"soft", "leased"} {
			c.n1.sources(take(mode, "k").cost(10), 70, 0)
			c.n1.run(take(mode, "k").cost(300), take(mode, "k"), peek(mode, "k")).want("allowed 0, denied 0, state 0")
		}
	})
}

func TestTheShardDecidesBudgetsInOrderInAnyMode(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.putBudgetPolicies()
		c.n1.run(append(together(keyIn(2, 0), 1, "open", "off", "closed"), take("open", keyIn(2, 0)))...).
			want("allowed 999, allowed 1000 by off, allowed 999, allowed 998")
		c.wantCounts(1, 1)
		for _, mode := range []string{"soft", "leased"} {
			if sources := c.n1.sources(take(mode, "k"), 100, time.Millisecond); len(sources) < 2 {
				t.Fatalf("the %s key didn't get busy: %v", mode, sources)
			}
			a := c.n1.run(together("k", 1, mode, "closed")...)
			testutil.Equal(t, "sources", a.source(0)+" "+a.source(1), "store store")
		}
	})
}

func TestNoEntryEndsInsideARequest(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.putBudgetPolicies()
		var ops []namedOp
		for i := range 300 {
			key := fmt.Sprint("{", keyIn(2, 0), "}", strings.Repeat("k", 490), i)
			ops = append(ops, together(key, 1, "closed", "open", "local")...)
		}
		for range 2 { // full entries, and then small ones
			a, entries := c.n1.run(ops...), map[uint64]bool{}
			for request := range slices.Chunk(a.results, 3) {
				testutil.Equal(t, "status", request[2].Status, wire.StatusAllowed)
				testutil.Equal(t, "entry", request[2].Commit.Index, request[0].Commit.Index)
				entries[request[0].Commit.Index] = true
			}
			if len(entries) < 2 {
				t.Fatalf("the batch had %d entries (error: %v)", len(entries), a.err)
			}
			c.n1.share()
		}
	})
}

func TestOnlyTheBudgetWithoutTokensIsBlamed(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.putBudgetPolicies()
		c.n1.run(append([]namedOp{take("closed", "k").cost(999)}, together("k", 2, "open", "closed", "local")...)...).
			want("allowed 1, denied 1000, denied 1, denied 1000")
		top := slices.DeleteFunc(c.top(api.TopDenied, 20).Keys, func(k api.TopKey) bool { return k.Denied == 0 })
		if len(top) != 1 || top[0].Policy != "closed" {
			t.Errorf("most denied: %+v", top)
		}
		testutil.Equal(t, "aborted takes", abortedIn(t, c.n1.registry), 2)
	})
}
