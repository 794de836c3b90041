package limiter

import (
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

// topTracker finds the keys with the most tokens taken and the most denials, in the shards that this node leads.
// It also finds this node's busiest callers.
type topTracker struct {
	oneIn      atomic.Uint32 // one in this many batches is counted
	seen       atomic.Uint64 // operations since adjustedAt
	adjustedAt atomic.Int64  // when oneIn was last set

	mu       sync.Mutex          // guards the fields below
	denied   *sketch[bucketID]   // ranked by denied takes
	taken    *sketch[bucketID]   // ranked by tokens taken
	callers  *sketch[api.Caller] // ranked by takes plus rejected requests
	halvedAt time.Duration
}

func newTopTracker() *topTracker {
	t := &topTracker{denied: newSketch[bucketID](), taken: newSketch[bucketID](), callers: newSketch[api.Caller]()}
	t.oneIn.Store(1)
	return t
}

// observe counts the decisions in a batch's reply, unless sampling skips the batch. It retains neither b nor
// reply.
func (t *topTracker) observe(now time.Duration, b *api.Batch, reply []byte) {
	t.adjustSampling(now, uint64(b.N))
	weight := t.oneIn.Load()
	if weight > 1 && rand.Uint32N(weight) != 0 {
		return
	}
	r := decodeUnlessReplayed(reply)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.decay(now)
	for op, res := range results(b, r) {
		isDecision := res.Status == api.StatusDenied || res.Status == api.StatusAllowed || res.Status == api.StatusHeld
		if res.Duplicate || !isDecision {
			continue
		}
		id := bucketID{displayName(r.Sets[res.Set].Policy), op.Key}
		if res.Status == api.StatusDenied || res.Shadowed {
			countBucket(t.denied, id, uint64(weight))
			t.taken.addDetails(id, tally{denied: uint64(weight)})
		} else {
			cost := uint64(op.Costs.Of(r.Sets[res.Set].Main().Name, op.Cost))
			n := min(cost, maxCount/uint64(weight)) * uint64(weight)
			countBucket(t.taken, id, n)
			t.denied.addDetails(id, tally{taken: n})
		}
	}
}

// count adds a request to its caller's counts.
func (t *topTracker) count(now time.Duration, c api.Caller, n tally) {
	total := n.taken + n.rejected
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

// CountRejected counts a request that the node rejected because its caller is over quota.
func (l *Limiter) CountRejected(c api.Caller) {
	l.top.count(time.Duration(l.now()), c, tally{rejected: 1})
}

// adjustSampling counts n operations. Once a second, it adapts oneIn to the load.
func (t *topTracker) adjustSampling(now time.Duration, n uint64) {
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
func (t *topTracker) decay(now time.Duration) {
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

// Top returns this node's counts. by is [api.TopDenied] or [api.TopTaken].
func (l *Limiter) Top(by string) TopPart {
	p := l.top.part(time.Duration(l.now()), by)
	for i, k := range p.Keys {
		if set, ok := l.catalog.Policy(k.Policy); ok {
			p.Keys[i].Unit = limitsOf(set, k.Key).Main().Unit
		}
	}
	return p
}

func (t *topTracker) part(now time.Duration, by string) TopPart {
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
		// The other sketch may have tracked the key for longer.
		if by == api.TopDenied {
			k.Denied, k.Taken = c.count, max(c.details.taken, t.taken.atLeast(c.key))
		} else {
			k.Taken, k.Denied = c.count, max(c.details.denied, t.denied.atLeast(c.key))
		}
		p.Keys = append(p.Keys, k)
	}
	// At a steady rate, a count that was just halved equals the takes of one half-life.
	seconds := (topHalfLife + now - t.halvedAt).Seconds()
	for _, c := range t.callers.heap {
		p.Callers = append(p.Callers, api.TopCaller{
			Caller: c.key, Denied: c.details.denied, Rejected: c.details.rejected,
			TakesPerSecond: float64(c.count-c.maxError-c.details.rejected) / seconds,
		})
	}
	return p
}
