package membucket

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// withQuota returns a set with 20 tokens a second in the limit "l", and 10,000 a day in "quota".
func withQuota(algorithm wire.Algorithm) *wire.LimitSet {
	set := windowSet(algorithm, 20)
	quota := wire.Limit{Name: "quota", Algorithm: wire.FixedWindow, Rate: 10_000, Burst: 10_000, PerNS: 86400 * second}
	set.Limits = append(set.Limits, quota)
	return set
}

// spendAlone takes 10 tokens a second without a sync, 106 in all. It ends in the middle of a window.
func spendAlone(s *soft) (now instant) {
	for range 106 {
		now += second / 10
		s.bucket.take(now, 1)
		s.bucket.standing(now)
	}
	return now
}

func TestALateSyncChargesEachLimitWhatItStillOwes(t *testing.T) {
	for _, tc := range []struct {
		algorithm wire.Algorithm
		failing   bool
		want      int64
	}{
		{wire.TokenBucket, false, 1},
		{wire.FixedWindow, false, 6},
		{wire.SlidingWindow, false, 3},
		{wire.FirstUseWindow, false, 3},
		{wire.FixedWindow, true, 0},
	} {
		table, s := newTestSoft(withQuota(tc.algorithm))
		s.failing = tc.failing
		table.at(spendAlone(s)).tick()
		op := table.sent[0].Ops[0]
		got := [3]int64{op.Cost, op.Costs.Of("quota", op.Cost), op.Costs.Of("l", op.Cost)}
		testutil.Equal(t, fmt.Sprint(tc, ": usage, quota and fast limit"), got, [3]int64{106, 106, tc.want})
	}
}

func TestALateSyncDoesNotPayForOtherProcesses(t *testing.T) {
	set := withQuota(wire.FixedWindow)
	table, s := newTestSoft(set)
	now := spendAlone(s)
	s.bucket.update(now, now, stateAt(now, set, 15, 9000))
	testutil.Equal(t, "tokens left", s.bucket.levels[0].tokens, 15-6)
	table.at(now).tick()
	testutil.Equal(t, "the cost", table.sent[0].Ops[0].Costs.Of("l", -1), 6)
}

func TestTheSyncAfterAnOverdueAnswerIsLate(t *testing.T) {
	table, s := newTestSoft(withQuota(wire.FixedWindow))
	now := spendAlone(s)
	r := Request{Ops: make([]wire.Op, 1), answered: []bool{true}, state: s.state, createdAt: now - second}
	s.noteAnswer(now, &r)
	table.at(now).tick()
	testutil.Equal(t, "the cost", table.sent[0].Ops[0].Costs.Of("l", -1), 6)
}

func TestAStoreThatStaysSlowIsChargedInFull(t *testing.T) {
	for _, lag := range []instant{second * 6 / 5, 4 * second} {
		table, s := newTestSoft(withQuota(wire.TokenBucket))
		now := spendAlone(s)
		for _, at := range []instant{now - lag, now} {
			s.noteAnswer(at, &Request{Ops: make([]wire.Op, 1), answered: []bool{true}, state: s.state, createdAt: at - lag})
		}
		table.at(now).tick()
		testutil.Equal(t, "named costs", table.sent[0].Ops[0].Costs, "")
	}
}

func TestAnEditDuringAnOutageLocksNobodyOut(t *testing.T) {
	_, s := newTestSoft(withQuota(wire.FixedWindow))
	now, raised := spendAlone(s), withQuota(wire.FixedWindow)
	raised.Limits[1].Rate, raised.Limits[1].Burst = 20_000, 20_000
	s.bucket.update(now, now, stateAt(now, raised, 15, 19_000))
	testutil.Equal(t, "tokens of the fast limit", s.bucket.levels[0].tokens, 15-6)
	testutil.Equal(t, "tokens of the quota", s.bucket.levels[1].tokens, 19_000-106)
}

func TestBeforeFormat8ALateSyncHasOneCost(t *testing.T) {
	for want, set := range map[int64]*wire.LimitSet{1: new(softSet(20, 20)), 106: withQuota(wire.TokenBucket)} {
		table, s := newTestSoft(set)
		table.cfg.Format = func() uint8 { return 7 }
		table.at(spendAlone(s)).tick()
		testutil.Equal(t, "the cost", table.sent[0].Ops[0].Cost, want)
		testutil.Equal(t, "named costs", table.sent[0].Ops[0].Costs, "")
	}
}

func TestASlidingWindowAllowsItsRateInAnOutage(t *testing.T) {
	set := windowSet(wire.SlidingWindow, 20)
	table, s := newTestSoft(set)
	s.bucket.update(1, 1, stateAt(1, set, 5))
	allowed := 0
	for now := instant(1); now < second; now += second / 100 {
		if table.at(now).AfterOutage("p", takeOp(1), set, 0).Verdict == Allowed {
			allowed++
		}
	}
	testutil.Between(t, "takes in the first second", allowed, 18, 20)
}

func TestALocalFirstUseWindowBeginsAnewAfterAPause(t *testing.T) {
	set := asWindow(softSet(5, 5), wire.FirstUseWindow, 6*second)
	set.Mode = wire.ModeStrict
	set.OnUnavailable = wire.FailLocal
	table := newTestTable()
	for _, step := range []struct{ at, cost, retry int64 }{
		{0, 1, 0}, {2, 4, 0}, {3, 1, 3}, {7, 5, 0}, {12, 1, 1}, {13, 1, 0}, {40, 1, 0}, {45, 4, 0}, {45, 1, 1},
	} {
		d := table.at(instant(1+step.at*second)).AfterOutage("p", takeOp(step.cost), &set, 0)
		testutil.Equal(t, fmt.Sprint(step, ": allowed"), d.Verdict == Allowed, step.retry == 0)
		testutil.Equal(t, fmt.Sprint(step, ": the wait"), d.RetryAfter.Duration(), time.Duration(step.retry*second))
	}
}

func TestAFirstUseWindowThatHasNotBegunIsSyncedBeforeItCanEnd(t *testing.T) {
	_, s := newTestSoft(withQuota(wire.FirstUseWindow))
	testutil.Equal(t, "the time until the sync", s.untilSync(1), time.Second/2)
}
