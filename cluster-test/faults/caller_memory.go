package main

import (
	"fmt"

	"github.com/rlstore/rlstore/cluster-test/check"
)

// This file is for policies whose takes can be decided without the log: from leases and soft buckets, or by
// failure rules. The answer says how it was decided.

// offLogTake returns a random take from one of these policies. There are few keys, because only busy ones
// get leases.
func (c *caller) offLogTake() check.Op {
	p := c.plan.OffLog[c.rng.IntN(len(c.plan.OffLog))]
	key := fmt.Sprintf("hot-%d", c.rng.IntN(hotKeys))
	if c.rng.IntN(8) == 0 {
		key = forgiven
	}
	return check.Op{Kind: check.Take, Policy: p.Name, Key: key, Cost: 1 + c.rng.Int64N(3)}
}

const (
	hotKeys  = 2
	forgiven = "forgiven" // the only key with refunds and resets, so the checker can't know its bound
)

// spendClient takes several times with the Go client.
func (c *caller) spendClient() {
	if c.rng.IntN(8) == 0 {
		c.viaBatch(c.offLogTake)
		return
	}
	op := c.offLogTake()
	for range 1 + c.rng.IntN(12) {
		c.viaClient(op)
	}
}

// spendHTTP takes, peeks, refunds or resets through any node. Takes with a request id always use the log.
func (c *caller) spendHTTP() {
	if c.rng.IntN(40) == 0 {
		c.drainIdleBucket()
		return
	}
	op := c.offLogTake()
	switch n := c.rng.IntN(20); {
	case op.Key == forgiven && n < 6:
		op.Kind = check.Refund
	case op.Key == forgiven && n < 9:
		op.Kind, op.Cost = check.Reset, 0
	case n < 1:
		op.Kind, op.Cost = check.Peek, 0
	case n < 3:
		op.RequestID = c.newRequestID()
	}
	c.viaHTTP(op, 1, requestTimeout) // a node needs two seconds until a failure rule decides
}

// drainIdleBucket empties a soft bucket that nobody uses between visits. If a node forgets it too early, too much is
// allowed.
func (c *caller) drainIdleBucket() {
	op := check.Op{Kind: check.Take, Policy: softBudget, Key: "visited", Cost: 1}
	node := c.anyNode(requestTimeout)
	for range 50 {
		if a, err := c.journal.recordOne(op, node.Send); err != nil || !a.Allowed {
			return
		}
	}
}
