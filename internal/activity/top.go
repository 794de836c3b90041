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
	topBudget   = 8192
	topHalfLife = api.TopWindow / 2 // counts are halved this often
)

// Top finds the keys with the most tokens taken and the most denials, in the shards that this node leads.
// It also finds this node's busiest callers.
type Top struct {
	oneIn      atomic.Uint32 // one in this many batches is counted
	seen       atomic.Uint64 // operations since adjustedAt
	adjustedAt atomic.Int64  // when oneIn was last set

	mu       sync.Mutex          // guards the fields below
	denied   *sketch[bucketID]   // ranked by denied takes
	taken    *sketch[bucketID]   // ranked by tokens taken
	callers  *sketch[api.Caller] // ranked by takes plus rejected requests
	halvedAt time.Duration
}

// NewTop returns empty counts. Its methods take the time of a monotonic clock.
func NewTop() *Top {
	t := &Top{denied: newSketch[bucketID](), taken: newSketch[bucketID](), callers: newSketch[api.Caller]()}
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
	t.decay(now)
	for d := range decisions {
		id := bucketID{d.Policy, d.Key}
		// A key that is new to one sketch brings along its count from the other, which may evict it later.
		if d.Denied > 0 {
			if countBucket(t.denied, id, uint64(weight)) {
				t.denied.addDetails(id, Tally{Taken: t.taken.atLeast(id)})
			}
			t.taken.addDetails(id, Tally{Denied: uint64(weight)})
		} else {
			n := min(d.Taken, maxCount/uint64(weight)) * uint64(weight)
			if countBucket(t.taken, id, n) {
				t.taken.addDetails(id, Tally{Denied: t.denied.atLeast(id)})
			}
			t.denied.addDetails(id, Tally{Taken: n})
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
	t.decay(now)
	if !t.callers.increase(c, total) {
		t.callers.insert(c, total)
	}
	t.callers.addDetails(c, n)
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

// decay halves the counts for every topHalfLife that has passed.
func (t *Top) decay(now time.Duration) {
	for ; now-t.halvedAt >= topHalfLife; t.halvedAt += topHalfLife {
		if t.denied.empty() && t.taken.empty() && t.callers.empty() {
			t.halvedAt = now
			return
		}
		t.denied.decay()
		t.taken.decay()
		t.callers.decay()
	}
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
	t.decay(now)
	ranked := t.taken
	if by == api.TopDenied {
		ranked = t.denied
	}
	p := TopPart{OneIn: t.oneIn.Load(), Floor: ranked.floor, Keys: make([]api.TopKey, 0, len(ranked.heap))}
	for _, c := range ranked.heap {
		k := api.TopKey{Policy: c.key.policy, Key: c.key.key, ErrorBound: c.maxError}
		if by == api.TopDenied {
			k.Denied, k.Taken = c.count, c.details.Taken
		} else {
			k.Taken, k.Denied = c.count, c.details.Denied
		}
		p.Keys = append(p.Keys, k)
	}
	// At a steady rate, a count that was just halved equals the takes of one half-life.
	seconds := (topHalfLife + now - t.halvedAt).Seconds()
	for _, c := range t.callers.heap {
		p.Callers = append(p.Callers, api.TopCaller{
			Caller: c.key, Denied: c.details.Denied, Rejected: c.details.Rejected,
			TakesPerSecond: float64(c.count-c.maxError-c.details.Rejected) / seconds,
		})
	}
	return p
}
