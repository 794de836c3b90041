package main

import (
	"time"

	"github.com/rlstore/rlstore/internal/pipeline/membucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// requestTimeout is how long the Go client waits for a lease.
const requestTimeout = 5 * time.Second

// edge uses a real table as the Go client does, but without goroutines.
type edge struct {
	w         *world
	table     *membucket.Table
	roundTrip time.Duration            // each message takes half of it, plus up to a tenth more
	cutOff    bool                     // messages are lost
	waiting   map[string][]waitingTake // by key, oldest first
	counts
}

// counts are numbers of takes.
type counts struct {
	takes  int64
	local  int64 // answered without waiting for home
	denied int64
}

// collect returns the sum of the edges' counts, and resets them.
func collect(edges []*edge) (sum counts) {
	for _, e := range edges {
		sum = counts{sum.takes + e.takes, sum.local + e.local, sum.denied + e.denied}
		e.counts = counts{}
	}
	return sum
}

// share returns n as a share of all takes.
func (c counts) share(n int64) float64 { return float64(n) / float64(max(1, c.takes)) }

type waitingTake struct {
	op       wire.Op
	decision membucket.Decision
}

func (w *world) newEdge(roundTrip time.Duration) *edge {
	e := &edge{w: w, roundTrip: roundTrip, waiting: map[string][]waitingTake{}}
	e.table = membucket.NewTable(membucket.Config{
		Clock: e, Send: e.send, Random: w.rng.Uint64,
		TimeOfDay: func() int64 { return epoch.Add(w.now).UnixNano() },
	})
	return e
}

// Now implements [membucket.Clock].
func (e *edge) Now() time.Duration { return e.w.now }

// AfterFunc implements [membucket.Clock].
func (e *edge) AfterFunc(d time.Duration, f func()) (stop func()) {
	e.w.after(d, func() { f() })
	return func() { f = func() {} }
}

func (e *edge) take(key string, cost int64) {
	op := wire.Op{Kind: wire.Take, Key: key, Cost: cost, Overdraw: e.w.overdraws, Rejects: e.w.overdraws}
	d := e.table.Before(e.w.set.Policy, &op, nil)
	e.takes++
	if d.Decided() {
		e.local++
	}
	e.follow(op, d)
}

// follow does what the verdict says.
func (e *edge) follow(op wire.Op, d membucket.Decision) {
	switch d.Verdict {
	case membucket.Allowed:
		e.w.admit(op.Cost)
	case membucket.Denied:
		e.denied++
	case membucket.Pending:
		e.waiting[op.Key] = append(e.waiting[op.Key], waitingTake{op, d})
	case membucket.Undecided:
		ops := []wire.Op{op}
		e.askHome(ops, func(results []wire.Result) {
			if results == nil {
				return
			}
			if results[0].Status == wire.StatusDenied {
				e.denied++
			}
			e.table.After(e.w.set.Policy, &ops[0], &e.w.set.LimitSet, &results[0])
		})
	}
}

// send carries out a request of the table, and then continues the takes that have waited for it.
func (e *edge) send(r *membucket.Request) {
	e.askHome(r.Ops, func(results []wire.Result) {
		for i := range results {
			r.SetResult(i, &e.w.set.LimitSet, &results[i])
		}
		r.Finish()
		waiting := e.waiting[r.Key()]
		delete(e.waiting, r.Key())
		for _, take := range waiting {
			e.follow(take.op, take.decision.Poll())
		}
	})
}

// askHome calls done with home's results, or with nil if a message was lost.
func (e *edge) askHome(ops []wire.Op, done func([]wire.Result)) {
	deliver := func(arrive func()) {
		if e.cutOff {
			e.w.after(requestTimeout, func() { done(nil) })
			return
		}
		e.w.after(e.roundTrip/2+time.Duration(e.w.rng.Int64N(int64(e.roundTrip/20)+1)), arrive)
	}
	deliver(func() {
		results := e.w.decide(ops)
		deliver(func() { done(results) })
	})
}
