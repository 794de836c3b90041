package workload

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
)

// added is the name under which some overrides add a limit with the same windows as the one with keep.
const added = "added"

var billingPeriods = []api.Duration{
	api.Duration(time.Second), api.Duration(2 * time.Second), api.Duration(3 * time.Second),
	api.Duration(time.Hour), api.Month,
}

// billingChanges are for the policies that keep their usage. They never remove the limit with keep, and never add or
// remove a pool.
var billingChanges = []change{
	func(rng *rand.Rand, p *api.Policy) { p.Limits[0].Rate = 5 + rng.Int64N(100) },
	func(rng *rand.Rand, p *api.Policy) { p.Limits[0].Per = pick(rng, billingPeriods) },
	func(rng *rand.Rand, p *api.Policy) { p.TimeZone = pick(rng, zones) },
	func(rng *rand.Rand, p *api.Policy) { p.Enforcement = pick(rng, []string{"shadow", "off"}) },
	func(rng *rand.Rand, p *api.Policy) { p.MaxKeys = 1 + rng.Int64N(2) },
	func(rng *rand.Rand, p *api.Policy) { p.BlockFor = []api.Duration{millis(rng, 10, 1000)} },
	func(rng *rand.Rand, p *api.Policy) {
		p.Limits = append(p.Limits[:1], drawLimit(rng, "burst"))[:1+rng.IntN(2)]
	},
	func(rng *rand.Rand, p *api.Policy) {
		p.Limits[rng.IntN(len(p.Limits))].Enforcement = pick(rng, []string{"", "shadow"})
	},
	func(rng *rand.Rand, p *api.Policy) {
		if p.Name != billed {
			p.Mode, p.LeaseTTL = pick(rng, []string{"strict", "leased", "soft", "auto"}), millis(rng, 300, 2000)
			p.HotKeys = billedKeys[:2]
		}
	},
	func(rng *rand.Rand, p *api.Policy) {
		if p.Name != billed {
			p.OnUnavailable = pick(rng, []string{"closed", "open", "local"})
		}
	},
}

// mayDelete reports whether the editor may delete such a policy. The others can be soft, and the cluster can record
// the report of a soft bucket for a deleted policy only if the key still has a bucket.
func mayDelete(policy string) bool { return policy == billed }

// EditBilled makes one change to a policy that keeps its usage.
func (c *Caller) EditBilled(p api.Policy) {
	p.Revision, p.ZoneRules = 0, nil
	if n := c.rng.IntN(12); n < 6 {
		c.overrideBilled(&p)
	} else {
		if n == 6 && mayDelete(p.Name) {
			c.delete(p.Name)
		}
		_ = c.put(changed(c.rng, p, billingChanges))
	}
}

// overrideBilled adds or deletes an override or a ban of such a policy. None of them may take tokens off the bill.
func (c *Caller) overrideBilled(p *api.Policy) {
	keys := append(slices.Clip(billedKeys), "*")
	o := api.Override{Key: pick(c.rng, keys)}
	own := keptLimit(5+c.rng.Int64N(100), p.Limits[0].Per)
	own.Keep = 0
	switch c.rng.IntN(16) {
	case 0, 11:
		own = api.Limit{Name: keptName, Rate: own.Rate}
	case 1:
		own.Name = added
	case 2:
		own.Per = pick(c.rng, billingPeriods)
	case 3:
		own.Per, own.StartsOn = api.Month, 1+c.rng.Int64N(31)
	case 4:
		own = bucket(pick(c.rng, []string{"burst", keptName}), 20, time.Second, 20)
		own.Algorithm = api.AlgorithmTokenBucket
	case 5, 6:
		o.Action = pick(c.rng, []string{api.ActionAllow, api.ActionDeny})
	case 7, 8, 9, 10:
		c.banOrLift(p.Name, keys...)
		return
	default:
		c.removeOverride(p.Name, o.Key)
		return
	}
	if o.Action == "" {
		o.Limits = []api.Limit{own}
	}
	o.TTL = c.drawTTL()
	c.putOverride(p.Name, o)
}
