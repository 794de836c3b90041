// Package capacity warns about resources that a cluster is about to exhaust, and recommends what to do.
//
// A warning depends only on current sizes and limits, so it clears as soon as its cause does. Its text must not contain
// a number that changes with every take, because the cluster status merges warnings from several nodes only if they are
// identical.
package capacity

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/store"
)

// A fill is what is used of a resource, divided by what may be used.
const (
	warnAt = 0.8
	fullAt = 0.99 // the last bytes fit no record, and the sweep keeps freeing a few
)

// maxWarnings is how many warnings each resource can have. It bounds the size of a status.
const maxWarnings = 10

// Facts is what a node knows.
type Facts struct {
	View       *catalogfsm.View
	Shards     []Shard          // its replicas that own slots
	NodeMemory map[string]int64 // in bytes, by member id; 0 if unknown
}

// Shard is the state of one replica.
type Shard struct {
	ID uint32
	fsm.Stats
	Policies map[string]fsm.PolicySize
}

// Report is the result of [Assess].
type Report struct {
	Fills         map[string]float64 // the highest of each resource
	Warnings      []Warning
	ShortOfMemory bool             // a warning is about bucket-memory
	NodeMemory    map[string]int64 // as in the [Facts]
}

// Warning describes a shortage.
type Warning struct {
	Fact, Advice      string
	resource, subject string // of several warnings that agree in these, only the fullest stays
	fill              float64
}

func (w Warning) String() string { return w.Fact + "; " + w.Advice }

// Assess compares all sizes with their limits.
func Assess(f *Facts) *Report {
	r := &Report{Fills: map[string]float64{}, NodeMemory: f.NodeMemory}
	for _, c := range f.View.Counts() {
		r.checkCatalog(f.View, c)
	}
	advice := sync.OnceValue(f.adviseOnMemory)
	for i := range f.Shards {
		r.checkMemory(f, &f.Shards[i], advice)
		r.checkKeys(f.View, &f.Shards[i])
		r.checkCallers(&f.Shards[i])
	}
	listed := map[string]int{}
	r.Warnings = slices.DeleteFunc(keepFullest(r.Warnings), func(w Warning) bool {
		listed[w.resource]++
		return listed[w.resource] > maxWarnings
	})
	return r
}

// keepFullest returns one warning for each resource and subject, sorted by those.
func keepFullest(warnings []Warning) []Warning {
	slices.SortStableFunc(warnings, func(a, b Warning) int {
		return cmp.Or(cmp.Compare(a.resource, b.resource), cmp.Compare(a.subject, b.subject),
			cmp.Compare(b.fill, a.fill))
	})
	isSame := func(a, b Warning) bool { return a.resource == b.resource && a.subject == b.subject }
	return slices.CompactFunc(warnings, isSame)
}

func ratio(used, limit int) float64 { return float64(used) / float64(max(1, limit)) }

// note records a fill, and reports whether it needs a warning.
func (r *Report) note(resource string, fill float64) bool {
	r.Fills[resource] = max(r.Fills[resource], fill)
	return fill >= warnAt
}

func (r *Report) warn(w Warning) { r.Warnings = append(r.Warnings, w) }

func (r *Report) checkCatalog(view *catalogfsm.View, c catalogfsm.Count) {
	fill := ratio(c.Used, c.Max)
	if !r.note(c.Kind, fill) {
		return
	}
	fact := fmt.Sprintf("the cluster has at least 80%% of the %d %s that it accepts", c.Max, c.Kind)
	if c.Kind == "overrides" {
		fact += ", and " + view.MostOverrides() + " has the most"
	}
	r.warn(Warning{fact, "remove those that you no longer need", c.Kind, "", fill})
}

func (r *Report) checkKeys(view *catalogfsm.View, s *Shard) {
	const resource = "max_keys"
	for name, size := range s.Policies {
		set, exists := view.LimitSet(name)
		if !exists || set.MaxKeys == 0 {
			continue
		}
		fill := ratio(size.Keys, store.ShareOfMaxKeys(set.MaxKeys, s.Slots))
		if set.PoolLimits > 0 {
			fill = ratio(size.PooledKeys, int(set.MaxKeys))
		}
		if !r.note(resource, fill) {
			continue
		}
		fact := name + " has used over 80% of its max_keys in a shard"
		if fill >= fullAt {
			fact = name + " has reached its max_keys, so new keys share overflow buckets"
		}
		r.warn(Warning{fact, "if the keys in 'rlstore top' are real, raise it in the policy", resource, name, fill})
	}
}

// checkCallers assumes the worst case: a single caller, which may use half of the memory.
func (r *Report) checkCallers(s *Shard) {
	const resource = "request_ids"
	fill := ratio(s.CallerMemory, s.MaxCallerMemory/2)
	if !r.note(resource, fill) {
		return
	}
	used, rejects := "over 40%", "at 50% it rejects"
	if fill >= fullAt {
		used, rejects = "half", "rejects"
	}
	fact := fmt.Sprintf("shard %d has used %s of its memory for sessions, reservations and request ids, "+
		"and %s new ones from any caller that has too many", s.ID, used, rejects)
	r.warn(Warning{fact, `see "Greedy callers" in docs/limits.md`, resource, fmt.Sprint(s.ID), fill})
}
