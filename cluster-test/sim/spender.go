package sim

import (
	"fmt"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
)

// offLogPolicies lists the policies whose takes can be decided without the log: from leases, soft buckets
// or by failure rules.
var offLogPolicies = []api.Policy{
	{Name: "leased", Mode: "leased", LeaseTTL: api.Duration(time.Second), Limits: []api.Limit{
		{Name: "only", Rate: 20, Per: api.Duration(time.Second), Burst: 20},
	}},
	{Name: "leased-budget", Mode: "leased", LeaseTTL: api.Duration(3 * time.Second), OnUnavailable: "open", Limits: []api.Limit{
		{Name: "only", Rate: 1, Per: api.Duration(8760 * time.Hour), Burst: 300},
		{Name: "window", Algorithm: "sliding_window", Rate: 40, Per: api.Duration(time.Second)},
	}},
	{Name: "soft", Mode: "soft", SyncInterval: api.Duration(200 * time.Millisecond), Limits: []api.Limit{
		{Name: "only", Rate: 5, Per: api.Duration(time.Second), Burst: 10},
	}},
	{Name: "soft-budget", Mode: "soft", SyncInterval: api.Duration(50 * time.Millisecond), Limits: []api.Limit{
		{Name: "only", Rate: 1, Per: api.Duration(8760 * time.Hour), Burst: 5},
	}},
	{Name: "local", OnUnavailable: "local", Limits: []api.Limit{
		{Name: "only", Rate: 10, Per: api.Duration(time.Second), Burst: 10},
	}},
}

// offLogTake returns a random take from one of these policies.
func (c *caller) offLogTake() check.Op {
	key := fmt.Sprintf("{t%d}-0", c.rng.IntN(2))
	return check.Op{Kind: check.Take, Policy: pick(c.rng, offLogPolicies).Name, Key: key, Cost: 1 + c.rng.Int64N(3)}
}

// spend repeats such a take a few times, because only busy buckets get leases.
func (c *caller) spend() {
	take := c.offLogTake()
	for range 1 + c.rng.IntN(6) {
		if c.rng.IntN(2) == 0 {
			c.viaClient(new(take))
		} else {
			c.viaJSON(new(take), 1)
		}
	}
}

// spendBatch takes from several such buckets with one call.
func (c *caller) spendBatch() {
	ops := make([]check.Op, 1+c.rng.IntN(5))
	for i := range ops {
		ops[i] = c.offLogTake()
	}
	c.viaBatch(ops)
}
