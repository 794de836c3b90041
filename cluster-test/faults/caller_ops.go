package main

import (
	"fmt"
	"time"

	"github.com/rlstore/rlstore/cluster-test/check"
)

// throughClient does one operation with the Go client.
func (c *caller) throughClient() {
	switch n := c.rng.IntN(20); {
	case n < 12:
		c.viaClient(c.newOp(check.Take))
	case n < 15:
		c.viaClient(c.newOp(check.Refund))
	case n < 19:
		c.viaClient(c.newOp(check.Peek))
	default:
		c.viaClient(c.newOp(check.Reset))
	}
}

// batch takes from several buckets with one call.
func (c *caller) batch() {
	if c.rng.IntN(4) == 0 {
		c.viaBatch(func() check.Op { return c.newOp(check.Take) })
	}
}

// throughHTTP does one operation over HTTP. It often gives up early and tries another node with the same
// request id. Some outcomes stay unknown.
func (c *caller) throughHTTP() {
	timeout := upTo(c.rng, 30*time.Millisecond)
	op := c.newOp(check.Take)
	switch c.rng.IntN(10) {
	case 0:
		c.viaHTTP(c.newOp(check.Peek), 1, timeout)
		return
	case 1, 2:
		op = c.newOp(check.Refund)
	}
	op.RequestID = c.newRequestID()
	c.viaHTTP(op, 1+c.rng.IntN(8), timeout)
}

// takeAtomic sends an atomic batch for buckets of the same shard.
func (c *caller) takeAtomic() {
	if c.rng.IntN(3) > 0 {
		return
	}
	ops := make([]check.Op, 2+c.rng.IntN(2))
	tag, number := c.rng.IntN(c.plan.Keys), c.journal.unique()
	for i := range ops {
		ops[i] = c.newOp(check.Take)
		ops[i].Key, ops[i].Atomic = fmt.Sprintf("{tag-%d}-%d", tag, c.rng.IntN(3)), number
	}
	c.journal.record(ops, func() { c.anyNode(time.Second).SendBatch(ops) })
}

// peekStale peeks at a node's own copy.
func (c *caller) peekStale() {
	op := c.newOp(check.Peek)
	op.Stale = true
	c.viaHTTP(op, 1, time.Second)
}
