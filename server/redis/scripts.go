package redis

import (
	"math"
	"strconv"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/wire"
)

func formatFloat(n float64) string { return strconv.FormatFloat(n, 'f', -1, 64) }

// parseRedisRate parses the arguments that both redis_rate scripts take: burst, rate, period and cost.
func (c *conn) parseRedisRate(key string, args []string) (b redisBucket, cost int64, err error) {
	var p argParser
	b = c.bucket(key, p.wholeNumber("burst", args[0]),
		p.positiveNumber("rate", args[1]), p.positiveNumber("period", args[2]))
	cost = p.signedCost("cost", args[3])
	return b, cost, p.err
}

// longestGoWait is in seconds. redis_rate and Traefik convert a wait to a time.Duration, which would turn a longer one
// into a negative number.
const longestGoWait = math.MaxInt64 / 1_000_000_000

// redisRateReply returns the tokens granted, the tokens left, and the seconds until a retry and until a
// reset.
func redisRateReply(b redisBucket, cost int64, res adapter.Result) any {
	allowed, left, wait := b.interpret(cost, res)
	reset := formatFloat(min(res.ResetAfter.Seconds(), longestGoWait))
	if !allowed {
		return array{0, 0, formatFloat(min(wait, longestGoWait)), reset}
	}
	return array{cost, left, "-1", reset}
}

// allowN imitates redis_rate's AllowN, which takes the whole cost or nothing.
func (c *conn) allowN(key string, args []string) any {
	b, cost, err := c.parseRedisRate(key, args)
	if err != nil {
		return err
	}
	return c.queue(b.request(cost), func(res adapter.Result) any { return redisRateReply(b, cost, res) })
}

// allowAtMost imitates redis_rate's AllowAtMost. After a denial, which charges nothing, it retries with the
// tokens that are left.
func (c *conn) allowAtMost(key string, args []string) any {
	b, cost, err := c.parseRedisRate(key, args)
	if err != nil {
		return err
	}
	c.finishBatch()
	cost = min(cost, max(1, b.burst))
	for {
		switch res := c.decide(b.request(cost))[0]; {
		case res.Err != nil:
			return res.Err
		case res.Allowed || cost < 0:
			return redisRateReply(b, cost, res)
		case cost <= 1:
			return redisRateReply(b, 1, res)
		default:
			cost = max(1, res.Remaining)
		}
	}
}

// springScript imitates Spring Cloud Gateway's script. Its arguments are the rate per second, the capacity, the
// caller's clock (ignored) and the cost.
func (c *conn) springScript(key string, args []string) any {
	var p argParser
	b := c.bucket(key, p.wholeNumber("capacity", args[1]), p.positiveNumber("rate", args[0]), 1)
	cost := p.wholeNumber("cost", args[3])
	if p.err != nil {
		return p.err
	}
	return c.queue(b.request(cost), func(res adapter.Result) any {
		allowed, left, _ := b.interpret(cost, res)
		return array{allowed, left}
	})
}

// traefikScript imitates Traefik's script, which measures time in microseconds. Its arguments are the rate, the
// burst, a TTL (ignored), the caller's clock (ignored) and the longest wait. It replies with the wait and the
// tokens left.
func (c *conn) traefikScript(key string, args []string) any {
	var p argParser
	rate, maxWait := p.positiveNumber("rate", args[0]), p.wholeNumber("the longest wait", args[4])
	b := c.bucket(key, p.wholeNumber("burst", args[1]), rate, 1e-6)
	if p.err != nil {
		return p.err
	}
	if rate > 1e100 { // how Traefik says "no limit"
		return array{"true", "0", args[1]}
	}
	req := b.request(1)
	if req.Kind == wire.Take {
		req.MaxWaitMS = min(maxWait/1000, api.MaxWait)
	}
	return c.queue(req, func(res adapter.Result) any {
		wait := float64(res.Wait.Microseconds())
		if allowed, _, retry := b.interpret(1, res); !allowed {
			// Traefik denies only if the wait exceeds maxWait, which we rounded down to milliseconds.
			wait = min(math.Round(retry*1e6)+float64(req.MaxWaitMS*1000), longestGoWait*1e6)
			wait = max(wait, float64(maxWait)+1)
		}
		left := float64(b.burst) - res.ResetAfter.Seconds()/b.interval
		if wait == 0 {
			left = max(left, float64(res.Remaining)) // ResetAfter is rounded up
		}
		return array{"true", formatFloat(wait), formatFloat(left)}
	})
}
