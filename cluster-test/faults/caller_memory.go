package main

import (
	"context"
	"fmt"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/record"
)

// This file is for policies whose takes can be decided without the log: from leases and soft buckets, or by
// failure rules. The answer says how it was decided.

// pickOffLog chooses one of these policies, a key and a cost. There are few keys, because only busy ones
// get leases.
func (c *caller) pickOffLog() (policy, key string, cost int64) {
	p := c.plan.Elsewhere[c.rng.IntN(len(c.plan.Elsewhere))]
	key = fmt.Sprintf("hot-%d", c.rng.IntN(hotKeys))
	if c.rng.IntN(8) == 0 {
		key = forgiven
	}
	return p.Name, key, 1 + c.rng.Int64N(3)
}

const (
	hotKeys  = 2
	forgiven = "forgiven" // the only key with refunds and resets, so the checker can't know its bound
)

// spendClient takes several times with the Go client.
func (c *caller) spendClient(context.Context) {
	policy, key, cost := c.pickOffLog()
	if c.rng.IntN(8) == 0 {
		c.spendBatch()
		return
	}
	for range 1 + c.rng.IntN(12) {
		c.record(check.Op{Kind: "take", Policy: policy, Key: key, Cost: cost}, func(op *check.Op) error {
			d, err := c.client.Take(context.Background(), policy, key, cost)
			if err == nil {
				op.Outcome, op.Answer = check.Done, record.Decision(&d)
			}
			return err
		})
	}
}

// spendBatch takes from several buckets with one call.
func (c *caller) spendBatch() {
	n := 2 + c.rng.IntN(5)
	ops, reqs := make([]check.Op, n), make([]client.Request, n)
	for i := range n {
		policy, key, cost := c.pickOffLog()
		ops[i] = check.Op{Client: c.lane(i), Kind: "take", Policy: policy, Key: key, Cost: cost}
		reqs[i] = client.Request{Policy: policy, Key: key, Cost: cost}
	}
	c.takeBatch(ops, reqs)
}

// spendHTTP takes, peeks, refunds or resets through any node. Takes with a request id always use the log.
func (c *caller) spendHTTP(context.Context) {
	if c.rng.IntN(40) == 0 {
		c.drainIdleBucket()
		return
	}
	policy, key, cost := c.pickOffLog()
	op := check.Op{Kind: "take", Policy: policy, Key: key, Cost: cost}
	path := "/v1/take"
	switch kind := c.rng.IntN(20); {
	case key == forgiven && kind < 6:
		op.Kind, path = "refund", "/v1/refund"
	case key == forgiven && kind < 9:
		op.Kind, op.Cost, path = "reset", 0, "/v1/reset"
	case kind < 1:
		op.Kind, op.Cost, path = "peek", 0, "/v1/peek"
	case kind < 3:
		op.RequestID = fmt.Sprintf("r%d-%d", c.journal.process, c.journal.groups.Add(1))
	}
	body := any(api.TakeRequest{Policy: policy, Key: key, Cost: &cost, RequestID: op.RequestID})
	switch op.Kind {
	case "refund":
		body = api.RefundRequest{Policy: policy, Key: key, Cost: &cost}
	case "peek", "reset":
		body = api.KeyRequest{Policy: policy, Key: key}
	}
	c.sendOnce(op, c.node(), path, body)
}

// drainIdleBucket empties a soft bucket that nobody uses between visits. If a node forgets it too early, too much is
// allowed.
func (c *caller) drainIdleBucket() {
	op := check.Op{Kind: "take", Policy: softBudget, Key: "visited", Cost: 1}
	node, body := c.node(), api.TakeRequest{Policy: op.Policy, Key: op.Key, Cost: &op.Cost}
	for range 50 {
		if a := c.sendOnce(op, node, "/v1/take", body); a == nil || !a.Allowed {
			return
		}
	}
}

// sendOnce sends a request once. It returns nil if there is no answer.
func (c *caller) sendOnce(op check.Op, node, path string, body any) (a *check.Answer) {
	c.record(op, func(op *check.Op) error {
		var answer wireAnswer
		var p *api.Problem
		// A node needs two seconds until a failure rule decides.
		op.Outcome, p = c.attempt(node, path, encode(body), &answer, requestTimeout)
		if p != nil {
			op.Code = p.Code
		}
		if op.Outcome == check.Done {
			a = answer.check()
			if op.Kind == "reset" {
				a = &check.Answer{}
			}
			op.Answer = a
		}
		return nil
	})
	return a
}
