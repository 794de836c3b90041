package respapi

import (
	"crypto/sha1"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/adapter"
	"github.com/rlstore/rlstore/internal/wire"
)

// scripts are the Lua scripts that we imitate, by SHA-1. The first key names the bucket.
var scripts = map[string]struct {
	keys, args int // how many the script expects
	run        func(c *conn, key string, args []string) any
}{
	"f52a5b566060d79fd321d695df55bc918339c4aa": {1, 4, (*conn).allowN},        // redis_rate v9.1.2 and v10
	"054143318f521948424aa25df61d7f7ba835a9d7": {1, 4, (*conn).allowAtMost},   // the same
	"0ad5736ed1c04aae6ec194376c784b89b8c08a7a": {2, 4, (*conn).springScript},  // Spring Cloud Gateway 4.3.0 to 5.0.3
	"775635cca91092477cbcee85fd800accb6adc4b2": {2, 4, (*conn).springScript},  // from 4.0.1
	"76a566c51f92d8f643d16e0ef0101663d5380dba": {2, 4, (*conn).springScript},  // from 3.0.6
	"9d491aea731237273f4274f9ed9660b432b23791": {2, 4, (*conn).springScript},  // from 2.2.3
	"eec77786d43c65f7fd568900b5d2b63b692318dc": {2, 4, (*conn).springScript},  // from 2.0.0.M3
	"3d93177e9b9a18f241edddc8d7e7fa1c47ae4eb6": {1, 5, (*conn).traefikScript}, // Traefik from 3.6.22 and 3.7.6
	"a82138cfb0cc9aa6e05d666c1f912744aefbe711": {1, 5, (*conn).traefikScript}, // from 3.4.0
}

var errUnknownScript = errors.New("ERR rlstore doesn't run Lua. It only knows scripts from " +
	"redis_rate v9.1.2 and v10, " +
	"Spring Cloud Gateway 2.0.0 to 5.0.3, and Traefik 3.4.0 and later; otherwise, use RL.TAKE or CL.THROTTLE")

func hashScript(text string) (sha string, known bool) {
	sha = fmt.Sprintf("%x", sha1.Sum([]byte(text)))
	return sha, scripts[sha].run != nil
}

// eval handles EVAL source numkeys [key ...] [arg ...].
func (c *conn) eval(args []string) any {
	var known bool
	args[0], known = hashScript(args[0])
	if !known {
		return errUnknownScript
	}
	return c.evalSHA(args)
}

// evalSHA handles EVALSHA sha numkeys [key ...] [arg ...].
func (c *conn) evalSHA(args []string) any {
	s, known := scripts[strings.ToLower(args[0])]
	switch {
	case !known:
		return errors.New("NOSCRIPT No matching script")
	case args[1] != strconv.Itoa(s.keys) || len(args) != 2+s.keys+s.args:
		return api.NewProblem(api.InvalidRequest,
			"wrong number of keys or arguments; this script needs %d and %d", s.keys, s.args)
	}
	return s.run(c, args[2], args[2+s.keys:])
}

func (*conn) script(args []string) any {
	switch strings.ToUpper(args[0]) {
	case "LOAD":
		if sha, known := hashScript(args[len(args)-1]); known {
			return sha
		}
		return errUnknownScript
	case "EXISTS":
		var found array
		for _, sha := range args[1:] {
			found = append(found, scripts[strings.ToLower(sha)].run != nil)
		}
		return found
	}
	return errors.New("ERR unknown subcommand; rlstore supports SCRIPT LOAD and SCRIPT EXISTS")
}

func formatFloat(n float64) string { return strconv.FormatFloat(n, 'f', -1, 64) }

// parseRedisRate parses the arguments that both redis_rate scripts take: burst, rate, period and cost.
func parseRedisRate(key string, args []string) (b redisBucket, cost int64, err error) {
	var p argParser
	b = newRedisBucket(key, p.wholeNumber("burst", args[0]),
		p.positiveNumber("rate", args[1]), p.positiveNumber("period", args[2]))
	cost = p.wholeNumber("cost", args[3])
	return b, cost, p.err
}

// redisRateReply returns the tokens granted, the tokens left, and the seconds until a retry and until a
// reset.
func redisRateReply(b redisBucket, cost int64, res adapter.Result) any {
	allowed, left, wait := b.interpret(cost, res)
	if !allowed {
		return array{0, 0, formatFloat(wait), formatFloat(res.ResetAfter.Seconds())}
	}
	return array{cost, left, "-1", formatFloat(res.ResetAfter.Seconds())}
}

// allowN imitates redis_rate's AllowN, which takes the whole cost or nothing.
func (c *conn) allowN(key string, args []string) any {
	b, cost, err := parseRedisRate(key, args)
	if err != nil {
		return err
	}
	return c.queue(b.request(cost), func(res adapter.Result) any { return redisRateReply(b, cost, res) })
}

// allowAtMost imitates redis_rate's AllowAtMost. After a denial, which charges nothing, it retries with the
// tokens that are left.
func (c *conn) allowAtMost(key string, args []string) any {
	b, cost, err := parseRedisRate(key, args)
	if err != nil {
		return err
	}
	c.finishBatch()
	cost = min(cost, max(1, b.burst))
	for {
		switch res := c.decide(b.request(cost))[0]; {
		case res.Err != nil:
			return res.Err
		case res.Allowed:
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
	b := newRedisBucket(key, p.wholeNumber("capacity", args[1]), p.positiveNumber("rate", args[0]), 1)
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
	b := newRedisBucket(key, p.wholeNumber("burst", args[1]), rate, 1e-6)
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
			wait = max(math.Round(retry*1e6)+float64(req.MaxWaitMS*1000), float64(maxWait)+1)
		}
		left := float64(b.burst) - res.ResetAfter.Seconds()/b.interval
		if wait == 0 {
			left = max(left, float64(res.Remaining)) // ResetAfter is rounded up
		}
		return array{"true", formatFloat(wait), formatFloat(left)}
	})
}
