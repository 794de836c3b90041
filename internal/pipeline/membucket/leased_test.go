package membucket

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func leasedSet(rate, burst int64) wire.LimitSet {
	return wire.LimitSet{Policy: "p", Revision: 1, Mode: wire.ModeLeased, LeaseTTLMS: 2000,
		Limits: []wire.Limit{{Name: "l", Rate: rate, PerNS: second, Burst: burst}}}
}

// Hundreds of processes take leases on one bucket. Their clocks drift; they crash, lose their
// connection, and lose messages. After every step of the cluster, charged = spent + returned +
// expired + outstanding. Each lease is settled for exactly what was spent, and nothing is
// spent from it afterwards. No period or window admits more than the limit allows.
func TestNothingIsSpentTwice(t *testing.T) {
	simulate(t, 2, simulateLeases)
}

func simulateLeases(t *testing.T, seed uint64, algorithm wire.Algorithm) {
	rng := rand.New(rand.NewPCG(seed, 0))
	set := leasedSet(200+rng.Int64N(20_000), 100+rng.Int64N(5000))
	if algorithm != wire.TokenBucket {
		// With fewer tokens, there may be so few leases that none expires.
		set = asWindow(leasedSet(1, 1000+rng.Int64N(2000)), algorithm, second/5<<rng.IntN(3))
	}
	w := newWorld(t, seed, set)
	var peers []*peer
	for range 200 {
		p := w.newPeer()
		p.clockRate += rng.Int64N(20_001) - 10_000 // up to 1% off
		p.offset += rng.Int64N(1e15)
		p.delay = 1 + rng.Int64N(int64(20*time.Millisecond))
		if rng.IntN(3) == 0 { // far away
			p.delay = int64(60 * time.Millisecond)
		}
		p.lossy = rng.IntN(3) == 0
		p.isClient = rng.IntN(2) == 0
		peers = append(peers, p)
		startWorkload(w, p, rng)
	}
	w.run(8 * second)
	for _, p := range peers {
		if !p.dead {
			p.partitioned, p.lossy = false, false
			p.table.Close(noWait())
		}
	}
	w.run(16 * second)
	w.store.advance(w.now)
	w.store.checkBalance()
	if w.store.outstanding != 0 {
		t.Errorf("%d tokens are still outstanding at the end", w.store.outstanding)
	}
	if w.meter.excess > 0 {
		t.Errorf("%d tokens more than the limit allows", w.meter.excess)
	}
	if w.meter.total == 0 || w.store.returned == 0 || w.store.expired == 0 {
		t.Errorf("admitted %d, returned %d, expired %d: some cases did not happen",
			w.meter.total, w.store.returned, w.store.expired)
	}
	t.Logf("admitted %d; leases: charged %d, spent %d, returned %d, expired %d", w.meter.total,
		w.store.charged, w.store.spent, w.store.returned, w.store.expired)
}

// startWorkload makes p take tokens for 8 seconds. Now and then it idles, loses its connection or crashes.
func startWorkload(w *world, p *peer, rng *rand.Rand) {
	pause := 1 + rng.Int64N(second/2)
	var work func()
	work = func() {
		if p.dead || w.now > 8*second {
			return
		}
		for range 1 + rng.IntN(5) {
			p.take(1 + rng.Int64N(4))
		}
		switch rng.IntN(300) {
		case 0:
			p.dead = true
			return
		case 1:
			p.partitioned = true
			w.after(rng.Int64N(5*second), func() { p.partitioned = false })
		case 2: // idle for a while
			w.after(3*second, work)
			return
		}
		w.after(rng.Int64N(2*pause), work)
	}
	w.after(rng.Int64N(second), work)
}

// grant answers a request with a lease of up to limit tokens.
func grant(t *testing.T, set *wire.LimitSet, r *Request, limit int64) (granted int64) {
	t.Helper()
	for i := range r.Ops {
		op := &r.Ops[i]
		res := &wire.Result{Status: wire.StatusSettled, Hold: &wire.HoldResult{}}
		if op.Kind == wire.Lease {
			granted = max(op.Hold.Need, min(op.Cost, limit))
			res = &wire.Result{
				Status: wire.StatusLeased, Limits: []wire.LimitValues{{Remaining: 50, ResetAfterUS: 1000}},
				Hold: &wire.HoldResult{ID: op.Hold.ID, Granted: granted},
			}
		}
		r.SetResult(i, set, res)
	}
	r.Finish()
	return granted
}

// The life of a lease is counted from before the request.
func TestALateLeaseIsNotSpent(t *testing.T) {
	for _, late := range []bool{false, true} {
		table := newTestTable()
		set := leasedSet(1000, 1000)
		e := table.addReady(&set)
		e.spender.take(2, 1)
		at := instant(1500 * time.Millisecond) // three quarters of the lease's TTL
		if late {
			at += 10
		}
		if want := grant(t, &set, table.at(at).sent[0], 100); table.Stats().Granted != want {
			t.Errorf("late=%v: got %+v, want %d granted", late, table.Stats(), want)
		}
		if got := e.spender.take(at, 1).Verdict == Allowed; got == late {
			t.Errorf("late=%v, allowed=%v; want only a timely lease to be spent", late, got)
		}
		if late {
			if len(table.sent) < 2 {
				t.Fatal("the late lease was not returned")
			}
			testutil.Equal(t, "what follows a late lease", table.sent[1].Ops[0].Kind, wire.CommitHold)
			testutil.Equal(t, "its cost", table.sent[1].Ops[0].Cost, 0)
		}
	}
}

func TestALeaseEndsWithTheLifetimeThatTheStoreGaveIt(t *testing.T) {
	table, set := newTestTable(), leasedSet(200, 1000)
	set.LeaseTTLMS = 60_000
	e := table.addReady(&set)
	e.spender.take(2, 1)
	set.Revision, set.LeaseTTLMS = 2, 1000
	grant(t, &set, table.sent[0], 100)
	testutil.Equal(t, "after 700 ms", e.spender.take(second/10*7, 1).Verdict, Allowed)
	testutil.Equal(t, "after 800 ms", e.spender.take(second/10*8, 1).Verdict, Pending)
}

// A denial applies to takes of at least the same cost, until the cluster's retry time, but for at
// most a second.
func TestADenialIsRemembered(t *testing.T) {
	table := newTestTable()
	set := leasedSet(10, 10)
	e := table.addReady(&set)
	take := func(now time.Duration, cost int64) Decision { return e.spender.take(instant(now), cost) }
	deny := func(now, retryAfter time.Duration) {
		r := table.at(instant(now)).sent[len(table.sent)-1]
		us := uint64(retryAfter.Microseconds())
		limits := []wire.LimitValues{{RetryAfterUS: us, ResetAfterUS: us}}
		r.SetResult(len(r.Ops)-1, &set, &wire.Result{Status: wire.StatusDenied, Limits: limits})
		r.Finish()
	}
	const ms = time.Millisecond
	take(10*ms, 5)
	deny(20*ms, 300*ms) // until 320 ms
	if d := take(100*ms, 5); d.Verdict != Denied || d.RetryAfter.Duration() != 220*ms {
		t.Errorf("got %+v, want a denial until the store's retry time", d)
	}
	if d := take(100*ms, 2); d.Verdict != Pending {
		t.Errorf("a smaller take was not sent to the store: %+v", d)
	}
	deny(100*ms, 5*time.Second) // until 5100 ms
	if d := take(time.Second, 2); d.Verdict != Denied || d.RetryAfter.Duration() != 4100*ms {
		t.Errorf("got %+v, want a denial until the store's retry time", d)
	}
	if d := take(time.Second, 11); d.Verdict != Undecided {
		t.Errorf("the store should explain that this exceeds the burst: %+v", d)
	}
	if d := take(1100*ms, 2); d.Verdict != Pending {
		t.Errorf("the denial is older than a second: got %+v, want Pending", d)
	}
	deny(1100*ms, 5*time.Second)
	table.After("p", &wire.Op{Kind: wire.Reset, Key: "k"}, nil, &wire.Result{Status: wire.StatusReset})
	if d := take(1100*ms, 2); d.Verdict != Undecided {
		t.Errorf("the denial has outlived a reset: %+v", d)
	}
}

func TestALateRefundDoesNotRaiseTheDemand(t *testing.T) {
	const horizon = 100
	var d demand
	d.add(1, horizon, 10)
	d.add(10*horizon, horizon, -10)
	d.add(20*horizon, horizon, 1)
	if got := d.forecast(20*horizon, horizon); got != 1 {
		t.Errorf("the demand is %d tokens, want 1", got)
	}
}

func TestAHandoverWaitsUntilALeaseOnItsWayIsReturned(t *testing.T) {
	table, set := newTestTable(), softSet(1000, 1000)
	set.Mode = wire.ModeLeased
	set.LeaseTTLMS = 5000
	l := table.addReady(&set).spender.(*leased)
	askForLease := func() {
		l.mu.Lock()
		defer l.unlockAndSend()
		l.requestLease(1, 10)
	}
	answerNewest := func() {
		r := l.open[len(l.open)-1]
		res := wire.Result{Status: wire.StatusLeased, Hold: &wire.HoldResult{Granted: 10}}
		res.Limits = []wire.LimitValues{{Remaining: 100}}
		for i := range r.Ops {
			r.SetResult(i, &set, &res)
		}
		r.Finish()
	}
	askForLease()
	answerNewest()
	askForLease()

	d := table.LeaveToCluster("p", "k", takeOp(120), nil)
	for _, request := range []string{"a peek", "the first lease's return", "the second lease", "its return"} {
		testutil.Equal(t, "the verdict before "+request, d.Verdict, Pending)
		answerNewest()
		d = d.Poll()
	}
	testutil.Equal(t, "the verdict in the end", d.Verdict, Undecided)
}

// The cluster would otherwise deny the new lease, while the old one still holds the tokens.
func TestTheRequestForALeaseDoesNotOvertakeTheReturnOfTheLast(t *testing.T) {
	table, set := newTestTable(), leasedSet(1, 100)
	table.addReady(&set)
	table.Before("p", takeOp(1), &set)
	table.sent[0].SetResult(0, &set, &wire.Result{
		Status: wire.StatusLeased, Limits: []wire.LimitValues{{}}, Hold: &wire.HoldResult{Granted: 100},
	})
	table.sent[0].Finish()

	takeSome := func() {
		for range hotTakes {
			table.Before("p", takeOp(1), &set)
		}
	}
	takeSome()
	var order []wire.Kind
	table.cfg.Send = func(r *Request) {
		if r.Ops[0].Kind == wire.CommitHold { // takes come just before the return leaves
			takeSome()
		}
		order = append(order, r.Ops[0].Kind)
	}
	table.tick()
	table.at(1 + 5*second/4).tick()
	testutil.Equal(t, "requests", fmt.Sprint(order), fmt.Sprint([]wire.Kind{wire.CommitHold, wire.Lease}))
}
