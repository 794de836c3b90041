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
		{wire.SlidingWindow, true, 0},
		{wire.FirstUseWindow, true, 0},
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

func TestARenameDuringAnOutageLocksNobodyOut(t *testing.T) {
	table, s := newTestSoft(windowSet(wire.TokenBucket, 20))
	table.at(spendAlone(s)).tick()
	testutil.Equal(t, "the cost for an unknown name", table.sent[0].Ops[0].Cost, 1)

	_, s = newTestSoft(windowSet(wire.TokenBucket, 20))
	now, renamed := spendAlone(s), windowSet(wire.FixedWindow, 20)
	renamed.Limits[0].Name = "new"
	s.bucket.update(now, now, stateAt(now, renamed, 15))
	testutil.Equal(t, "tokens left", s.bucket.levels[0].tokens, 15-1)
}

func TestInAnOutageASlidingWindowGivesTokensBackOnlyAtASteadyPace(t *testing.T) {
	for _, tc := range []struct {
		name            string
		leftAtFirst     int64
		steadyFor       instant
		wasEmpty        bool
		takes, expected int
	}{
		{"within the limit", 5, second, false, 16, 16},
		{"a new caller", 9, second / 4, false, 16, 16},
		{"a flood", 5, second, false, 100, 5},
		{"after a burst", 5, second / 2, false, 16, 16},
		{"after a flood", 5, second, true, 16, 5},
	} {
		set, table := windowSet(wire.SlidingWindow, 20), newTestTable()
		table.at(1).remember("p", "k", stateAt(1, set, tc.leftAtFirst))
		if tc.wasEmpty {
			table.at(second/2).remember("p", "k", stateAt(second/2, set, 0))
		}
		start := 1 + tc.steadyFor
		table.at(start).remember("p", "k", stateAt(start, set, 5))
		allowed := 0
		for i := range tc.takes {
			now := start + max(second/3, instant(i*second/tc.takes)) // the first takes have waited for the cluster
			if table.at(now).AfterOutage("p", takeOp(1), set, Outage{}).Verdict == Allowed {
				allowed++
			}
		}
		testutil.Between(t, tc.name, allowed, tc.expected, tc.expected+1)
	}
}

func TestAWindowPaysNothingForAnOutageOnlyIfItMayBeTheWrongOne(t *testing.T) {
	for _, tc := range []struct {
		name            string
		algorithm       wire.Algorithm
		per, outage     int64 // seconds, at one token a second
		takes, expected int64
		others          float64
		wasEmpty        bool
	}{
		{"within the limit", wire.FirstUseWindow, 60, 30, 25, 0, 0, false},
		{"twice the pace", wire.FirstUseWindow, 60, 20, 40, 20, 0, false},
		{"a flood with denials", wire.FirstUseWindow, 60, 50, 200, 60, 0, false},
		{"a flood before the outage", wire.FirstUseWindow, 60, 30, 25, 25, 0, true},
		{"one of three processes", wire.FirstUseWindow, 60, 30, 25, 0, 2, false},
		{"a short outage", wire.FirstUseWindow, 600, 30, 25, 0, 0, false},
		{"within a fixed window", wire.FixedWindow, 60, 30, 25, 25, 0, false},
		{"beyond a fixed window", wire.FixedWindow, 60, 90, 45, 0, 0, false},
		{"beyond a quota", wire.FixedWindow, 3600, 4000, 100, 9, 0, false},
	} {
		set := asWindow(softSet(tc.per, tc.per), tc.algorithm, tc.per*second)
		table, s := newTestSoft(&set)
		s.theirs = tc.others
		if tc.wasEmpty {
			table.remember("p", "k", stateAt(1, &set, 0))
		}
		for i := range tc.takes {
			table.at(instant(1+i*tc.outage*second/tc.takes)).AfterOutage("p", takeOp(1), &set, Outage{})
		}
		table.at(instant(1 + tc.outage*second)).tick()
		testutil.Equal(t, tc.name, table.sent[0].Ops[0].Costs.Of("l", -1), tc.expected)
	}
}

func TestASlidingWindowDoesNotWaitForASilentStore(t *testing.T) {
	set := windowSet(wire.SlidingWindow, 20)
	_, s := newTestSoft(set)
	s.bucket.update(1, 1, stateAt(1, set, 1))
	s.ready = true
	s.sync(1, nil)
	for _, now := range []instant{second / 20, second / 8} {
		testutil.Equal(t, "a take before the sync is overdue", s.take(now, 1).Verdict, Allowed)
	}
	testutil.Equal(t, "a large take after that", s.take(second/4, 20).Verdict, Denied)
}

func TestASlidingWindowGuessesNoMoreThanItCanHave(t *testing.T) {
	set := windowSet(wire.SlidingWindow, 20)
	_, s := newTestSoft(set)
	paused := stateAt(1, set, 0)
	paused.Values[0].RetryAfterUS = paused.Values[0].ResetAfterUS
	s.bucket.update(1, 1, paused)
	s.failing = true
	testutil.Equal(t, "before the store's retry time", s.take(second/2, 1).Verdict, Denied)
	testutil.Equal(t, "tokens left much later", s.take(10*second, 1).Remaining, 19)
}

func TestTheTimeOfAnOutageExcusesTokensOnlyOnce(t *testing.T) {
	const now = 30 * second
	set := asWindow(softSet(60, 60), wire.FirstUseWindow, 60*second)
	answer := func(s *soft) {
		s.noteAnswer(now, &Request{Ops: make([]wire.Op, 1), answered: []bool{true}, state: s.state})
		s.failing = true
	}
	for name, tc := range map[string]struct {
		steps func(*soft)
		want  int64
	}{
		"nothing else":        {func(s *soft) { s.take(now, 1) }, 30},
		"a sync in transit":   {func(s *soft) { s.inTransit = 10; s.take(now, 1) }, 20},
		"then a sync":         {func(s *soft) { s.take(now, 1); s.maintain(now) }, 0},
		"then an answer":      {func(s *soft) { s.take(now, 1); s.bucket.update(now, now, s.state) }, 0},
		"a denial":            {func(s *soft) { s.take(1, 1); s.take(1, 60); s.take(now, 1) }, 0},
		"an earlier denial":   {func(s *soft) { s.noteDenial(now-61*second, Decision{Verdict: Denied}); answer(s); s.take(now, 1) }, 30},
		"a sync that is calm": {func(s *soft) { s.failing = false; s.sync(now, nil); s.take(now, 1) }, 0},
	} {
		_, s := newTestSoft(&set)
		s.answeredFor = 0
		s.failing = true
		tc.steps(s)
		testutil.Equal(t, name, s.bucket.levels[0].excused, tc.want)
	}
}

func TestALocalFirstUseWindowBeginsAnewAfterAPause(t *testing.T) {
	set := asWindow(softSet(5, 5), wire.FirstUseWindow, 6*second)
	set.Mode = wire.ModeStrict
	set.OnUnavailable = wire.FailLocal
	table := newTestTable()
	for _, step := range []struct{ at, cost, retry int64 }{
		{0, 1, 0}, {2, 4, 0}, {3, 1, 3}, {7, 5, 0}, {12, 1, 1}, {13, 1, 0}, {40, 1, 0}, {45, 4, 0}, {45, 1, 1},
	} {
		d := table.at(instant(1+step.at*second)).AfterOutage("p", takeOp(step.cost), &set, Outage{})
		testutil.Equal(t, fmt.Sprint(step, ": allowed"), d.Verdict == Allowed, step.retry == 0)
		testutil.Equal(t, fmt.Sprint(step, ": the wait"), d.RetryAfter.Duration(), time.Duration(step.retry*second))
	}
}

func TestAFirstUseWindowThatHasNotBegunIsSyncedBeforeItCanEnd(t *testing.T) {
	_, s := newTestSoft(withQuota(wire.FirstUseWindow))
	testutil.Equal(t, "the time until the sync", s.untilSync(1), time.Second/2)
}
