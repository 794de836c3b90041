package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
)

// editor changes policies while they are in use.
type editor struct {
	caller
	known map[string]api.Policy // the latest revisions it has seen
}

func (e *editor) run(ctx context.Context) {
	for pause(ctx, time.Second+upTo(e.rng, 4*time.Second)) == nil {
		name := pick(e.rng, e.w.policies)
		switch n := e.rng.IntN(15); {
		case n > 11:
			p := pick(e.rng, offLogPolicies)
			e.put(e.change(p, p.Name))
		case n == 0:
			e.delete(name)
		case n < 3:
			e.override(name)
		default:
			e.put(e.change(e.known[name], name))
		}
	}
}

// override adds or deletes an override. The checker reads it from the catalog's log, not from the
// history.
func (e *editor) override(name string) {
	key := []string{"*", "{t*", "{t1}*", "{t2}-0", "{t3}-1"}[e.rng.IntN(5)]
	at := "/v1/policies/" + name + "/overrides"
	if e.rng.IntN(3) == 0 {
		_ = e.call("DELETE", at+"?key="+url.QueryEscape(key), nil, nil)
		return
	}
	o := api.Override{Key: key, Limits: []api.Limit{drawLimit(e.rng, "only")}}
	if name == "jobs" && e.rng.IntN(2) == 0 {
		o.Limits = []api.Limit{{Name: "only", Algorithm: "concurrency", Max: 1 + e.rng.Int64N(4)}}
	}
	if e.rng.IntN(2) == 0 {
		o.TTL = api.Duration(time.Second + upTo(e.rng, 8*time.Second))
	}
	_ = e.call("PUT", at, o, nil)
}

// change returns a random change of a policy.
func (e *editor) change(p api.Policy, name string) api.Policy {
	p.Name, p.Revision, p.ZoneRules, p.TimeZone, p.Enforcement = name, 0, nil, "", ""
	if e.rng.IntN(5) == 0 {
		p.Enforcement = "shadow"
	}
	p.MaxKeys = max(0, e.rng.Int64N(20)-15)
	p.Limits = slices.Clone(p.Limits)
	switch n := len(p.Limits); {
	case name == "jobs" && e.rng.IntN(4) > 0: // usually keep its slots
		p.Limits = []api.Limit{{Name: "only", Algorithm: "concurrency", Max: 1 + e.rng.Int64N(4)}}
		if e.rng.IntN(2) == 0 {
			p.Limits = append(p.Limits, drawLimit(e.rng, "a"))
		}
	case n == 0:
		p.Limits = []api.Limit{drawLimit(e.rng, "only")}
	case n < 3 && e.rng.IntN(4) == 0:
		p.Limits = append(p.Limits, drawLimit(e.rng, fmt.Sprintf("more-%d", e.rng.IntN(100))))
	case n > 1 && e.rng.IntN(3) == 0:
		i := e.rng.IntN(n)
		p.Limits = slices.Delete(p.Limits, i, i+1)
	default:
		i := e.rng.IntN(n)
		p.Limits[i] = drawLimit(e.rng, p.Limits[i].Name)
	}
	if name == "pooled" {
		p = pooled(e.rng, p)
	}
	zones := []string{"", "Europe/Berlin", "Asia/Kathmandu"}
	if slices.ContainsFunc(p.Limits, func(l api.Limit) bool { return l.Algorithm == "fixed_window" }) {
		p.TimeZone = pick(e.rng, zones)
	}
	return p
}

// pooled adds a pool and an anonymous part to a policy, so that callers often exceed them.
func pooled(rng *rand.Rand, p api.Policy) api.Policy {
	p.Pool = []api.Limit{drawLimit(rng, "pool")}
	p.Anonymous = &api.AnonymousPolicy{Limits: []api.Limit{drawLimit(rng, "only")}, Pool: []api.Limit{drawLimit(rng, "pool")}}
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
	}
	return l
}

// put writes a policy once.
func (e *editor) put(p api.Policy) {
	edit := check.Edit{Call: e.w.rec.now(), Name: p.Name}
	var stored api.Policy
	err := e.call("PUT", "/v1/policies/"+p.Name, p, &stored)
	if err == nil {
		edit.Policy = &stored
		e.known[p.Name] = stored
	}
	e.w.rec.edit(edit, err)
}

func (e *editor) delete(name string) {
	edit := check.Edit{Call: e.w.rec.now(), Name: name, Deletion: true}
	err := e.call("DELETE", "/v1/policies/"+name, nil, nil)
	if err == nil {
		delete(e.known, name)
	}
	e.w.rec.edit(edit, err)
}

func (e *editor) call(method, path string, in, out any) error {
	return e.anyNode(6*time.Second).Call(context.Background(), method, path, in, out)
}
