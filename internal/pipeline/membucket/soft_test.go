package membucket

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

const syncEvery = second

func softSet(rate, burst int64) wire.LimitSet {
	return wire.LimitSet{Policy: "p", Revision: 1, Mode: wire.ModeSoft,
		// An answer that takes longer than 100 ms counts as lost.
		SyncIntervalMS: (syncEvery - 100_000_000) / 1_000_000,
		Limits:         []wire.Limit{{Name: "l", Rate: rate, PerNS: second, Burst: burst}}}
}

// Instances start and stop at random. They never exceed the limit by
// more than the bound, and every token that they spend is charged, unless its fixed window has ended.
func TestSoftStaysWithinItsBound(t *testing.T) {
	simulate(t, 100, func(t *testing.T, seed uint64, algorithm wire.Algorithm) {
		rng := rand.New(rand.NewPCG(seed, 0))
		set, n := softSet(1+rng.Int64N(500), 1+rng.Int64N(1000)), 2+rng.IntN(9)
		if algorithm != wire.TokenBucket {
			set = asWindow(softSet(1, 3+rng.Int64N(100)), algorithm, second/10<<rng.IntN(7))
		}
		w, l := newWorld(t, seed, set), &set.Limits[0]
		var peers []*peer
		for range n {
			p := w.newPeer()
			p.offset += rng.Int64N(1e15)
			p.delay = 1 + rng.Int64N(40_000_000)
			peers = append(peers, p)
			pause := 1 + rng.Int64N(second/20)
			var work func()
			work = func() {
				if w.now > 21*second {
					return
				}
				p.take(1 + rng.Int64N(3))
				d := rng.Int64N(2 * pause)
				if rng.IntN(100) == 0 {
					d = rng.Int64N(3 * second) // the others go on
				}
				w.after(d, work)
			}
			w.after(rng.Int64N(second), work)
		}
		w.run(21 * second)
		var spent int64
		for _, p := range peers {
			p.table.Close(noWait())
			spent += p.meter.total
			if most := policy.SoftBound(l, syncEvery, 1); p.meter.excess > most {
				t.Errorf("%+v: one instance is %d over the limit, bound %d", *l, p.meter.excess, most)
			}
		}
		w.run(22 * second)
		if most := policy.SoftBound(l, syncEvery, n); w.meter.excess > most {
			t.Errorf("%d instances, %+v: %d over the limit, bound %d", n, *l, w.meter.excess, most)
		}
		if spent == 0 || w.store.synced > spent || w.store.synced < spent && algorithm != wire.FixedWindow {
			t.Errorf("spent %d, charged %d", spent, w.store.synced)
		}
	})
}

// Instances that each spend all they can before they learn about the others come close to the
// bound. So the bound is not needlessly high.
func TestTheSoftBoundIsReached(t *testing.T) {
	const n, rate, burst = 10, 100, 200
	w := newWorld(t, 1, softSet(rate, burst))
	for range n {
		p := w.newPeer()
		p.syncsLate = true
		p.table.addReady(&w.store.set)
		p.delay = 49_000_000
		var work func()
		work = func() {
			for p.take(1) == Allowed {
			}
			if w.now < 5*second {
				w.after(5_000_000, work)
			}
		}
		w.after(0, work)
	}
	w.run(6 * second)
	most := policy.SoftBound(&w.meter.limit, syncEvery, n)
	t.Logf("%d over the limit; the bound is %d", w.meter.excess, most)
	if w.meter.excess > most || 10*w.meter.excess < 6*most {
		t.Errorf("%d over the limit; the bound is %d, want 60%% to 100%% of it", w.meter.excess, most)
	}
}

// An instance's windows need not match the cluster's. It can use up two consecutive windows almost at once.
func TestTheSoftBoundOfAWindowIsReached(t *testing.T) {
	const n, rate, per = 10, 100, second / 5
	w := newWorld(t, 1, asWindow(softSet(rate, rate), wire.FixedWindow, per))
	for range n {
		p := w.newPeer()
		p.syncsLate = true
		p.table.addReady(&w.store.set)
		takeAll := func() {
			for p.take(1) == Allowed {
			}
		}
		w.after(per/2, func() { p.take(1); p.take(rate) }) // the denied take starts its first window
		w.after(per, takeAll)
		w.after(2*per-1, takeAll)
	}
	w.run(second)
	testutil.Equal(t, "the excess", w.meter.excess, policy.SoftBound(&w.meter.limit, syncEvery, n)-n)
}

// An instance that learns of a debt admits nothing until it is paid. A window's debt ends with the window.
func TestADebtIsPaidBeforeAnythingIsAdmitted(t *testing.T) {
	for _, tc := range []struct {
		set           wire.LimitSet
		paid, tooMany int64
	}{
		{softSet(10, 20), 52 * second / 10, 10},
		{asWindow(softSet(10, 20), wire.FixedWindow, 2*second), 2 * second, 20},
		{asWindow(softSet(10, 20), wire.SlidingWindow, 2*second), 2 * second, 20},
	} {
		w := newWorld(t, 1, tc.set)
		p := w.newPeer()
		w.store.apply(0, &wire.Op{Kind: wire.Sync, Key: "k", Cost: 70}) // by others
		p.table.addReady(&tc.set)
		p.take(1) // the debt is now 51
		for w.run(syncEvery); w.now < 10*second && p.take(1) != Allowed; {
			w.run(w.now + second/10)
		}
		if w.now < tc.paid || w.now > tc.paid+second/10 {
			t.Errorf("%+v: the debt should be paid after %v, but took %v",
				w.meter.limit, time.Duration(tc.paid), time.Duration(w.now))
		}
		if p.take(tc.tooMany) == Allowed {
			t.Errorf("%+v: the instance has more tokens than the store", w.meter.limit)
		}
	}
}

// Takes that pass while a sync is under way are charged, too, even if the bucket ends before
// the cluster answers. If there is no answer, one more sync charges everything.
func TestClosingDuringASyncChargesEverything(t *testing.T) {
	for _, lost := range []bool{false, true} {
		table := newTestTable()
		set := softSet(100, 100)
		e := table.addReady(&set)
		e.spender.take(2, 1)
		table.at(second).tick()
		for range 50 {
			e.spender.take(second, 1)
		}
		table.Close(noWait())
		if len(table.sent) != 1 || table.sent[0].Ops[0].Cost != 1 || e.spender.take(second, 1).Verdict == Allowed {
			t.Fatalf("got %d requests; want one sync of 1 token, and no takes after Close", len(table.sent))
		}
		want := int64(51)
		if !lost {
			res := &wire.Result{Status: wire.StatusState, Limits: make([]wire.LimitValues, 1)}
			table.sent[0].SetResult(0, &set, res)
			want = 50
		}
		table.sent[0].Finish()
		if len(table.sent) != 2 {
			t.Fatalf("lost %v: got %d requests, want 2", lost, len(table.sent))
		}
		testutil.Equal(t, fmt.Sprintf("lost %v: the last charge", lost), table.sent[1].Ops[0].Cost, want)
		table.sent[1].Finish()
		if len(table.sent) != 2 {
			t.Error("a closed table repeats its last sync")
		}
	}
}

// A single instance never exceeds the limit. However slow the cluster is, it falls short by no more than
// the refill of one sync interval, unless its bucket refills in less than twice minSyncInterval.
func TestASingleSoftInstanceAdmitsAlmostTheLimit(t *testing.T) {
	const rate, duration = 1000, 20 * second
	for _, tc := range []struct {
		name       string
		burst      int64
		delay      time.Duration
		minAllowed int64
	}{
		{"fast store", 200, time.Millisecond, 20_080},
		{"slow store", 200, 45 * time.Millisecond, 20_080},
		{"refills in two intervals", 20, time.Millisecond, 20_000},
		{"refills in one interval", 10, time.Millisecond, 18_000},
		{"refills at once", 1, time.Millisecond, 8000},
	} {
		t.Run(tc.name, func(t *testing.T) {
			w := newWorld(t, 1, softSet(rate, tc.burst))
			p := w.newPeer()
			p.delay = int64(tc.delay)
			for ; w.now < duration; w.run(w.now + int64(300*time.Microsecond)) {
				p.take(1)
			}
			if w.meter.excess > 0 {
				t.Errorf("allowed %d takes over the limit", w.meter.excess)
			}
			if w.meter.total < tc.minAllowed {
				t.Errorf("allowed %d takes, want at least %d", w.meter.total, tc.minAllowed)
			}
		})
	}
}

// While a process is idle, others may spend. So it must not decide from the level that it once knew.
func TestAnIdleProcessAsksTheStoreAgain(t *testing.T) {
	set := softSet(1, 100)
	set.Limits[0].PerNS = 3600 * second
	w := newWorld(t, 1, set)
	for _, p := range slices.Repeat([]*peer{w.newPeer(), w.newPeer()}, 4) {
		for range 30 {
			p.take(1)
			w.run(w.now + second/100)
		}
		w.run(w.now + 3*syncEvery)
		if p.meter.total == 0 || p.table.find("p", "k") != nil {
			t.Fatalf("%d takes came from memory; want some, and no entry afterwards", p.meter.total)
		}
	}
	testutil.Equal(t, "allowed takes", w.meter.total, 100)
}

func TestAKeyWithinItsLimitIsNotLockedOutAfterAnOutage(t *testing.T) {
	w := newWorld(t, 1, softSet(100, 100))
	p := w.newPeer()
	for ; w.now < 30*second; w.run(w.now + second/50) {
		p.partitioned = w.now > 2*second && w.now < 20*second
		if p.take(1) == Denied {
			t.Fatalf("denied after %v", time.Duration(w.now))
		}
	}
}
