package accounting_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/rlstore/rlstore/fsm/accounting"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/internal/shardtest"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

func TestReleasingTheLastTurnRevisitsOnlyTheLastWindow(t *testing.T) {
	s := shardtest.New(header.Newest)
	e := s.Limits(1, shardtest.Window("a", 10))
	b, q := s.Bucket(e, "k"), s.Ledger.OpenQueue(accounting.KeyOf(e.Set, "k"), 0)
	const windows = 100
	free := ledger.Turn{Costs: wire.NewCosts(map[string]int64{"a": 1}), IsFree: true}
	for window := range uint64(windows) {
		free.At = (window+1)*shardtest.Hour + shardtest.Second
		q.Add(free)
		q.Add(ledger.Turn{At: free.At, Cost: 1})
	}
	// The first turn is a tripwire: it has a time in the last window, so a visit would release its tokens.
	q.Set(0, free)
	free.At += shardtest.Hour
	q.Add(free)

	accounting.Shorten(b, q)
	testutil.Equal(t, "turns", len(q.Turns()), 2*windows)
	for i := 0; i < 2*windows; i += 2 {
		testutil.Equal(t, "whether a free turn was released", q.Turns()[i].Costs == "", i == 2*windows-2)
	}
}

// Replicas that visit every free turn must reach the same state.
func TestVisitingTheSkippedTurnsWouldChangeNothing(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	algorithms := []wire.Algorithm{wire.TokenBucket, wire.FixedWindow, wire.SlidingWindow, wire.FirstUseWindow}
	for range 1000 {
		s := shardtest.New(formats.Turns.Since() + uint8(rng.IntN(int(header.Newest-formats.Turns.Since())+1)))
		limits := []wire.Limit{shardtest.Tokens("a", 5), shardtest.Tokens("b", 20)}
		limits[1].PerNS *= 5
		for i := range limits {
			if a := algorithms[rng.IntN(len(algorithms))]; a.Traits().Format <= s.Format {
				limits[i].Algorithm = a
			}
		}
		e := s.Limits(1, limits...)
		b, q := s.Bucket(e, "k"), s.Ledger.OpenQueue(accounting.KeyOf(e.Set, "k"), 0)
		var wait uint64
		for range rng.IntN(40) {
			wait += 1 + rng.Uint64N(shardtest.Hour/2)
			costs := map[string]int64{}
			for i, name := range e.Set.Names {
				costs[name] = rng.Int64N(3)
				e.Set.Limits[i].ChargeTurn(&b.Levels[i], b.At, costs[name], wait)
			}
			q.Add(ledger.Turn{At: b.At.Timestamp + wait, Costs: wire.NewCosts(costs), IsFree: rng.IntN(2) == 0})
		}
		before := fmt.Sprint(b.Levels, q.Turns())
		for i := range accounting.LastWindowStart(b, q.Turns()) {
			if q.Turns()[i].IsFree {
				accounting.Release(b, q, i, false)
			}
		}
		testutil.Equal(t, "the levels and turns", fmt.Sprint(b.Levels, q.Turns()), before)
	}
}
