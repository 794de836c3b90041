package workload

import (
	"context"

	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/internal/wire"
)

// refundedKey is the only key in this file with refunds and resets, because the checker can't know its bound.
const refundedKey = "refunded"

// offLogTags is how many hash tags these takes use.
const offLogTags = 2

// offLogTake returns a random take from a policy that can decide without the log.
func (c *Caller) offLogTake() *check.Op {
	key := taggedKey(c.rng.IntN(offLogTags), 0)
	if c.rng.IntN(8) == 0 {
		key = refundedKey
	}
	p := pick(c.rng, c.w.Policies.offLog)
	return &check.Op{Kind: wire.Take, Policy: p.Name, Key: key, Cost: 1 + c.rng.Int64N(3)}
}

// RunOffLog is like Run, but sends only such takes. So it keeps spending while other callers wait for a leader.
func (c *Caller) RunOffLog(ctx context.Context) {
	for c.pause(ctx) {
		c.spend()
	}
}

// spend repeats such a take a few times, because only hot keys get leases.
func (c *Caller) spend() {
	take := c.offLogTake()
	for range 1 + c.rng.IntN(12) {
		if c.rng.IntN(2) == 0 {
			c.viaClient(new(*take))
		} else {
			c.viaJSON(new(*take), 1)
		}
	}
}

// spendBatch takes from several such buckets with one call.
func (c *Caller) spendBatch() {
	ops := make([]*check.Op, 1+c.rng.IntN(5))
	for i := range ops {
		ops[i] = c.offLogTake()
	}
	c.viaBatch(ops)
}

// disturbOffLog sends such a bucket an operation that needs the log.
func (c *Caller) disturbOffLog() {
	op := c.offLogTake()
	switch c.rng.IntN(4) {
	case 0:
		op.Kind, op.Key = wire.Refund, refundedKey
	case 1:
		op.Kind, op.Key, op.Cost = wire.Reset, refundedKey, 0
	case 2:
		op.Kind, op.Cost = wire.Peek, 0
	default:
		op.RequestID = c.newRequestID()
	}
	c.viaJSON(op, 1)
}

// drainIdleBucket empties a soft bucket that nobody uses between visits. If a node forgets it too early, too much is
// allowed.
func (c *Caller) drainIdleBucket() {
	node := c.anyNode(requestTimeout)
	for range 50 {
		op := &check.Op{Kind: wire.Take, Policy: softBudget, Key: "visited", Cost: 1}
		c.record(op, func() (*oracle.Answer, error) { return node.Send(op) })
		if op.Answer == nil || !op.Answer.Allowed {
			return
		}
	}
}
