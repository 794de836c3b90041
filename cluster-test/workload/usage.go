package workload

import (
	"context"
	"fmt"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/internal/wire"
)

// billed keeps its usage. Its windows are so short that many end during a fault or a reservation.
var billed = api.Policy{Name: "billed", Limits: []api.Limit{
	{Name: "only", Algorithm: "fixed_window", Rate: 12, Per: api.Duration(2 * time.Second), Keep: api.MaxKeep},
}}

// bill sends an operation that a [check.Listing] allows to the policy billed, or lists its usage.
func (c *Caller) bill() {
	if c.rng.IntN(10) == 0 {
		_ = c.listUsage(pick(c.rng, c.w.Nodes())) // it may fail, but not be wrong
		return
	}
	op := c.newOp(pick(c.rng, []wire.Kind{wire.Take, wire.Take, wire.Take, wire.Refund, wire.Reserve}))
	op.Policy, op.Costs = billed.Name, nil
	if op.Kind == wire.Reserve {
		op.TTLMS = 1 + c.rng.Int64N(10_000)
	}
	if op.RequestID == "" {
		c.viaClient(op)
	} else {
		c.viaJSON(op, 1+c.rng.IntN(4))
	}
	if a := op.Answer; a != nil && a.Hold != nil {
		c.holds = append(c.holds, held{op.Kind, op.Policy, op.Key, a.Hold, op.Cost})
	}
}

// listUsage records the usage of the policy billed, as seen by a node.
func (c *Caller) listUsage(addr string) error {
	return c.w.Journal.list(billed.Name, func() ([]api.Usage, error) {
		var list api.UsageList
		path := fmt.Sprintf("/v1/usage?policy=%s&window=all&limit=%d", billed.Name, api.MaxUsageRows)
		err := c.node(addr, requestTimeout).Call(context.Background(), "GET", path, nil, &list)
		return list.Usage, err
	})
}

// ListUsage records the usage as seen by each of these nodes. Call it after the last fault, because no listing may
// fail.
func (c *Caller) ListUsage(nodes []string) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	for _, addr := range nodes {
		var err error
		if poll.Until(ctx, 50*time.Millisecond, func() bool { err = c.listUsage(addr); return err == nil }) != nil {
			c.w.Errorf("there are no faults, but listing the usage fails: %v", err)
			return
		}
	}
}
