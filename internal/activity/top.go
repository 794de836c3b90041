package activity

import (
	"iter"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
)

const (
	// topBudget is about how many operations a node counts each second, which takes a few
	// milliseconds. If there are more, it counts only one in 2, 4, 8… batches.
	topBudget = 8192
	topPeriod = api.TopWindow / 2 // the counts cover the current period and the one before
)

// Top finds the keys with the most tokens taken and the most denials, in the shards that this node leads.
// It also finds this node's busiest callers.
type Top struct {
	oneIn      atomic.Uint32 // one in this many batches is counted
	seen       atomic.Uint64 // operations since adjustedAt
	adjustedAt atomic.Int64  // when oneIn was last set

	mu                sync.Mutex // guards the fields below
	current, previous periodCounts
	periodStart       time.Duration // of current
}

// periodCounts are the counts of one topPeriod.
type periodCounts struct {
	denied  *sketch[bucketID]   // ranked by denied takes
	taken   *sketch[bucketID]   // ranked by tokens taken
	callers *sketch[api.Caller] // ranked by takes plus rejected requests
}

func newPeriodCounts() periodCounts {
	return periodCounts{newSketch[bucketID](), newSketch[bucketID](), newSketch[api.Caller]()}
}

// NewTop returns empty counts. Its methods take the time since the node started.
func NewTop() *Top {
	t := &Top{current: newPeriodCounts(), previous: newPeriodCounts()}
	t.oneIn.Store(1)
	return t
}

// AddKeys counts the decisions of a batch with ops operations, unless sampling skips it. Each decision has
// either Taken or Denied set. AddKeys retains none of their strings.
func (t *Top) AddKeys(now time.Duration, ops int, decisions iter.Seq[api.TopKey]) {
	t.adjustSampling(now, uint64(ops))
	weight := t.oneIn.Load()
	if weight > 1 && rand.Uint32N(weight) != 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.period(now)
	for d := range decisions {
		id := bucketID{d.Policy, d.Key}
		// When a key enters one sketch, copy its count from the other, which may evict the key later.
		if d.Denied > 0 {
			if countBucket(c.denied, id, uint64(weight)) {
				c.denied.addDetails(id, Tally{Taken: c.taken.atLeast(id)})
			}
			c.taken.addDetails(id, Tally{Denied: uint64(weight)})
		} else {
			n := min(d.Taken, maxCount/uint64(weight)) * uint64(weight)
			if countBucket(c.taken, id, n) {
				c.taken.addDetails(id, Tally{Denied: c.denied.atLeast(id)})
			}
			c.denied.addDetails(id, Tally{Taken: n})
		}
	}
}

// AddCaller adds a request to its caller's counts.
func (t *Top) AddCaller(now time.Duration, c api.Caller, n Tally) {
	total := n.Taken + n.Rejected
	if c == (api.Caller{}) || total == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	callers := t.period(now).callers
	if !callers.increase(c, total) {
		callers.insert(c, total)
	}
	callers.addDetails(c, n)
}

// adjustSampling counts n operations. Once a second, it adapts oneIn to the load.
func (t *Top) adjustSampling(now time.Duration, n uint64) {
	seen := t.seen.Add(n)
	last := t.adjustedAt.Load()
	if passed := now - time.Duration(last); passed >= time.Second && t.adjustedAt.CompareAndSwap(last, int64(now)) {
		t.seen.Store(0)
		oneIn := uint32(1)
		for seen*uint64(time.Second)/uint64(passed)/uint64(oneIn) > topBudget {
			oneIn *= 2
		}
		t.oneIn.Store(oneIn)
	}
}

// period returns the counts of the period that contains now. It drops those that have become too old.
func (t *Top) period(now time.Duration) periodCounts {
	passed := (now - t.periodStart) / topPeriod
	for range min(passed, 2) {
		t.current, t.previous = newPeriodCounts(), t.current
	}
	t.periodStart += passed * topPeriod
	return t.current
}

// TopPart is one node's counts.
type TopPart struct {
	OneIn   uint32          `json:"one_in"`
	Floor   uint64          `json:"floor"`   // upper bound for the count of any key that is not in Keys
	Keys    []api.TopKey    `json:"keys"`    // of the shards that the node leads, unsorted
	Callers []api.TopCaller `json:"callers"` // of the requests that the node received, unsorted
}

// Read returns the counts. by is [api.TopDenied] or [api.TopTaken].
func (t *Top) Read(now time.Duration, by string) TopPart {
	t.mu.Lock()
	defer t.mu.Unlock()
	current := t.period(now)
	covered := min(topPeriod+now-t.periodStart, max(now, time.Second)) // less if the node has just started
	p := addParts(t.previous.read(by, covered), current.read(by, covered))
	for i := range p.Keys { // a key may have only takes in one period, and only denials in the other
		k := &p.Keys[i]
		id := bucketID{k.Policy, k.Key}
		k.Taken = max(k.Taken, min(t.previous.taken.atLeast(id)+current.taken.atLeast(id), maxCount))
		k.Denied = max(k.Denied, min(t.previous.denied.atLeast(id)+current.denied.atLeast(id), maxCount))
	}
	p.OneIn = t.oneIn.Load()
	return p
}

// read returns the counts of one period. covered is the length of both periods together, for the callers' rates.
func (pc periodCounts) read(by string, covered time.Duration) TopPart {
	ranked := pc.taken
	if by == api.TopDenied {
		ranked = pc.denied
	}
	p := TopPart{Floor: ranked.floor}
	for _, c := range ranked.heap {
		k := api.TopKey{Policy: c.key.policy, Key: c.key.key, ErrorBound: c.maxError}
		if by == api.TopDenied {
			k.Denied, k.Taken = c.count, c.details.Taken
		} else {
			k.Taken, k.Denied = c.count, c.details.Denied
		}
		p.Keys = append(p.Keys, k)
	}
	for _, c := range pc.callers.heap {
		p.Callers = append(p.Callers, api.TopCaller{
			Caller: c.key, Denied: c.details.Denied, Rejected: c.details.Rejected,
			TakesPerSecond: float64(c.count-c.maxError-c.details.Rejected) / covered.Seconds(),
		})
	}
	return p
}
