package workload

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
)

// Policies holds the first revisions of the policies that callers use.
type Policies struct {
	general []api.Policy // for all kinds of operations
	permits api.Policy
	plain   []api.Policy // never edited; see [Caller.plainOp]
	offLog  []api.Policy // their takes can be decided from leases or soft buckets, or by outage fallbacks
	billed  []api.Policy // they keep their usage

	customers []api.Policy

	editedOffLog []api.Policy // the others keep their revision, so that their bounds are checked over the whole run
}

const (
	anonymous  = "pooled:anonymous" // stands for anonymous takes of the policy pooled
	softBudget = "soft-budget"
	year       = 8760 * time.Hour // the period of buckets that don't refill during a run

	budget       = "budget"
	budgetTokens = 2000
)

// NewPolicies returns random policies.
func NewPolicies(rng *rand.Rand) Policies {
	window := api.Policy{Name: "window", MaxKeys: 10, RememberDenials: millis(rng, 100, 1000), Limits: []api.Limit{
		{Name: "a", Algorithm: "fixed_window", Rate: 30, Per: api.Duration(2 * time.Second)},
		{Name: "b", Algorithm: "sliding_window", Rate: 20, Per: api.Duration(time.Second)},
	}}
	ps := Policies{
		general: []api.Policy{
			{Name: "tight", RememberDenials: millis(rng, 10, 1000), Limits: oneBucket(7, 100*time.Millisecond, 5)},
			{Name: "wide", Limits: oneBucket(200, time.Second, 50)},
			{Name: "ns/double", Limits: []api.Limit{drawLimit(rng, "a"), drawLimit(rng, "b")}},
			window,
			pooled(rng, api.Policy{Name: "pooled", Limits: oneBucket(50, time.Second, 10)}),
		},
		permits: api.Policy{Name: "jobs", Limits: []api.Limit{
			{Name: "only", Algorithm: "concurrency", Max: 2}, bucket("a", 50, time.Second, 20),
		}},
		plain: []api.Policy{
			{Name: "fast", Limits: oneBucket(1+rng.Int64N(9), 100*time.Millisecond, 8)},
			{Name: "slow", RememberDenials: millis(rng, 100, 3000), Limits: oneBucket(1+rng.Int64N(9), time.Second, 30)},
			{Name: budget, Limits: oneBucket(1, year, budgetTokens)},
			{Name: "two", Limits: []api.Limit{
				bucket("second", 1+rng.Int64N(9), time.Second, 8), bucket("minute", 100, time.Minute, 30),
			}},
		},
		offLog: drawOffLog(rng),
		billed: drawBilled(rng),
	}
	for i, p := range ps.offLog {
		if i == 0 || p.Name != softBudget && rng.IntN(2) == 0 {
			ps.editedOffLog = append(ps.editedOffLog, p)
		}
	}
	ps.customers = drawCustomers(rng)
	return ps
}

func drawOffLog(rng *rand.Rand) []api.Policy {
	return []api.Policy{
		{Name: "leased", Mode: "leased", LeaseTTL: millis(rng, 500, 2000), Limits: oneBucket(20, time.Second, 20)},
		{Name: "leased-budget", Mode: "leased", LeaseTTL: millis(rng, 500, 4500), OnUnavailable: "open", Limits: []api.Limit{
			bucket("only", 1, year, 300),
			{Name: "window", Algorithm: "sliding_window", Rate: 40, Per: api.Duration(time.Second)},
		}},
		{Name: "leased-window", Mode: "leased", LeaseTTL: millis(rng, 500, 4500), OnUnavailable: "local",
			Limits: []api.Limit{
				bucket("only", 15, time.Second, 30),
				{Name: "window", Algorithm: "fixed_window", Rate: 40, Per: api.Duration(2 * time.Second)},
			}},
		{Name: "soft", Mode: "soft", SyncInterval: millis(rng, 50, 500), Limits: oneBucket(5, time.Second, 10)},
		{Name: softBudget, Mode: "soft", SyncInterval: api.Duration(50 * time.Millisecond),
			Limits: oneBucket(1, year, 5)},
		{Name: "open", OnUnavailable: "open", Limits: oneBucket(20, time.Second, 20)},
		{Name: "local", OnUnavailable: "local", OnUnavailableFor: millis(rng, 1000, 11_000),
			Limits: oneBucket(10, time.Second, 10)},
	}
}

// editedPolicy is the latest version of a policy, and how the editor may change it.
type editedPolicy struct {
	api.Policy
	changes   []change
	deletable bool
}

func (ps Policies) edited() (list []editedPolicy) {
	for _, p := range append(slices.Clone(ps.general), ps.permits) {
		list = append(list, editedPolicy{p, storeChanges, true})
	}
	for _, p := range ps.editedOffLog {
		list = append(list, editedPolicy{p, modeChanges, false})
	}
	for _, p := range ps.billed {
		list = append(list, editedPolicy{p, billingChanges, mayDelete(p.Name)})
	}
	return list
}

func (ps Policies) all() []api.Policy { return append(ps.withTaggedKeys(), ps.customers...) }

// withTaggedKeys returns the policies whose keys come from [taggedKey].
func (ps Policies) withTaggedKeys() []api.Policy {
	return append(slices.Concat(ps.general, ps.plain, ps.offLog, ps.billed), ps.permits)
}

func bucket(name string, rate int64, per time.Duration, burst int64) api.Limit {
	return api.Limit{Name: name, Rate: rate, Per: api.Duration(per), Burst: burst}
}

func oneBucket(rate int64, per time.Duration, burst int64) []api.Limit {
	return []api.Limit{bucket("only", rate, per, burst)}
}

// pooled adds a pool and an anonymous part to a policy, so that callers often exceed them.
func pooled(rng *rand.Rand, p api.Policy) api.Policy {
	p.Pool = []api.Limit{drawLimit(rng, "pool")}
	p.Anonymous = &api.AnonymousPolicy{
		Limits: []api.Limit{drawLimit(rng, "only")}, Pool: []api.Limit{drawLimit(rng, "pool")},
	}
	return p
}

// drawLimit returns a random limit that callers often exceed.
func drawLimit(rng *rand.Rand, name string) api.Limit {
	pers := []time.Duration{
		time.Millisecond, 100 * time.Millisecond, time.Second, 8 * time.Second, time.Minute, 52 * 7 * 24 * time.Hour,
	}
	l := api.Limit{
		Name: name, Rate: 1 + rng.Int64N(40), Per: api.Duration(pers[rng.IntN(len(pers))]), Burst: 1 + rng.Int64N(60),
	}
	switch rng.IntN(4) {
	case 0:
		l.Algorithm, l.Burst = "sliding_window", 0
	case 1:
		l.Algorithm, l.Burst = "fixed_window", 0
		if rng.IntN(8) == 0 {
			l.Per = api.Month
		}
	case 2:
		if l.Burst%3 > 0 {
			l.Algorithm, l.Burst = "first_use_window", 0
		}
	}
	return l
}
