package membucket

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// These guesses matter only in special cases. bench/fleet tests those that show under a steady load.

const milli = second / 1000

// stateAt returns an answer of the cluster, in which all limits are full again a second later.
func stateAt(now instant, set *wire.LimitSet, remaining ...int64) *BucketState {
	res := wire.Result{Commit: api.Commit{Index: uint64(now), TimeNS: uint64(now)}}
	for _, n := range remaining {
		res.Limits = append(res.Limits, wire.LimitValues{Remaining: n, ResetAfterUS: 1_000_000})
	}
	return newBucketState(set, &res)
}

func windowSet(algorithm wire.Algorithm, perSecond int64) *wire.LimitSet {
	return new(asWindow(softSet(perSecond, perSecond), algorithm, second))
}

// newTestSoft returns an entry that is in touch with the cluster.
func newTestSoft(set *wire.LimitSet) (*testTable, *soft) {
	table := newTestTable()
	s := table.addReady(set).spender.(*soft)
	s.trip = time.Millisecond
	return table, s
}

func TestOnlyAProcessInTouchDeniesOnAGuess(t *testing.T) {
	const now = 100 * second
	for name, tc := range map[string]struct {
		prepare func(*soft)
		want    Verdict
	}{
		"in touch":               {func(*soft) {}, Denied},
		"the others take little": {func(s *soft) { s.theirs = 0.2; s.reported = 1000 }, Allowed},
		"a sync has failed":      {func(s *soft) { s.failing = true }, Allowed},
		"a sync is overdue":      {func(s *soft) { s.sync(now-second, unsynced{{tokens: 50}}) }, Allowed},
		"the clock stands still": {func(s *soft) { s.trip = 0 }, Allowed},
		"a sync is overdue after a long outage": {func(s *soft) {
			s.noteAnswer(now, &Request{Ops: make([]wire.Op, 1), answered: []bool{true}, state: s.state})
			s.sync(now-2*second, unsynced{{tokens: 50}})
		}, Allowed},
	} {
		_, s := newTestSoft(windowSet(wire.FixedWindow, 100))
		s.others = others{theirs: 10, shortUntil: now + second}
		s.reported = 50
		tc.prepare(s)
		testutil.Equal(t, name, s.take(now, 1).Verdict, tc.want)
	}
}

func TestOnlyTheStoreSaysWhenASlidingWindowHasSeveralTokens(t *testing.T) {
	set := windowSet(wire.SlidingWindow, 100)
	_, s := newTestSoft(set)
	s.bucket.update(second, second, stateAt(second, set, 3))
	s.others = others{theirs: 10, shortUntil: 2 * second}
	testutil.Equal(t, "a take of 10", s.take(second, 10).Verdict, Undecided)
}

func TestASurgeIsSyncedOnceItHasSpentANoticeablePart(t *testing.T) {
	table, s := newTestSoft(windowSet(wire.FixedWindow, 3200))
	takes := 0
	for len(table.sent) == 0 && s.take(second, 1).Verdict == Allowed {
		takes++
	}
	testutil.Equal(t, "takes until the sync", takes, 100)
}

func TestAnOldSurgeDoesNotHideTheNext(t *testing.T) {
	_, s := newTestSoft(windowSet(wire.FixedWindow, 100))
	s.usual = 100
	for range 30 {
		s.noteAnswer(second, &Request{Ops: make([]wire.Op, 1), answered: []bool{true}, state: s.state})
	}
	testutil.Between(t, "tokens until a sync", s.syncStep(100), 1, 10)
}

func TestAProcessThatGotNothingDoesNotStarve(t *testing.T) {
	_, s := newTestSoft(windowSet(wire.FixedWindow, 100))
	s.others = others{theirs: 800, shortUntil: 2 * second}
	s.luck = 0.99
	testutil.Equal(t, "a take from a full window", s.take(second, 1).Verdict, Allowed)
}

func TestOnlyALastingFallOrAnEmptyLimitIsAShortage(t *testing.T) {
	set := windowSet(wire.FixedWindow, 1000)
	for name, tc := range map[string]struct {
		apart  instant
		levels []int64
		want   bool
	}{
		"one steep fall":             {100 * milli, []int64{1000, 990, 100}, false},
		"two steep falls":            {100 * milli, []int64{1000, 990, 500, 100}, true},
		"one fall to nothing":        {100 * milli, []int64{1000, 990, 0}, true},
		"small falls within moments": {milli, []int64{1000, 980, 960, 940}, false},
	} {
		var o others
		var now instant
		for _, left := range tc.levels {
			now += tc.apart
			o.observe(now, stateAt(now, set, left), 1, syncPause)
		}
		testutil.Equal(t, name, o.compete(now), tc.want)
	}
}

func TestOthersThatHaveStoppedAreForgotten(t *testing.T) {
	set := windowSet(wire.FixedWindow, 1000)
	o := others{theirs: 500}
	for i := range int64(60) {
		o.observe(1, stateAt(1, set, 900-i), 1, syncPause)
	}
	testutil.Equal(t, "the process is alone", o.alone, true)
}

func TestWhatTheStoreDecidesForAProcessIsNotTheOthers(t *testing.T) {
	set := windowSet(wire.FixedWindow, 100)
	for _, kind := range []wire.Kind{wire.Take, wire.Reserve} {
		o := others{last: stateAt(1, set, 90)}
		o.excludeOwn(&wire.Op{Kind: kind, Cost: 40}, &wire.Result{Status: wire.StatusAllowed})
		o.observe(milli, stateAt(milli, set, 50), 0, syncPause)
		testutil.Equal(t, "the others' part after a "+kind.String(), o.ratio(), 0)
	}
}

func TestTheLateSyncsOfOthersAreNoFlood(t *testing.T) {
	set := withQuota(wire.FixedWindow)
	testutil.Equal(t, "spent", spentBetween(stateAt(1, set, 15, 9000), stateAt(1, set, 12, 8000), 0), 3)
}

// newTestLeased returns an entry, and a request to which the cluster has said that it has no tokens.
func newTestLeased(set wire.LimitSet) (*leased, *Request) {
	set.Mode = wire.ModeLeased
	set.LeaseTTLMS = 5000
	l := newTestTable().addReady(&set).spender.(*leased)
	return l, &Request{createdAt: second, cost: 1, state: stateAt(second, &set, 0)}
}

func TestAScarceLeaseEndsInTimeForItsReport(t *testing.T) {
	l, r := newTestLeased(*windowSet(wire.FixedWindow, 100))
	const now, windowEnd = second + 10*milli, 2 * second
	l.noteScarcity(now, r)
	testutil.Between(t, "the end", l.mustCloseAt(now), windowEnd-50*milli, windowEnd-10*milli)
	l.noteScarcity(r.createdAt, r)
	testutil.Equal(t, "its life if the clock stands still", l.mustCloseAt(now).sub(now), forever)
}

func TestTokensGatherOnlyForAWhileAfterALostRace(t *testing.T) {
	l, r := newTestLeased(softSet(2, 2))
	l.demand.add(second, time.Second, 1000)
	l.lastDenial = newDenial(1, r, wire.SpanOf(time.Minute))
	l.noteScarcity(second, r)
	testutil.Equal(t, "after a retry that came too early", l.gathering(second), 0)
	l.lastDenial = newDenial(1, r, wire.SpanOf(time.Millisecond))
	l.noteScarcity(second, r)
	testutil.Equal(t, "after a lost race", l.gathering(second), gatherFor)
	testutil.Equal(t, "the tokens to ask of a slow bucket", l.gatheredNeed(second, 1), 1)
	testutil.Equal(t, "much later", l.gathering(10*second), 0)
}

func TestProcessesStillCompeteInTheWindowAfterAnEmptyOne(t *testing.T) {
	set := new(asWindow(softSet(500, 500), wire.FixedWindow, 10*second))
	var o others
	for i, left := range []int64{300, 0, 400, 200, 50} {
		now := instant(1 + i*100*milli)
		o.observe(now, stateAt(now, set, left), 10, time.Second)
	}
	testutil.Equal(t, "they compete", o.compete(10*second), true)
}
