//go:build check

package main

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const roundTrip = 80 * time.Millisecond

// regions is three regions of two edges each, whose callers share one key. It fails the test if they exceed the limit.
type regions struct {
	*world
	edges    []*edge
	demand   [6]float64 // takes per second at each edge
	maxCost  int64
	admitted int64 // tokens
}

func newRegions(t *testing.T, p *api.Policy, demand [6]float64) *regions {
	t.Parallel()
	r := &regions{world: newWorld(testutil.Seed(t), p), demand: demand, maxCost: 1}
	m := meter{limit: p.Limits[0]}
	r.onAdmit = func(cost int64) {
		r.admitted += cost
		if !m.admit(epoch.Add(r.now), cost) {
			t.Fatalf("over the limit at %v", r.now)
		}
	}
	for i := range demand {
		e := r.newEdge(roundTrip)
		r.edges = append(r.edges, e)
		if demand[i] > 0 {
			r.atRandom(func() float64 { return r.demand[i] }, func() { e.take("k", 1+r.rng.Int64N(r.maxCost)) })
		}
	}
	return r
}

// meter checks admitted takes against a limit, without the cluster's code.
type meter struct {
	limit api.Limit
	last  time.Time
	used  int64 // for a token bucket, in billionths of a token
}

func (m *meter) admit(now time.Time, cost int64) (ok bool) {
	l, last := m.limit, m.last
	m.last = now
	if l.Algorithm == "token_bucket" {
		m.used = max(0, m.used-l.Rate*int64(min(now.Sub(last), time.Hour))) + cost*1e9
		return m.used <= l.Burst*1e9
	}
	per := time.Duration(l.Per)
	if now.Month() != last.Month() || l.Per != api.Month && !now.Truncate(per).Equal(last.Truncate(per)) {
		m.used = 0
	}
	m.used += cost
	return m.used <= l.Rate
}

// split divides a demand 80:15:5 between the regions.
func split(total float64) [6]float64 {
	return [6]float64{total * .4, total * .4, total * .075, total * .075, total * .025, total * .025}
}

// measure lets time pass. It returns the tokens admitted, and the lowest share of local answers among the edges with
// 200 takes a second or more.
func (r *regions) measure(d time.Duration) (admitted, local float64) {
	r.admitted, local = 0, 1
	collect(r.edges)
	r.run(d)
	for i, e := range r.edges {
		if r.demand[i] >= 200 {
			local = min(local, e.share(e.local))
		}
	}
	return float64(r.admitted), local
}

func atLeast(t *testing.T, what string, got, want float64) {
	t.Helper()
	t.Logf("%s: %.4f", what, got)
	if got < want {
		t.Errorf("%s is %.4f, want at least %v", what, got, want)
	}
}

func fixedWindow(perSecond, seconds int64) api.Limit {
	return api.Limit{Algorithm: "fixed_window", Rate: perSecond * seconds, Per: api.Duration(seconds * 1e9)}
}

func perSecond(l api.Limit) float64 { return float64(l.Rate) / time.Duration(l.Per).Seconds() }

func nameOf(l api.Limit) string {
	return fmt.Sprint(l.Algorithm, ",", l.Rate, ",", l.Per, ",", l.Burst)
}

func TestTwiceTheLimitIsAnsweredLocallyWithLittleWaste(t *testing.T) {
	for _, l := range []api.Limit{
		tokenBucket(1000, 1000), tokenBucket(300, 300), tokenBucket(1000, 300),
		fixedWindow(1000, 1), fixedWindow(300, 1), fixedWindow(300, 5),
	} {
		t.Run(nameOf(l), func(t *testing.T) {
			r := newRegions(t, leasedPolicy(l), split(2*perSecond(l)))
			for range 2 {
				r.run(5 * time.Second)
				admitted, local := r.measure(10 * time.Second)
				atLeast(t, "the admitted share of the limit", admitted/10/perSecond(l), 0.95)
				atLeast(t, "the local share", local, 0.99)
				d := &r.demand // the quietest region becomes the busiest
				d[0], d[1], d[4], d[5] = d[4], d[5], d[0], d[1]
			}
		})
	}
}

func TestAMonthlyQuotaIsUsedUpInEachMonth(t *testing.T) {
	const quota = 10_000 // half of the demand in the 40 seconds until the month ends
	l := api.Limit{Algorithm: "fixed_window", Rate: quota, Per: api.Month}
	r := newRegions(t, leasedPolicy(l), split(500))
	for range 2 {
		first, _ := r.measure(time.Second) // the first takes of a key wait
		rest, local := r.measure(39 * time.Second)
		atLeast(t, "the admitted share of the quota", (first+rest)/quota, 0.99)
		atLeast(t, "the local share", local, 0.99)
	}
}

func TestTwoHundredTakesASecondAreAnsweredLocally(t *testing.T) {
	alone, everywhere := [6]float64{200}, [6]float64{200, 200, 200, 200, 200, 200}
	for _, c := range []struct {
		limit     api.Limit
		demand    [6]float64
		maxDenied float64
	}{
		{tokenBucket(1000, 1000), alone, 0},
		{tokenBucket(1000, 200), alone, 0},
		{tokenBucket(300, 300), alone, 0.001},
		{tokenBucket(200, 200), alone, 0.1},
		{tokenBucket(10, 10), alone, 0.96},
		{fixedWindow(1000, 1), alone, 0},
		{fixedWindow(100, 1), alone, 0.55},
		{tokenBucket(2000, 2000), everywhere, 0.001},
		{tokenBucket(1200, 1200), everywhere, 0.05},
		{tokenBucket(1000, 1000), everywhere, 0.2},
		{fixedWindow(1000, 2), everywhere, 0.25},
	} {
		t.Run(fmt.Sprint(nameOf(c.limit), c.demand), func(t *testing.T) {
			r := newRegions(t, leasedPolicy(c.limit), c.demand)
			r.run(2 * time.Second)
			_, local := r.measure(20 * time.Second)
			atLeast(t, "the local share", local, 0.99)
			all := collect(r.edges)
			testutil.Between(t, "the denied share", all.share(all.denied), 0, c.maxDenied)
		})
	}
}

func TestASuddenCrowdGetsTheWholeBurst(t *testing.T) {
	r := newRegions(t, leasedPolicy(tokenBucket(100, 100)), [6]float64{})
	for _, takes := range []int{10, 500} { // the first make the key hot
		for range takes {
			r.edges[0].take("k", 1)
		}
		r.run(5 * roundTrip)
	}
	atLeast(t, "the tokens admitted", float64(r.admitted), 110)
}

// Leases can't carry the rate of such a policy, so they must not stand in the way of the cluster.
func TestSmallBurstsAndShortLeasesWasteLittle(t *testing.T) {
	short := leasedPolicy(tokenBucket(300, 300))
	short.LeaseTTL = api.Duration(100 * time.Millisecond)
	for name, c := range map[string]struct {
		policy *api.Policy
		want   float64
	}{
		"burst 50": {leasedPolicy(tokenBucket(300, 50)), 0.95},
		"burst 10": {leasedPolicy(tokenBucket(300, 10)), 0.95},
		"burst 1":  {leasedPolicy(tokenBucket(200, 1)), 0.6}, // strict admits two thirds
		"100 ms":   {short, 0.95},
	} {
		t.Run(name, func(t *testing.T) {
			rate := perSecond(c.policy.Limits[0])
			r := newRegions(t, c.policy, split(2*rate))
			r.run(5 * time.Second)
			admitted, _ := r.measure(10 * time.Second)
			atLeast(t, "the admitted share of the limit", admitted/10/rate, c.want)
		})
	}
}

func TestTheLimitHoldsHoweverLongAnswersTake(t *testing.T) {
	for _, l := range []api.Limit{tokenBucket(300, 300), tokenBucket(300, 60), fixedWindow(300, 1)} {
		t.Run(nameOf(l), func(t *testing.T) {
			p := leasedPolicy(l)
			p.LeaseTTL = api.Duration(time.Second)
			r := newRegions(t, p, split(200))
			r.maxCost = 3
			r.atRandom(func() float64 { return 5 }, func() {
				i := r.rng.IntN(len(r.edges))
				r.demand[i] = float64(int(2) << r.rng.IntN(8))
				r.edges[i].cutOff = r.rng.IntN(8) == 0
				r.edges[i].roundTrip = 10 * time.Millisecond << r.rng.IntN(9) // up to 2.5 lease lifetimes
			})
			admitted, _ := r.measure(30 * time.Second)
			atLeast(t, "the admitted share of the limit", admitted/30/perSecond(l), 0.2)
		})
	}
}

// A take has to wait for home before on_unavailable applies.
func TestAnEdgeThatIsCutOffStopsAnsweringAndRecovers(t *testing.T) {
	r := newRegions(t, leasedPolicy(tokenBucket(100, 100)), [6]float64{200})
	r.run(2 * time.Second)
	r.edges[0].cutOff = true
	r.run(time.Second)
	_, local := r.measure(6 * time.Second)
	testutil.Equal(t, "the local share while it is cut off", local, 0)
	r.edges[0].cutOff = false
	r.run(requestTimeout + time.Second)
	admitted, local := r.measure(5 * time.Second)
	atLeast(t, "the admitted share of the limit", admitted/5/100, 0.95)
	atLeast(t, "the local share", local, 0.99)
}
