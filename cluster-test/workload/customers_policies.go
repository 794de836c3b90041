package workload

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
)

// The policies of customers. They are always strict, and have the same windows.
const (
	prepaid = "prepaid" // has credits, and no allowance
	tab     = "tab"     // has credits without keep
	shared  = "shared"  // has credits and a pool
	worker  = "worker"  // has credits and permits
	user    = "user"    // has credits and plans; each request also has the budget of its organization
	org     = "org"     // has headroom, and no requests of its own
	team    = "team"    // gets what a [check.Statement] can't follow, and its credits are turned off and on
)

var userNames = []string{"ann", "bob"}

func drawCustomers(rng *rand.Rand) []api.Policy {
	limit := func(rate int64, credits bool, headroom string) api.Limit {
		l := keptLimit(rate, api.Duration(2*time.Second))
		l.Credits, l.Headroom, l.WarnAt = credits, headroom, pick(rng, []string{"", "80%,100%"})
		return l
	}
	burst := bucket("burst", 20, time.Second, 20)
	if burst.Headroom = "25%"; rng.IntN(2) == 0 {
		burst.Algorithm, burst.Burst = "sliding_window", 0
	}
	unkept := limit(pick(rng, []int64{0, 0, 6}), true, "")
	unkept.Keep = 0
	pool := api.Limit{Name: "pool", Algorithm: "fixed_window", Rate: 24, Per: unkept.Per}
	return []api.Policy{
		{Name: prepaid, Limits: []api.Limit{limit(0, true, "")}},
		{Name: tab, Limits: []api.Limit{unkept}},
		{Name: shared, Limits: []api.Limit{limit(12, true, "")}, Pool: []api.Limit{pool}},
		{Name: worker, Limits: []api.Limit{limit(10, true, ""), drawPermits(rng)}},
		{Name: user, Limits: []api.Limit{limit(10, true, ""), burst}, Plans: drawPlans(rng)},
		{Name: org, Limits: []api.Limit{limit(30+rng.Int64N(40), false, "30%")}},
		{Name: team, Limits: []api.Limit{limit(25, true, "")}},
	}
}

func drawPlans(rng *rand.Rand) map[string][]api.Limit {
	return map[string][]api.Limit{
		"none": {}, // assigning it cancels everything
		"free": {{Name: keptName, Rate: rng.Int64N(2)}},
		"pro":  {{Name: keptName, Rate: 15 + rng.Int64N(15)}, {Name: "burst", Rate: 20 + rng.Int64N(20)}},
	}
}

// Customers returns the first revisions of the policies of [Caller.Shop].
func (ps Policies) Customers() []api.Policy { return ps.customers }

// unedited is how many of these policies, at the front, never change.
const unedited = 2

// customerChanges are for the others.
var customerChanges = []change{
	func(rng *rand.Rand, p *api.Policy) { p.Limits[0].Rate = max(5, p.Limits[0].Rate-5+rng.Int64N(11)) },
	func(rng *rand.Rand, p *api.Policy) { p.Limits[0].Headroom = pick(rng, []string{"", "10%", "35%"}) },
	func(rng *rand.Rand, p *api.Policy) {
		switch p.Name {
		case user:
			p.Plans = drawPlans(rng)
		case team:
			p.Limits[0].Credits = rng.IntN(2) == 0
		}
	},
	func(rng *rand.Rand, p *api.Policy) { p.Enforcement = pick(rng, []string{"", "shadow"}) },
	func(rng *rand.Rand, p *api.Policy) { p.BlockFor = []api.Duration{millis(rng, 10, 1000)} },
	func(rng *rand.Rand, p *api.Policy) { p.Limits[0].Overage = rng.IntN(2) == 0 },
}

// EditCustomers changes one of these policies or an override or a ban of a customer, and returns the policy's name.
func (c *Caller) EditCustomers() string {
	switch k := c.rng.IntN(14); {
	case k > 10: // users are left out, because a banned one's overdraw counts only for its organization
		name := pick(c.rng, []string{team, team, prepaid, worker})
		c.banOrLift(name, c.anyTag(), "*")
		return name
	case k == 10:
		return c.denyOrPardonTeam()
	case k < 3, k >= 8:
		p := changed(c.rng, pick(c.rng, c.w.Policies.customers[unedited:]), customerChanges)
		_ = c.put(p)
		return p.Name
	}
	tag, name := c.anyTag(), pick(c.rng, userNames)
	for range 1 + c.rng.IntN(6) { // layers meet only if one customer gets several
		c.editTerms(tag + pick(c.rng, []string{name, name, "*"}))
	}
	return user
}

// editTerms writes or removes one layer of a key or a pattern of users.
func (c *Caller) editTerms(key string) {
	switch k := c.rng.IntN(10); {
	case k < 2:
		c.removeOverride(user, key)
	case k < 6:
		c.putOverride(user, c.drawPlan(key))
	default:
		c.putOverride(user, api.Override{Key: key, Limits: drawUserChanges(c.rng), TTL: c.drawTTL()})
	}
}

// drawUserChanges returns a contract or a boost. Its numbers can be below, between or above those of the plans.
func drawUserChanges(rng *rand.Rand) []api.Limit {
	quota := api.Limit{Name: keptName, Rate: 1 + rng.Int64N(40)}
	burst := api.Limit{Name: "burst", Rate: 12 + rng.Int64N(40)}
	switch rng.IntN(8) {
	case 0:
		quota.Rate, quota.Stated = 0, "rate" // which leaves only credits
	case 1:
		quota.Overage = true
	case 2:
		quota.Rate, quota.Stated = 0, "overage" // turns that off, and inherits the rate
	}
	return pick(rng, [][]api.Limit{{quota}, {quota}, {burst}, {quota, burst}})
}

// drawPlan returns a plan, a trial, or a plan with a successor.
func (c *Caller) drawPlan(key string) api.Override {
	plans := []string{"none", "free", "free", "pro", "pro", "pro"}
	o := api.Override{Key: key, Plan: pick(c.rng, plans), TTL: c.drawTTL()}
	if o.TTL != 0 && c.rng.IntN(2) == 0 {
		o.Then = &api.Override{Plan: pick(c.rng, plans)}
	}
	return o
}

// denyOrPardonTeam changes the override of a team. The other budgets of a denied team's overdraw must still pay.
func (c *Caller) denyOrPardonTeam() string {
	if c.rng.IntN(3) == 0 {
		c.putOverride(team, api.Override{Key: c.anyTag(), Action: api.ActionDeny, TTL: c.drawTTL()})
	} else {
		c.remove(team, api.OverrideID{Key: c.anyTag(), Action: api.ActionDeny})
	}
	return team
}

func (ps Policies) customer(name string) api.Policy {
	return ps.customers[slices.IndexFunc(ps.customers, func(p api.Policy) bool { return p.Name == name })]
}

// withStatements has the policies whose credits the billing checker checks.
var withStatements = []string{prepaid, tab, shared, worker, user}

// listCredits records the grants of a policy, as seen by a node. If no caller is running, it can add the usage.
func (c *Caller) listCredits(addr, policy string, atRest bool) (err error) {
	limit := c.w.Policies.customer(policy).Limits[0]
	s := &check.Statement{
		Call: c.w.Journal.Now(), Policy: policy, AtRest: atRest, NoAllowance: limit.Rate == 0, HasParent: policy == user,
		NoOverage: policy == prepaid, NoKeep: limit.Keep == 0, Parts: check.Parts{Postings: true},
	}
	kept := func(policy string) (rows []api.Usage) {
		if atRest && !s.NoKeep && err == nil {
			rows, err = c.usageOf(addr, policy)
		}
		return slices.DeleteFunc(rows, func(row api.Usage) bool { return row.LimitName != keptName })
	}
	for s.Usage = kept(policy); err == nil; {
		s.Credits = api.CreditList{}
		err = c.node(addr, requestTimeout).Call(context.Background(), "GET", "/v1/credits?policy="+policy, nil, &s.Credits)
		if s.HasParent {
			s.ParentUsage = kept(org)
		}
		before := s.Usage
		if s.Usage = kept(policy); err == nil && slices.EqualFunc(before, s.Usage, sameUsage) { // no reservation has expired
			c.w.Journal.state(s)
			break
		}
	}
	return err
}

func sameUsage(a, b api.Usage) bool { return a.Used == b.Used && a.Owed == b.Owed }

// ListStatements records the credits and the usage of the customers, as seen by a node. No other caller may be running.
func (c *Caller) ListStatements(addr string) (err error) {
	for _, policy := range withStatements {
		err = errors.Join(err, c.listCredits(addr, policy, true))
	}
	return err
}
