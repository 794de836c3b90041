package workload

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
)

// A change draws a new value for one field of a policy. It may leave the policy invalid; see [repair].
type change func(rng *rand.Rand, p *api.Policy)

// storeChanges are for policies that get all kinds of operations. They keep the policy strict, and its keys in their
// shards, so that the checker can follow each retry.
var storeChanges = []change{
	changeLimits, changeLimits, changeLimits, changeLimits,
	func(rng *rand.Rand, p *api.Policy) { p.Enforcement = pick(rng, []string{"", "", "", "shadow", "off"}) },
	func(rng *rand.Rand, p *api.Policy) { p.MaxKeys = max(0, rng.Int64N(10)-5) },
	func(rng *rand.Rand, p *api.Policy) {
		p.BlockFor = []api.Duration{millis(rng, 10, 200), millis(rng, 200, 1000), millis(rng, 1000, 3000)}[:rng.IntN(4)]
	},
	func(rng *rand.Rand, p *api.Policy) {
		if l := &p.Limits[rng.IntN(len(p.Limits))]; l.Max == 0 {
			l.Enforcement = pick(rng, []string{"", "shadow"})
		}
	},
	func(rng *rand.Rand, p *api.Policy) {
		p.RememberDenials = pick(rng, []api.Duration{0, millis(rng, 10, 3000)})
	},
	func(rng *rand.Rand, p *api.Policy) { p.TimeZone = pick(rng, zones) },
	func(rng *rand.Rand, p *api.Policy) { p.Headers = pick(rng, [][]string{nil, {"x-ratelimit"}}) },
	func(rng *rand.Rand, p *api.Policy) {
		p.Check = pick(rng, []*api.Check{nil, {Key: []string{api.KeyHeader + "X-User"}}})
	},
	func(rng *rand.Rand, p *api.Policy) {
		if p.Pool != nil {
			p.Pool = []api.Limit{changeLimit(rng, p.Pool[0])}
		}
	},
	func(rng *rand.Rand, p *api.Policy) {
		if a := p.Anonymous; a != nil && a.Pool != nil {
			p.Anonymous = &api.AnonymousPolicy{
				Limits: []api.Limit{changeLimit(rng, a.Limits[0])}, Pool: []api.Limit{changeLimit(rng, a.Pool[0])},
				MaxKeys: max(0, rng.Int64N(10)-5),
			}
		}
	},
}

var zones = []string{"", "Europe/Berlin", "Asia/Kathmandu"}

// modeChanges are for policies whose takes may be decided without the log. Most edits of these leave the limits alone,
// so that their bounds are checked across the edit.
var modeChanges = []change{
	func(rng *rand.Rand, p *api.Policy) {
		p.Mode, p.Pool = pick(rng, []string{"strict", "leased", "leased", "soft", "auto"}), nil
	},
	func(rng *rand.Rand, p *api.Policy) {
		p.LeaseTTL = pick(rng, []api.Duration{millis(rng, 100, 500), millis(rng, 500, 5000), millis(rng, 5000, 60_000)})
	},
	func(rng *rand.Rand, p *api.Policy) { p.SyncInterval = millis(rng, 10, 1000) },
	func(rng *rand.Rand, p *api.Policy) {
		p.HotKeys = pick(rng, [][]string{nil, {taggedKey(0, 0), refundedKey}})
	},
	func(rng *rand.Rand, p *api.Policy) {
		p.OnUnavailable, p.Pool = pick(rng, []string{"closed", "open", "local"}), nil
	},
	func(rng *rand.Rand, p *api.Policy) {
		p.OnUnavailableFor = pick(rng, []api.Duration{0, millis(rng, 1000, 11_000)})
	},
	func(rng *rand.Rand, p *api.Policy) {
		if p.Pool = nil; rng.IntN(4) == 0 {
			p.Pool = []api.Limit{drawLimit(rng, "pool")}
		}
	},
	func(rng *rand.Rand, p *api.Policy) {
		p.Anonymous = pick(rng, []*api.AnonymousPolicy{nil, {Limits: []api.Limit{drawLimit(rng, "only")}}})
	},
	func(rng *rand.Rand, p *api.Policy) { pick(rng, storeChanges)(rng, p) },
	func(rng *rand.Rand, p *api.Policy) { pick(rng, storeChanges)(rng, p) },
}

// changed returns a copy of a policy with a few changes from a list.
func changed(rng *rand.Rand, p api.Policy, changes []change) api.Policy {
	p.Limits = slices.Clone(p.Limits)
	if rng.IntN(2) == 0 { // so that most takes can be denied, and have their own buckets
		p.Enforcement, p.MaxKeys, p.BlockFor = "", 0, nil
	}
	for range 1 + rng.IntN(3) {
		pick(rng, changes)(rng, &p)
	}
	repair(&p)
	return p
}

// changeLimits adds, removes or changes a limit.
func changeLimits(rng *rand.Rand, p *api.Policy) {
	switch n, i := len(p.Limits), rng.IntN(len(p.Limits)); {
	case p.Name == "jobs" && rng.IntN(4) > 0: // usually keep its concurrency limit
		p.Limits = []api.Limit{drawPermits(rng), drawLimit(rng, "a")}[:1+rng.IntN(2)]
	case n < 3 && rng.IntN(4) == 0:
		p.Limits = append(p.Limits, drawLimit(rng, fmt.Sprint("more-", rng.Uint32())))
	case n > 1 && rng.IntN(3) == 0:
		p.Limits = slices.Delete(p.Limits, i, i+1)
	default:
		p.Limits[i] = changeLimit(rng, p.Limits[i])
	}
}

// changeLimit changes one field of a limit, or all but its name.
func changeLimit(rng *rand.Rand, l api.Limit) api.Limit {
	drawn := drawLimit(rng, l.Name)
	switch n := rng.IntN(9); {
	case n < 2 || l.Max != 0:
		return drawn
	case n == 2:
		l.Rate = drawn.Rate * pick(rng, []int64{1, 1, 100})
	case n == 3 && drawn.Per != api.Month:
		l.Per, l.StartsOn = drawn.Per, 0
	case n == 4 && l.Burst != 0:
		l.Burst = drawn.Rate * pick(rng, []int64{1, 1, 100})
	case n == 5:
		l.Unit = pick(rng, []string{"", "calls", "tokens"})
	case n == 6 && l.Algorithm == "fixed_window" && l.Name != "pool":
		l.Keep = rng.Int64N(4)
	case n == 7 && l.Algorithm == "fixed_window":
		l.Per, l.StartsOn = api.Month, 1+rng.Int64N(31)
	default:
		l.WarnAt = pick(rng, []string{"", "50%", "90%"})
	}
	return l
}

// repair removes the fields that don't work with the others.
func repair(p *api.Policy) {
	limits := slices.Concat(p.Limits, p.Pool)
	if p.Pool != nil {
		p.Mode, p.OnUnavailable = "", ""
	}
	if p.Mode != "" && p.Mode != "strict" || p.OnUnavailable == "local" {
		p.BlockFor = nil
		for i := range p.Limits {
			p.Limits[i].Enforcement = ""
		}
	}
	if p.Limits[0].Overage {
		p.Limits[0].Headroom = ""
	}
	if a := p.Anonymous; a != nil {
		limits = slices.Concat(limits, a.Limits, a.Pool)
	}
	if !slices.ContainsFunc(limits, func(l api.Limit) bool { return l.Algorithm == "fixed_window" }) {
		p.TimeZone = ""
	}
	if p.Mode != "leased" && p.Mode != "auto" {
		p.LeaseTTL = 0
	}
	if p.Mode != "soft" {
		p.SyncInterval = 0
	}
	if p.Mode != "auto" {
		p.HotKeys = nil
	}
	if p.OnUnavailable != "open" && p.OnUnavailable != "local" {
		p.OnUnavailableFor = 0
	}
}

func drawPermits(rng *rand.Rand) api.Limit {
	return api.Limit{Name: "only", Algorithm: "concurrency", Max: 1 + rng.Int64N(4)}
}

// millis returns a random duration from one number of milliseconds to another.
func millis(rng *rand.Rand, from, to int64) api.Duration {
	return api.Duration(from+rng.Int64N(to-from)) * api.Duration(time.Millisecond)
}
