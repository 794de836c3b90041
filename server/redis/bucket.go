package redis

import (
	"fmt"
	"math"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/wire"
)

// redisBucket is a token bucket whose limit comes from the command instead of a policy.
type redisBucket struct {
	policy, key string
	burst       int64   // may be 0, which denies everything
	interval    float64 // seconds per token
}

// bucket returns a bucket in the selected database that gets rate tokens in period seconds.
func (c *conn) bucket(key string, burst int64, rate, period float64) redisBucket {
	if c.db != 0 {
		key = fmt.Sprintf("db=%d %s", c.db, key)
	}
	const year = 366 * 24 * 3600
	if rate != math.Trunc(rate) || rate > 1e15 || period < 0.001 || period > year {
		// The cluster needs whole tokens and nanoseconds. So keep the interval, but use the shortest period that is at
		// least a second and has a whole number of tokens. Rounding that period to nanoseconds is harmless.
		interval := min(max(period/rate, 1e-15), year+1) // the cluster rejects more than a year
		rate = math.Ceil(1 / interval)
		period = rate * interval
	}
	burst = min(burst, api.MaxCost)
	limit := wire.Limit{Rate: int64(rate), PerNS: int64(math.Round(period * 1e9)), Burst: max(1, burst)}
	return redisBucket{
		policy:   wire.ExternalName(wire.RedisPolicy, limit),
		key:      adapter.FitKey(key),
		burst:    burst,
		interval: time.Duration(limit.PerNS).Seconds() / rate,
	}
}

// request returns a take, a refund if the cost is negative, or a peek if it is 0 or can never be allowed.
func (b redisBucket) request(cost int64) adapter.Request {
	if cost < 0 {
		return adapter.Request{Policy: b.policy, Op: wire.Op{Kind: wire.Refund, Key: b.key, Cost: -cost}}
	}
	if cost == 0 || cost > b.burst {
		return adapter.Request{Policy: b.policy, Op: wire.Op{Kind: wire.Peek, Key: b.key}}
	}
	return adapter.Request{Policy: b.policy, Op: wire.Op{Kind: wire.Take, Key: b.key, Cost: cost}}
}

// interpret reads the result of b.request(cost). wait is the number of seconds until the cost would fit,
// even if it exceeds the burst.
func (b redisBucket) interpret(cost int64, res adapter.Result) (allowed bool, left int64, wait float64) {
	if cost > b.burst {
		return false, min(res.Remaining, b.burst), res.ResetAfter.Seconds() + float64(cost-b.burst)*b.interval
	}
	return res.Allowed || cost <= 0, min(res.Remaining, b.burst), res.RetryAfter.Seconds()
}
