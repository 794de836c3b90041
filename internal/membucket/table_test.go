package membucket

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// testTable is a table whose requests nobody answers. Its clock moves only with at, and has no timers.
type testTable struct {
	*Table
	time instant
	sent []*Request
}

func newTestTable() *testTable {
	t := &testTable{time: 1}
	t.Table = NewTable(Config{Clock: t, Send: func(r *Request) { t.sent = append(t.sent, r) }})
	return t
}

func (t *testTable) Now() time.Duration                     { return time.Duration(t.time - 1) }
func (t *testTable) AfterFunc(time.Duration, func()) func() { return func() {} }

// tick maintains all entries, as their timers would.
func (t *testTable) tick() {
	for _, e := range t.entries.Range {
		e.(*entry).runMaintenance()
	}
}

// at sets the clock.
func (t *testTable) at(now instant) *testTable {
	t.time = now
	return t
}

// noWait returns a context that has ended.
func noWait() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func takeOp(cost int64) *wire.Op { return &wire.Op{Kind: wire.Take, Key: "k", Cost: cost} }

func TestAFullTableRejectsNewKeys(t *testing.T) {
	table, set := newTestTable(), softSet(10, 10)
	for i := range maxEntries {
		table.add(1, "p", fmt.Sprint(i), &set, nil)
	}
	testutil.Equal(t, "verdict of a full table", table.DecideByMode("p", takeOp(1), &set).Verdict, Undecided)
	table.at(60 * second).tick()
	testutil.Equal(t, "verdict after idle keys have left", table.DecideByMode("p", takeOp(1), &set).Verdict, Allowed)
	table.Close(noWait())
	testutil.Equal(t, "verdict of a closed table", table.DecideByMode("p", takeOp(1), &set).Verdict, Undecided)
	testutil.Equal(t, "keys of a closed table", table.Len(), 0)
}

func TestKeysFromBeforeAnOutageLeaveRoomForOthers(t *testing.T) {
	table, set := newTestTable(), softSet(10, 10)
	set.Mode, set.OnUnavailable = wire.ModeStrict, wire.FailLocal
	for i := range maxEntries {
		op := wire.Op{Kind: wire.Take, Key: fmt.Sprint(i), Cost: 1}
		table.Learn("p", &op, &set, &wire.Result{Limits: []wire.LimitValues{{Remaining: 9}}})
	}
	testutil.Equal(t, "verdict for a new key", table.DecideByFailureRule("p", takeOp(1), &set, 0).Verdict, Allowed)
}

// The store decides takes of strict policies, and of those that are not enforced.
func TestStrictAndShadowPoliciesHaveNoEntry(t *testing.T) {
	table := newTestTable()
	for name, change := range map[string]func(*wire.LimitSet){
		"strict": func(s *wire.LimitSet) { s.Mode = wire.ModeStrict },
		"shadow": func(s *wire.LimitSet) { s.Enforcement = wire.EnforceShadow },
		"off":    func(s *wire.LimitSet) { s.Enforcement = wire.EnforceOff },
		"empty":  func(s *wire.LimitSet) { s.Limits = nil },
	} {
		set := leasedSet(10, 10)
		change(&set)
		if table.add(1, "p", name, &set, nil) != nil {
			t.Errorf("%s: an entry was created", name)
		}
	}
}

func TestCloseWaitsForTheFinalSyncUntilItsDeadline(t *testing.T) {
	const timeout = time.Minute
	for _, latency := range []time.Duration{time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			table := NewTable(Config{Clock: newTestTable(), Send: func(r *Request) {
				time.AfterFunc(latency, r.Finish)
			}})
			table.DecideByMode("p", takeOp(1), new(softSet(10, 10)))
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			began := time.Now()
			table.Close(ctx)
			if got, want := time.Since(began), min(latency, timeout); got != want {
				t.Errorf("Close took %v, want %v", got, want)
			}
		})
	}
}

// A drained node stops leasing again when it shuts down, and keeps answering in the meantime.
func TestStoppingTwiceDoesNotRefillLocalBuckets(t *testing.T) {
	table, set := newTestTable(), softSet(10, 10)
	set.OnUnavailable = wire.FailLocal
	for _, want := range []Verdict{Allowed, Denied} {
		table.StopSpending(noWait())
		testutil.Equal(t, "verdict", table.DecideByFailureRule("p", takeOp(10), &set, 0).Verdict, want)
	}
}
