package limiter

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rlstore/rlstore/internal/wire"
)

func TestMetricsCountDecisionsByPolicy(t *testing.T) {
	c := newFakeCluster(t)
	small := take("small", k2)
	b := batchOf(small, small.cost(2), small, take("api", k2), take("nope", k2), take("api", k1))
	b.Policies = append(b.Policies, wire.PolicyRef{Inline: []byte(`[{"name":"x","rate":5,"per":"1s"}]`)})
	b.Add(wire.Op{Kind: wire.Take, Cost: 1, Key: k2, PolicyIndex: len(b.Policies) - 1})
	c.n1.ask(b)
	c.n1.run(take("api", k2).id("x"))
	c.n1.run(take("api", k2).id("x")).want("allowed 98 again")
	c.injectFaults(1, refusedOverloaded)
	c.n1.run(take("api", k1), take("api", k1)).want("failed: overloaded")
	const want = `
# HELP rlstore_decisions_total Takes, reservations and permits that this node's callers requested or served from memory, by policy, decision source and result.
# TYPE rlstore_decisions_total counter
rlstore_decisions_total{policy="api",result="allowed",source="store"} 3
rlstore_decisions_total{policy="inline",result="allowed",source="store"} 1
rlstore_decisions_total{policy="small",result="allowed",source="store"} 2
rlstore_decisions_total{policy="small",result="denied",source="store"} 1
# HELP rlstore_operations_failed_total Operations that returned an error, by problem code. Watch no-leader, overloaded and outcome-unknown.
# TYPE rlstore_operations_failed_total counter
rlstore_operations_failed_total{code="overloaded"} 2
rlstore_operations_failed_total{code="unknown-policy"} 1
# HELP rlstore_operations_forwarded_total Operations that this node forwarded to the leader of their shard.
# TYPE rlstore_operations_forwarded_total counter
rlstore_operations_forwarded_total 7
`
	err := testutil.GatherAndCompare(c.n1.registry, strings.NewReader(want),
		"rlstore_decisions_total", "rlstore_operations_failed_total", "rlstore_operations_forwarded_total")
	if err != nil {
		t.Error(err)
	}
}

// Idle policies are only forgotten during a scrape, and there may never be one.
func TestADeletedPolicyLeavesNoSoftMetrics(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.n1.warm("soft", k1) // syncs
		if n := testutil.CollectAndCount(c.n1.registry, "rlstore_soft_instances"); n != 1 {
			t.Errorf("after a sync: got %d series, want 1", n)
		}
		c.n1.recorder.ForgetPolicy("soft")
		if n := testutil.CollectAndCount(c.n1.registry, "rlstore_soft_instances"); n != 0 {
			t.Errorf("after the deletion: got %d series, want none", n)
		}
	})
}
