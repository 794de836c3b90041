package activity

import (
	"iter"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
)

const (
	stepsPerMinute = int64(time.Minute / api.TrafficStep)
	stepsPerHour   = 60 * stepsPerMinute
	ringSize       = stepsPerHour + stepsPerMinute + 1 // back to the minute an hour ago, plus the unfinished step
)

// Traffic counts takes by policy. The zero value is ready for concurrent use.
type Traffic struct {
	mu       sync.Mutex
	policies map[string]*ring
}

// ring stores the counts for step n at index n%ringSize.
type ring [ringSize]struct{ step, takes, denied, shadowed uint32 }

// stepOf numbers the step that contains t. The result is at least ringSize, so looking back never makes it
// negative.
func stepOf(t time.Time) int64 { return max(ringSize, t.UnixNano()/int64(api.TrafficStep)) }

// sum returns the counts of n steps, up to last.
func (r *ring) sum(last, n int64) (c api.Counts) {
	for step := last - n + 1; step <= last; step++ {
		if p := r[step%ringSize]; p.step == uint32(step) {
			c.Add(api.Counts{Takes: uint64(p.takes), Denied: uint64(p.denied), Shadowed: uint64(p.shadowed)})
		}
	}
	return c
}

// addTo adds the counts of step first+i to points[i], and returns how many takes it has added. It runs for every policy
// on each refresh of the dashboard.
func (r *ring) addTo(points []api.Counts, first int64) (takes uint64) {
	for _, p := range r[:] {
		if i := p.step - uint32(first); i < uint32(len(points)) { // earlier steps wrap around
			points[i].Add(api.Counts{Takes: uint64(p.takes), Denied: uint64(p.denied), Shadowed: uint64(p.shadowed)})
			takes += uint64(p.takes)
		}
	}
	return takes
}

// add counts takes of a policy, or of its anonymous part.
func (t *Traffic) add(now time.Time, policy string, c api.Counts) {
	policy, _ = api.CutAnonymous(policy)
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.policies[policy]
	if r == nil {
		if t.policies == nil {
			t.policies = map[string]*ring{}
		}
		r = new(ring)
		t.policies[strings.Clone(policy)] = r
	}
	step := stepOf(now)
	p := &r[step%ringSize]
	if p.step != uint32(step) { // left over from an earlier lap
		p.step, p.takes, p.denied, p.shadowed = uint32(step), 0, 0, 0
	}
	p.takes += uint32(c.Takes)
	p.denied += uint32(c.Denied)
	p.shadowed += uint32(c.Shadowed)
}

// forget removes a deleted policy.
func (t *Traffic) forget(policy string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.policies, policy)
}

// Read returns the traffic of the policies that match.
func (t *Traffic) Read(now time.Time, match func(policy string) bool) api.Traffic {
	t.mu.Lock()
	policies := maps.Clone(t.policies)
	t.mu.Unlock()
	out := emptyTraffic()
	out.End = now.UTC().Truncate(api.TrafficStep)
	step := stepOf(now)
	for name, r := range policies {
		if !match(name) {
			continue
		}
		t.mu.Lock() // briefly, because takes need it
		now, hourAgo := r.sum(step-1, stepsPerMinute), r.sum(step-1-stepsPerHour, stepsPerMinute)
		out.Totals[name] = r.addTo(out.Points, step-stepsPerHour)
		t.mu.Unlock()
		out.Policies[name] = api.PolicyTraffic{Now: now, HourAgo: hourAgo}
	}
	return out
}

// mergeTraffic adds up the results of [Traffic.Read].
func mergeTraffic(parts iter.Seq[api.Traffic]) api.Traffic {
	out := emptyTraffic()
	for part := range parts {
		out.End = part.End
		for i := range min(len(part.Points), len(out.Points)) {
			out.Points[i].Add(part.Points[i])
		}
		for name, p := range part.Policies {
			p.Now.Add(out.Policies[name].Now)
			p.HourAgo.Add(out.Policies[name].HourAgo)
			out.Policies[name] = p
			out.Totals[name] += part.Totals[name]
		}
	}
	return out
}

// dropIdleStart lets the points begin with the first take or failure.
func dropIdleStart(t *api.Traffic) {
	for len(t.Points) > 0 && t.Points[0].Takes == 0 {
		if t.Failed != nil {
			if t.Failed[0] > 0 {
				return
			}
			t.Latency = t.Latency[1:]
			t.Failed = t.Failed[1:]
		}
		t.Points = t.Points[1:]
	}
}

func emptyTraffic() api.Traffic {
	return api.Traffic{
		Points: make([]api.Counts, stepsPerHour), Policies: map[string]api.PolicyTraffic{}, Totals: map[string]uint64{},
	}
}
