package membucket

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sort"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

const second = 1_000_000_000 // nanoseconds

// world runs events in virtual time.
type world struct {
	rng    *rand.Rand
	now    int64
	events []event // by time, then in the order they were added
	store  *modelStore
	meter  meter
}

type event struct {
	at int64
	do func()
}

func newWorld(t *testing.T, seed uint64, set wire.LimitSet) *world {
	return &world{rng: rand.New(rand.NewPCG(seed, 1)), store: newModelStore(t, set), meter: meter{limit: set.Limits[0]}}
}

// simulate runs f with several seeds for each algorithm.
func simulate(t *testing.T, seeds uint64, f func(t *testing.T, seed uint64, algorithm wire.Algorithm)) {
	first := testutil.Seed(t)
	for name, algorithm := range map[string]wire.Algorithm{
		"token_bucket": wire.TokenBucket, "fixed_window": wire.FixedWindow, "sliding_window": wire.SlidingWindow,
	} {
		for seed := first; seed < first+seeds; seed++ {
			t.Run(fmt.Sprint(name, "/seed=", seed), func(t *testing.T) { f(t, seed, algorithm) })
		}
	}
}

// asWindow returns set with a window limit that admits the burst of its token bucket. Windows start at multiples
// of per, which must divide a day.
func asWindow(set wire.LimitSet, algorithm wire.Algorithm, per int64) wire.LimitSet {
	l := &set.Limits[0]
	l.Algorithm, l.Rate, l.PerNS = algorithm, l.Burst, per
	return set
}

func (w *world) after(d int64, f func()) {
	at := w.now + max(0, d)
	i := sort.Search(len(w.events), func(i int) bool { return w.events[i].at > at })
	w.events = slices.Insert(w.events, i, event{at, f})
}

// run runs events until there are none left, or until end.
func (w *world) run(end int64) {
	for len(w.events) > 0 && w.events[0].at <= end {
		e := w.events[0]
		w.events = w.events[1:]
		w.now = e.at
		e.do()
	}
	w.now = end
}

// peer is a process that takes tokens.
type peer struct {
	w           *world
	table       *Table
	isClient    bool  // unlike a node, it learns the policy from the cluster's answers
	clockRate   int64 // microseconds on its clock per real second
	offset      int64
	delay       int64 // one way, at most
	lossy       bool  // some messages are lost
	partitioned bool  // all messages are lost
	dead        bool
	syncsLate   bool // its first sync comes as late as possible
	wakes       int
	meter       meter         // what it has spent from memory
	waiting     []waitingTake // oldest first
}

// waitingTake is a take whose verdict was Pending.
type waitingTake struct {
	d    Decision
	cost int64
}

func (w *world) newPeer() *peer {
	p := &peer{w: w, clockRate: 1_000_000, delay: 3_000_000, meter: meter{limit: w.meter.limit}}
	random := func() uint64 {
		if p.syncsLate {
			return math.MaxUint64 - math.MaxUint64%uint64(w.store.set.SyncIntervalMS*1_000_000) - 1
		}
		return w.rng.Uint64()
	}
	p.table = NewTable(Config{Clock: p, Random: random, Send: p.send})
	return p
}

// Now implements [Clock].
func (p *peer) Now() time.Duration {
	return time.Duration(p.offset + p.w.now/1_000_000*p.clockRate + p.w.now%1_000_000*p.clockRate/1_000_000)
}

// AfterFunc implements [Clock].
func (p *peer) AfterFunc(d time.Duration, f func()) (stop func()) {
	p.wakes++
	stopped := false
	p.w.after(int64(d)*1_000_000/p.clockRate+1, func() {
		if !p.dead && !stopped {
			f()
		}
	})
	return func() { stopped = true }
}

// latency returns how long a message takes.
func (p *peer) latency() int64 { return 1 + p.w.rng.Int64N(p.delay) }

func (p *peer) lost() bool { return p.partitioned || p.lossy && p.w.rng.IntN(10) == 0 }

// send delivers a request and its answer. Either may get lost; then the request times out.
func (p *peer) send(req *Request) {
	finished := false
	finish := func(results []*wire.Result) {
		if p.dead || finished {
			return
		}
		finished = true
		for i, r := range results {
			req.SetResult(i, &p.w.store.set, r)
		}
		req.Finish()
		p.resume(req)
	}
	p.w.after(100_000_000, func() { finish(nil) })
	if p.lost() {
		return
	}
	p.w.after(p.latency(), func() {
		var results []*wire.Result
		for i := range req.Ops {
			results = append(results, p.w.store.apply(p.w.now, &req.Ops[i]))
		}
		if !p.lost() {
			p.w.after(p.latency(), func() { finish(results) })
		}
	})
}

// take starts a take, and returns the table's first verdict.
func (p *peer) take(cost int64) Verdict {
	var d Decision
	if p.isClient {
		d = p.table.Before("p", takeOp(cost), nil)
	} else {
		d = p.table.Before("p", takeOp(cost), &p.w.store.set)
	}
	p.handle(d, cost)
	return d.Verdict
}

// handle does what the verdict says.
func (p *peer) handle(d Decision, cost int64) {
	switch d.Verdict {
	case Allowed:
		p.admit(d, cost)
	case Pending:
		p.waiting = append(p.waiting, waitingTake{d, cost})
	case Undecided:
		p.askCluster(takeOp(cost))
	}
}

// resume continues the takes that have waited for a request. Unlike [Decision.Await], it needs no goroutines, so a
// seed always gives the same run.
func (p *peer) resume(r *Request) {
	waiting := p.waiting
	p.waiting = nil
	for _, take := range waiting {
		switch {
		case take.d.request != r:
			p.waiting = append(p.waiting, take)
		case r.failed():
			p.askCluster(takeOp(take.cost))
		default:
			p.handle(r.entry.take(p.table.now(), take.cost, false), take.cost)
		}
	}
}

// askCluster lets the cluster decide a take.
func (p *peer) askCluster(op *wire.Op) {
	if p.lost() {
		return
	}
	p.w.after(p.latency(), func() {
		res := p.w.store.apply(p.w.now, op)
		if res.Status == wire.StatusAllowed {
			p.w.meter.admit(p.w.now, op.Cost)
		}
		p.w.after(p.latency(), func() {
			if !p.dead {
				p.table.After("p", op, &p.w.store.set, res)
			}
		})
	})
}

// admit records tokens spent from memory.
func (p *peer) admit(d Decision, cost int64) {
	w := p.w
	w.meter.admit(w.now, cost)
	p.meter.admit(w.now, cost)
	if w.store.set.Mode != wire.ModeLeased {
		return
	}
	l := w.store.byIndex[d.LastState.Commit.Index]
	l.admitted += cost
	if l.settled || l.admitted > l.granted {
		w.store.t.Fatalf("spent %d from a lease of %d; settled: %v", l.admitted, l.granted, l.settled)
	}
}
