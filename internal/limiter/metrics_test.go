package limiter

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rlstore/rlstore/internal/wire"
)

func TestMetricsCountDecisionsByPolicy(t *testing.T) {
	c := newFakeCluster(t)
	reg := prometheus.NewRegistry()
	n := c.nodes["n1"]
	n.metrics = newMetrics(reg)
	k := keyIn(2, 0)
	b := batchOf(take("small", k), take("small", k).cost(2), take("small", k), take("api", k), take("nope", k), take("api", keyIn(1, 0)))
	b.Policies = append(b.Policies, wire.PolicyRef{Inline: []byte(`[{"name":"x","rate":5,"per":"1s"}]`)})
	b.Add(wire.Op{Kind: wire.Take, Cost: 1, Key: k, Policy: len(b.Policies) - 1})
	n.mustDo(t, b)
	for range 2 { // the second is a duplicate
		n.mustDo(t, batchOf(take("api", k).id("x")))
	}
	c.injectFaults(1, refusedOverloaded)
	if _, err := n.Do(t.Context(), batchOf(take("api", keyIn(1, 0)), take("api", keyIn(1, 0))), Options{}); err == nil {
		t.Fatal("a batch for an overloaded shard succeeded")
	}
	const want = `
# HELP rlstore_decisions_total Takes, reservations and permits requested by this node's callers, by policy, decision source and result.
# TYPE rlstore_decisions_total counter
rlstore_decisions_total{policy="api",result="allowed",source="store"} 3
rlstore_decisions_total{policy="inline",result="allowed",source="store"} 1
rlstore_decisions_total{policy="small",result="allowed",source="store"} 2
rlstore_decisions_total{policy="small",result="denied",source="store"} 1
# HELP rlstore_operations_failed_total Operations whose whole batch failed, by problem code. Watch no-leader, overloaded and outcome-unknown.
# TYPE rlstore_operations_failed_total counter
rlstore_operations_failed_total{code="overloaded"} 2
# HELP rlstore_operations_forwarded_total Operations that this node forwarded to the leader of their shard.
# TYPE rlstore_operations_forwarded_total counter
rlstore_operations_forwarded_total 7
# HELP rlstore_operations_refused_total Operations that returned an error, by problem code. Watch no-leader, overloaded and outcome-unknown.
# TYPE rlstore_operations_refused_total counter
rlstore_operations_refused_total{code="unknown-policy"} 1
`
	if err := testutil.GatherAndCompare(reg, strings.NewReader(want)); err != nil {
		t.Error(err)
	}
}
