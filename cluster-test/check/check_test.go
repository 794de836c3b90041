package check

import (
	"maps"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
)

func TestCorrectHistoriesPass(t *testing.T) {
	covered := map[string]int{}
	for seed := range uint64(80) {
		world := defaultSetup(1 + int(seed%3))
		if seed%4 == 0 {
			world = hotKeysSetup()
		}
		r := mustPass(t, seed, newWorld(t, seed, world).run(1200).input())
		for name, n := range map[string]int{
			"duplicates": r.Duplicates, "replays": r.Replayed, "failures": r.Failed, "clamped stamps": r.Clamped,
			"restarts": r.Restarts, "stale peeks": r.Stale, "intervals": r.Intervals, "permits": r.Slots, "keys": r.Keys,
		} {
			covered[name] += n
		}
	}
	if slices.Contains(slices.Collect(maps.Values(covered)), 0) {
		t.Errorf("some cases never happened: %v", covered)
	}
}

// Clocks jump, time zones change, and policies change their algorithms.
func TestCorrectHistoriesWithWindowsPass(t *testing.T) {
	var waited, shadowed, intervals int
	for seed := range uint64(60) {
		world := calendarSetup()
		world.steady = seed%3 == 0
		w := newWorld(t, 5000+seed, world).run(1200)
		r := mustPass(t, seed, w.input())
		intervals += r.Intervals
		for _, op := range w.h.Ops {
			if a := op.Answer; a != nil && a.WaitMS > 0 {
				waited++
			} else if a != nil && a.Shadowed {
				shadowed++
			}
		}
	}
	if waited < 100 || shadowed < 100 || intervals == 0 {
		t.Errorf("some cases were too rare: %d takes waited, %d were in shadow", waited, shadowed)
	}
}

func TestCorrectHistoriesWithReservationsAndPermitsPass(t *testing.T) {
	var told struct{ permits, again, late, charged, back, shadowed, renewed int }
	for seed := range uint64(40) {
		world := holdsSetup()
		world.windows, world.steady = seed%2 == 0, seed%3 == 0
		w := newWorld(t, 6000+seed, world).run(1200)
		r := mustPass(t, seed, w.input())
		told.permits += r.Slots
		for _, op := range w.h.Ops {
			a := op.Answer
			switch {
			case op.Code == api.AlreadySettled:
				told.late++
			case a == nil || !op.actsOnHold() && op.Kind != Reserve && op.Kind != Acquire:
			case a.Duplicate:
				told.again++
			case a.Charged > 0:
				told.charged++
			case a.Given > 0:
				told.back++
			case a.Shadowed:
				told.shadowed++
			case op.Kind == Renew:
				told.renewed++
			}
		}
	}
	if told.permits < 1000 || told.shadowed < 20 || min(told.again, told.late, told.charged, told.back, told.renewed) < 100 {
		t.Errorf("some cases were too rare: %+v", told)
	}
}

func TestCorrectHistoriesWithOverflowBucketsPass(t *testing.T) {
	told := map[bool]int{}
	for seed := range uint64(40) {
		w := newWorld(t, 9000+seed, crowdedSetup()).run(1200)
		mustPass(t, seed, w.input())
		for i := range w.h.Ops {
			told[w.h.Ops[i].overflowed()]++
		}
	}
	if told[true] < 1000 || told[false] < 1000 {
		t.Errorf("overflow buckets answered %d operations, and others %d", told[true], told[false])
	}
}

func TestCorrectHistoriesPassWithoutLogs(t *testing.T) {
	keys := 0
	for seed := range uint64(20) {
		in := newWorld(t, 3000+seed, hotKeysSetup()).run(800).input()
		in.Replicas = nil
		r := mustPass(t, seed, in)
		keys += r.Keys
	}
	if keys < 20 {
		t.Errorf("only %d keys were checked", keys)
	}
}

// BenchmarkCheck checks 200,000 operations, which should take at most 20 s.
func BenchmarkCheck(b *testing.B) {
	world := defaultSetup(3)
	world.tags = 200
	w := newWorld(b, 1, world)
	for len(w.h.Ops) < 200_000 {
		w.run(10_000)
	}
	in := w.input()
	for b.Loop() {
		r := Check(in)
		if err := r.Err(); err != nil {
			b.Fatal(err)
		}
		b.ReportMetric(float64(r.Ops), "operations")
		b.ReportMetric(float64(r.Entries), "entries")
	}
}

func mustPass(t *testing.T, seed uint64, in Input) *Report {
	t.Helper()
	r := Check(in)
	if err := r.Err(); err != nil {
		t.Fatalf("seed %d: %v", seed, err)
	}
	return r
}
