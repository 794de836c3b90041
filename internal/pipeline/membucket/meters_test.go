package membucket

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

const (
	minute = 60 * second
	// clusterStart is the cluster's time of day when a test's clock shows 1. A window starts then.
	clusterStart = 29_000_000 * minute
)

// meteredTable is a client's table for a policy that keeps the usage of each minute.
type meteredTable struct {
	*testTable
	set *wire.LimitSet // as in a reply
}

func newMeteredTable(mode wire.Mode) meteredTable {
	set := &wire.LimitSet{
		Policy: "p", Revision: 1, Mode: mode, LeaseTTLMS: 20_000, SyncIntervalMS: 1000,
		Limits: []wire.Limit{{Name: "l", Algorithm: wire.FixedWindow, Rate: 1000, PerNS: minute, Burst: 1000}},
	}
	t := meteredTable{newTestTable(), set}
	t.cfg.Policy = func(string) *wire.LimitSet { return set }
	t.clusterClock.own = func() int64 { return t.clusterTime() + 5*minute + 20*second } // this machine's clock is wrong
	return t
}

func (t meteredTable) clusterTime() int64 { return clusterStart + int64(t.time) - 1 }

// result returns the cluster's answer now, for a key that has spent little.
func (t meteredTable) result(status wire.Status) *wire.Result {
	now := t.clusterTime()
	left := minute - now%minute
	return &wire.Result{
		Status: status, Limits: []wire.LimitValues{{Remaining: 900, ResetAfterUS: wire.CeilMicros(uint64(left))}},
		Windows: wire.Windows{Now: now, End: now + left, Step: minute},
	}
}

// answer applies the last request, and returns its operations. A lease gets 100 tokens.
func (t meteredTable) answer() []wire.Op {
	r := t.sent[len(t.sent)-1]
	for i, op := range r.Ops {
		res := t.result(wire.StatusState)
		if op.Kind == wire.Lease {
			charge := wire.Charge{
				Source: wire.FromLease, Charged: true, Recorded: true, At: t.clusterTime(), Marks: []wire.Mark{{Row: 7}},
			}
			res.Status, res.Hold, res.Receipt = wire.StatusLeased, &wire.HoldResult{Granted: 100}, charge.Receipt("p", "k")
		}
		r.SetResult(i, t.set, res)
	}
	r.Finish()
	return r.Ops
}

// start puts the key into memory, with a lease or after its first sync.
func (t meteredTable) start() *entry {
	e := t.add(t.time, "p", "k", newBucketState(t.set, nil))
	t.Before("p", takeOp(1), nil)
	t.answer()
	return e
}

func meteredTake(cost int64) *wire.Op {
	return &wire.Op{Kind: wire.Take, Key: "k", Cost: cost, WantsReceipt: true}
}

// mustTake returns the receipt of a take that memory allows.
func (t meteredTable) mustTake(tt *testing.T, cost int64) wire.Receipt {
	tt.Helper()
	d := t.Before("p", meteredTake(cost), nil)
	if d.Verdict != Allowed {
		tt.Fatalf("a take of %d got the verdict %d", cost, d.Verdict)
	}
	return d.Receipt(meteredTake(cost))
}

func (t meteredTable) refund(cost int64, receipt wire.Receipt) Decision {
	return t.Before("p", &wire.Op{Kind: wire.Refund, Key: "k", Cost: cost, Receipt: receipt}, nil)
}

// wantSyncs compares the tokens that ops report for each minute.
func wantSyncs(t *testing.T, ops []wire.Op, want ...int64) {
	t.Helper()
	got := make([]int64, len(want))
	for _, op := range ops {
		i := (op.SpentAt - clusterStart) / minute
		if i < 0 || i >= int64(len(got)) {
			t.Fatalf("%d tokens were reported for minute %d", op.Cost, i)
		}
		got[i] += op.Cost
	}
	if !slices.Equal(got, want) {
		t.Errorf("the syncs report %v for each minute, want %v", got, want)
	}
}

func TestALeaseEndsWithItsWindowAndIsReportedLate(t *testing.T) {
	table := newMeteredTable(wire.ModeLeased)
	table.at(58 * second)
	e := table.start()
	table.mustTake(t, 40)
	table.at(minute + 1)
	var d Decision
	if e.fast.take(table.time, 1, &d) {
		t.Fatal("the lease is spent after its window")
	}
	for ; table.time < instant(wire.LateReports); table.time += 10 * minute {
		table.tick()
		table.sent[len(table.sent)-1].Finish() // without an answer
	}
	table.tick()
	report := table.answer()[0]
	testutil.Equal(t, "the report", fmt.Sprint(report.Kind, " ", report.Cost), "commit 40")
	testutil.Equal(t, "keys afterwards", table.Stats().Keys, 0)
}

func TestAnOutageDoesNotPileUpLeasesThatWereNeverRequested(t *testing.T) {
	table := newMeteredTable(wire.ModeLeased)
	table.start()
	table.mustTake(t, 10)
	for range 50 {
		table.Before("p", meteredTake(200), nil)
		r := table.sent[len(table.sent)-1]
		testutil.Equal(t, "operations in the request", len(r.Ops), 2)
		r.SetNotApplied()
		r.Finish()
	}
}

func TestARefundIsUndoneOnlyInItsOwnLease(t *testing.T) {
	table := newMeteredTable(wire.ModeLeased)
	table.start()
	first, other := table.mustTake(t, 10), table.mustTake(t, 20)
	charge, err := other.Charge()
	if err != nil || charge.Cost != 20 || charge.Source != wire.FromLease || len(charge.Marks) != 1 {
		t.Fatalf("the receipt says %+v, %v; want 20 tokens from a lease, with its marks", charge, err)
	}
	testutil.Equal(t, "a refund of more than the take", table.refund(api.MaxCost, first).Refunded, 10)
	testutil.Equal(t, "a receipt for nothing", table.refund(5, forNothing[wire.FromOpen].issue(5).receipt).Verdict, Undecided)
	testutil.Equal(t, "another key's receipt", table.refund(5, charge.Receipt("p", "other")).Verdict, Undecided)

	table.at(second).Before("p", meteredTake(90), nil)
	testutil.Equal(t, "the report of the first lease", table.answer()[0].Cost, 20)
	table.mustTake(t, 30)
	testutil.Equal(t, "a refund for the first lease", table.refund(20, other).Verdict, Pending)
	testutil.Equal(t, "the report of the second lease", table.answer()[0].Cost, 30)
}

func TestASoftBucketReportsEachWindowOfAnOutage(t *testing.T) {
	for _, isNew := range []bool{false, true} {
		t.Run(fmt.Sprint("the key first appears in the outage: ", isNew), func(t *testing.T) {
			table := newMeteredTable(wire.ModeSoft)
			if isNew {
				other := wire.Op{Kind: wire.Take, Key: "other", Cost: 1, WantsReceipt: true}
				table.After("p", &other, table.set, table.result(wire.StatusAllowed))
			} else {
				table.start()
			}
			for _, take := range []struct {
				at   instant
				cost int64
			}{{30 * second, 100}, {minute - 1000, 164}, {minute + 1, 300}, {minute + second, 48}, {3*minute + 1, 5}} {
				d := table.at(take.at).AfterOutage("p", meteredTake(take.cost), table.set, Outage{})
				testutil.Equal(t, "the verdict", d.Verdict, Allowed)
			}
			table.tick()
			table.sent[len(table.sent)-1].Finish() // without an answer
			table.tick()
			wantSyncs(t, table.answer(), 264, 348, 0, 5)
		})
	}
}

func TestALongOutageIsReportedInSeveralSyncs(t *testing.T) {
	table := newMeteredTable(wire.ModeSoft)
	table.start()
	want := slices.Repeat([]int64{1}, maxFlush+10)
	for i := range want {
		table.at(instant(i)*minute + 1)
		table.mustTake(t, 1)
	}
	table.Flush("p", "k")
	wantSyncs(t, slices.Concat(table.answer(), table.answer()), want...)
}

func TestASoftRefundConcernsOnlyItsOwnWindow(t *testing.T) {
	table := newMeteredTable(wire.ModeSoft)
	table.start()
	old := table.mustTake(t, 500)
	table.mustTake(t, 200)
	table.at(minute + 1)
	table.mustTake(t, 100)
	d := table.refund(500, old)
	testutil.Equal(t, "the verdict", d.Verdict, Allowed)
	testutil.Equal(t, "tokens left in the new window", d.Remaining, 900)
	testutil.Equal(t, "a refund without a receipt, of more than this window has", table.refund(150, "").Verdict, Pending)
	wantSyncs(t, table.answer(), 200, 100)
}

func TestAnOverdrawThatASoftBucketDeniesCountsInFull(t *testing.T) {
	table := newMeteredTable(wire.ModeSoft)
	table.start()
	table.mustTake(t, 800)
	op := meteredTake(3500)
	op.Overdraw = true
	d := table.AfterOutage("p", op, table.set, Outage{})
	charge, _ := d.Receipt(op).Charge()
	if d.Verdict != Denied || !charge.Recorded || charge.Cost != 3500 {
		t.Errorf("the verdict is %d, and the receipt says %+v; want a denial that records 3500", d.Verdict, charge)
	}
	op.Cost, op.Rejects = 10, true
	testutil.Equal(t, "a take that its sender rejects", table.AfterOutage("p", op, table.set, Outage{}).Verdict, Denied)
	table.tick()
	wantSyncs(t, table.answer(), 4300)
}

func TestUsageSurvivesARejectedAccessToken(t *testing.T) {
	table := newMeteredTable(wire.ModeSoft)
	table.start()
	table.mustTake(t, 30)
	table.Flush("p", "k")
	r := table.sent[len(table.sent)-1]
	r.SetResult(0, nil, &wire.Result{Status: wire.StatusError, Code: api.Unauthorized})
	r.Finish()
	table.tick()
	wantSyncs(t, table.answer(), 30)
}

func TestFallbacksGiveReceiptsOnlyIfThePolicyHasMeters(t *testing.T) {
	for _, rule := range []wire.Fallback{wire.FailOpen, wire.FailLocal} {
		for _, receipt := range []wire.Receipt{"", forNothing[wire.FromStore].issue(0).receipt} {
			table := newMeteredTable(wire.ModeStrict)
			table.set.OnUnavailable = rule
			res := table.result(wire.StatusAllowed)
			res.Windows, res.Receipt = wire.Windows{}, receipt
			table.After("p", meteredTake(1), table.set, res)
			d := table.AfterOutage("p", meteredTake(5), table.set, Outage{})
			testutil.Equal(t, "the length of the receipt", len(d.Receipt(meteredTake(5))), len(receipt))
		}
	}
}

func TestALateAnswerDoesNotSpoilTheStoresTime(t *testing.T) {
	c := clusterClock{own: func() int64 { return 0 }}
	c.observe(1, 1, clusterStart)
	c.observe(second, minute, clusterStart+second)
	testutil.Equal(t, "after a late answer", time.Duration(c.timeOfDay(minute+1)-clusterStart), time.Minute)
	c.observe(minute, minute, clusterStart)
	testutil.Equal(t, "after the store's clock was set back", c.timeOfDay(minute), clusterStart)
}

func TestARestoreEndsALeaseAndItsTokensAreSynced(t *testing.T) {
	table := newMeteredTable(wire.ModeLeased)
	table.start()
	grantedAt := table.clusterTime()
	table.mustTake(t, 20)
	table.time += second
	other := table.result(wire.StatusAllowed)
	other.Windows.Restore = 7
	table.After("other", &wire.Op{Kind: wire.Take, Key: "other", Cost: 1}, table.set, other)
	testutil.Equal(t, "a take after the restore", table.Before("p", takeOp(1), nil).Verdict, Pending)

	commit := table.sent[len(table.sent)-1]
	commit.SetResult(0, nil, &wire.Result{Status: wire.StatusError, Code: api.NotFound})
	commit.Finish()
	ops := table.answer()
	if op := ops[0]; len(ops) != 1 || op.Kind != wire.Sync || op.Cost != 20 || op.SpentAt != grantedAt ||
		!op.Receipt.IsFor("p", "k") || op.Check() != nil {
		t.Errorf("got %+v, want a sync of 20 tokens with the lease's receipt", ops)
	}
	testutil.Equal(t, "keys in memory", table.Stats().Keys, 0)
}
