package redis

import (
	"math"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/wire"
)

// take handles RL.TAKE policy key [cost [request_id]].
func (c *conn) take(args []string) any {
	if err := wire.CheckNotExternal(args[0]); err != nil {
		return err
	}
	var p argParser
	req := adapter.Request{Policy: args[0], Op: wire.Op{Kind: wire.Take, Key: args[1], Cost: 1}}
	if len(args) > 2 {
		req.Cost = p.wholeNumber("cost", args[2])
		if p.err != nil {
			return p.err
		}
	}
	if len(args) > 3 {
		req.RequestID = args[3]
	}
	return c.queue(req, func(res adapter.Result) any {
		if res.Allowed {
			res.RetryAfter = 0 // a shadowed denial is allowed, but still carries a wait
		}
		return array{res.Allowed, res.Limit, res.Remaining, res.RetryAfter.Millis(), res.ResetAfter.Millis()}
	})
}

// throttle handles redis-cell's CL.THROTTLE key max_burst count period [quantity].
func (c *conn) throttle(args []string) any {
	var p argParser
	burst := min(p.wholeNumber("max_burst", args[1]), api.MaxCost) + 1 // max_burst doesn't count the first token
	b := c.bucket(args[0], burst, p.positiveNumber("count", args[2]), p.positiveNumber("period", args[3]))
	cost := int64(1)
	if len(args) > 4 {
		cost = p.signedCost("quantity", args[4])
	}
	if p.err != nil {
		return p.err
	}
	return c.queue(b.request(cost), func(res adapter.Result) any {
		allowed, left, wait := b.interpret(cost, res)
		if allowed || cost > b.burst {
			wait = -1 // there is nothing to wait for
		}
		return array{!allowed, b.burst, left, int64(math.Ceil(wait)), int64(math.Ceil(res.ResetAfter.Seconds()))}
	})
}

// del resets buckets, and returns how many were not full.
func (c *conn) del(keys []string) any {
	var requests []adapter.Request
	for _, key := range keys {
		peek := c.bucket(key, 1, 1, 1).request(0) // any limit finds the key's bucket
		reset := peek
		reset.Kind = wire.Reset
		requests = append(requests, peek, reset)
	}
	c.finishBatch()
	used := 0
	results := c.decide(requests...)
	var mayHaveReset bool
	for i := 1; i < len(results); i += 2 {
		mayHaveReset = mayHaveReset || results[i].Err == nil || api.AsProblem(results[i].Err).Outcome != api.NotApplied
	}
	for _, res := range results {
		switch {
		case res.Err != nil && len(keys) > 1 && mayHaveReset:
			return api.NewProblem(api.OutcomeUnknown, "some keys may have been reset: %v", res.Err)
		case res.Err != nil:
			return res.Err
		case res.ResetAfter > 0:
			used++
		}
	}
	return used
}
