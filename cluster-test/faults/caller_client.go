package main

import (
	"context"
	"errors"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/record"
)

// The calls in this file don't end with the run's context, so that few outcomes are unknown.

// throughClient does one operation with the Go client.
func (c *caller) throughClient(context.Context) {
	ctx := context.Background()
	policy, key, cost := c.pick()
	op := check.Op{Client: c.lane(0), Policy: policy, Key: key}
	ops := []check.Op{op}
	switch kind := c.rng.IntN(20); {
	case kind < 12:
		most := c.maxWait()
		ops[0].Kind, ops[0].Cost, ops[0].MaxWaitMS = "take", cost, most.Milliseconds()
		returned := c.journal.call(ops)
		d, err := c.client.Take(ctx, policy, key, cost, client.MaxWait(most))
		conclude(&ops[0], err, func() *check.Answer { return record.Decision(&d) })
		returned()
	case kind < 15:
		ops[0].Kind, ops[0].Cost = "refund", cost
		returned := c.journal.call(ops)
		r, err := c.client.RefundN(ctx, policy, key, cost)
		conclude(&ops[0], err, func() *check.Answer {
			a := record.State(&r.State)
			a.Refunded, a.Duplicate = r.Refunded, r.Duplicate
			return a
		})
		returned()
	case kind < 19:
		ops[0].Kind = "peek"
		returned := c.journal.call(ops)
		s, err := c.client.Peek(ctx, policy, key)
		conclude(&ops[0], err, func() *check.Answer { return record.State(&s) })
		returned()
	default:
		ops[0].Kind = "reset"
		returned := c.journal.call(ops)
		err := c.client.Reset(ctx, policy, key)
		conclude(&ops[0], err, func() *check.Answer { return &check.Answer{} })
		returned()
	}
	if ops[0].Outcome == check.Unknown {
		c.leaveLane(0)
	}
}

// batch takes from several buckets with one call.
func (c *caller) batch(context.Context) {
	if c.rng.IntN(4) > 0 {
		return
	}
	n := 2 + c.rng.IntN(5)
	ops, reqs := make([]check.Op, n), make([]client.Request, n)
	for i := range n {
		policy, key, cost := c.pick()
		ops[i] = check.Op{Client: c.lane(i), Kind: "take", Policy: policy, Key: key, Cost: cost}
		reqs[i] = client.Request{Policy: policy, Key: key, Cost: cost, MaxWait: c.maxWait()}
		ops[i].MaxWaitMS = reqs[i].MaxWait.Milliseconds()
	}
	c.takeBatch(ops, reqs)
}

func (c *caller) takeBatch(ops []check.Op, reqs []client.Request) {
	returned := c.journal.call(ops)
	res, err := c.client.TakeBatch(context.Background(), reqs)
	for i := range ops {
		if err != nil { // nothing was applied
			ops[i].Outcome = check.NotApplied
			continue
		}
		conclude(&ops[i], res[i].Err, func() *check.Answer { return record.Decision(&res[i].Decision) })
	}
	returned()
	for i := range ops {
		if ops[i].Outcome == check.Unknown {
			c.leaveLane(i)
		}
	}
}

// conclude adds the result of the Go client to op.
func conclude(op *check.Op, err error, answer func() *check.Answer) {
	var p *api.Problem
	if errors.As(err, &p) {
		op.Code = p.Code
	}
	switch {
	case err == nil:
		op.Outcome, op.Answer = check.Done, answer()
	case errors.Is(err, client.ErrOutcomeUnknown):
		op.Outcome = check.Unknown
	default:
		op.Outcome = check.NotApplied
	}
}
