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
	topBudget = 8192
	topHalf   = api.TopWindow / 2 // counts are halved this often
)

// top finds the keys with the most tokens taken, and with the most denials, in the shards
// that this node leads. It also finds the callers that ask this node for the most.
type top struct {
	oneIn  atomic.Uint32 // one in this many batches is counted
	seen   atomic.Uint64 // operations since second
	second atomic.Int64  // when oneIn was last set

	mu      sync.Mutex // guards the fields below
	denied  *sketch
	taken   *sketch
	callers *sketch       // takes and rejected requests; other has the denied takes and the rejected requests
	halved  time.Duration // when counts were last halved
}

func newTop() *top {
	t := &top{denied: newSketch(), taken: newSketch(), callers: newSketch()}
	t.oneIn.Store(1)
	return t
}

// observe counts the operations of a batch by its reply. It keeps neither.
func (t *top) observe(now time.Duration, b *api.Batch, reply []byte) {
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
		if res.Duplicate || res.Status != api.StatusDenied && res.Status != api.StatusAllowed && res.Status != api.StatusHeld {
			continue
		}
		s := subject{shownAs(r.Sets[res.Set].Policy), op.Key}
		if res.Status == api.StatusDenied || res.Shadowed {
			t.denied.add(s, uint64(weight))
			t.taken.note(s, uint64(weight))
		} else {
			n := min(uint64(op.Costs.Of(r.Sets[res.Set].Main().Name, op.Cost)), maxCount/uint64(weight)) * uint64(weight)
			t.taken.add(s, n)
			t.denied.note(s, n)
		}
	}
}

// tally is what a request did.
type tally struct{ takes, denied, rejected uint64 }

// count counts a request of a caller.
func (t *top) count(now time.Duration, c api.Caller, n tally) {
	if c == (api.Caller{}) || n.takes+n.rejected == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.decay(now)
	s := subject{c.Token, c.Address}
	t.callers.add(s, n.takes+n.rejected)
	t.callers.note(s, n.denied, n.rejected)
}

// Rejected counts a request that the node rejected because its caller has too many.
func (l *Limiter) Rejected(c api.Caller) { l.top.count(time.Duration(l.now()), c, tally{rejected: 1}) }

// adjustSampling adds n operations. Each second, it sets oneIn by the load of the last second.
func (t *top) adjustSampling(now time.Duration, n uint64) {
	seen := t.seen.Add(n)
	last := t.second.Load()
	if passed := now - time.Duration(last); passed >= time.Second && t.second.CompareAndSwap(last, int64(now)) {
		t.seen.Store(0)
		oneIn := uint32(1)
		for seen*uint64(time.Second)/uint64(passed)/uint64(oneIn) > topBudget {
			oneIn *= 2
		}
		t.oneIn.Store(oneIn)
	}
}

// decay halves the counts for every topHalf that has passed.
func (t *top) decay(now time.Duration) {
	for ; now-t.halved >= topHalf; t.halved += topHalf {
		if t.denied.empty() && t.taken.empty() && t.callers.empty() {
			t.halved = now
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
	Floor   uint64          `json:"floor"`   // the most that a key outside Keys can have
	Keys    []api.TopKey    `json:"keys"`    // of the shards that the node leads, unsorted
	Callers []api.TopCaller `json:"callers"` // of the requests that the node got, unsorted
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

func (t *top) part(now time.Duration, by string) TopPart {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.decay(now)
	h, others := t.taken, t.denied
	if by == api.TopDenied {
		h, others = t.denied, t.taken
	}
	p := TopPart{OneIn: t.oneIn.Load(), Floor: h.floor, Keys: make([]api.TopKey, 0, len(h.heap))}
	for _, c := range h.heap {
		// The other ranking may know the key for longer than this one does.
		other := c.other[0]
		if o := others.keys[c.subject]; o != nil {
			other = max(other, o.count-o.maxError)
		}
		k := api.TopKey{Policy: c.policy, Key: c.key, Taken: c.count, Denied: other, ErrorBound: c.maxError}
		if by == api.TopDenied {
			k.Taken, k.Denied = other, c.count
		}
		p.Keys = append(p.Keys, k)
	}
	// At a steady rate, the counts are halved to what came in during topHalf.
	seconds := (topHalf + now - t.halved).Seconds()
	for _, c := range t.callers.heap {
		p.Callers = append(p.Callers, api.TopCaller{
			Caller:         api.Caller{Token: c.policy, Address: c.key},
			TakesPerSecond: float64(c.count-c.maxError-c.other[1]) / seconds, Denied: c.other[0], Rejected: c.other[1],
		})
	}
	return p
}
