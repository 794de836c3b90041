package membucket

import (
	"context"
	"fmt"
	"math/rand/v2"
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

// addReady adds an entry for the key "k", which needs no first sync.
func (t *Table) addReady(set *wire.LimitSet) *entry {
	e := t.add(1, "p", "k", newBucketState(set, nil))
	if s, ok := e.spender.(*soft); ok {
		s.ready = true
	}
	return e
}

// makeHot tells the table that the cluster has decided many takes of a key.
func (t *testTable) makeHot(policy, key string, set *wire.LimitSet) {
	for range hotTakes {
		res := wire.Result{Status: wire.StatusAllowed, Limits: []wire.LimitValues{{Remaining: 9}}}
		t.After(policy, &wire.Op{Kind: wire.Take, Key: key, Cost: 1}, set, &res)
	}
}

func TestHotKeysAreFoundAmongManyQuietOnes(t *testing.T) {
	const quietKeys, hotKeys, takesPerSecond = 100_000, 500, 30_000 // a third of them for the hot keys
	table, set := newTestTable(), softSet(10, 10)
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	res := wire.Result{Status: wire.StatusAllowed, Limits: []wire.LimitValues{{Remaining: 9}}}
	for i := range 3 * takesPerSecond {
		key := fmt.Sprint("quiet", rng.IntN(quietKeys))
		if i%3 == 0 {
			key = fmt.Sprint("busy", i/3%hotKeys)
		}
		table.at(table.time+second/takesPerSecond).After("p", &wire.Op{Kind: wire.Take, Key: key, Cost: 1}, &set, &res)
	}
	found := 0
	for i := range hotKeys {
		if table.find("p", fmt.Sprint("busy", i)) != nil {
			found++
		}
	}
	testutil.Between(t, "busy keys in memory", found, hotKeys*95/100, hotKeys)
	testutil.Between(t, "quiet keys in memory", table.Stats().Keys-found, 0, quietKeys/1000)
}

func TestEachPolicyKeepsAShareOfTheTable(t *testing.T) {
	table, set := newTestTable(), softSet(10, 10)
	for i := range maxKeys/2 + 1 {
		table.makeHot("greedy", fmt.Sprint(i), &set)
	}
	testutil.Equal(t, "keys", table.Stats().Keys, maxKeys/2)
	testutil.Equal(t, "a further key", table.AfterOutage("greedy", takeOp(1), &set, Outage{}).Verdict, Undecided)
	table.makeHot("soft", "k", &set)
	testutil.Equal(t, "another soft policy", table.Before("soft", takeOp(1), &set).Verdict, Pending)
	table.makeHot("local", "k", localSet())
	testutil.Equal(t, "another local policy", table.AfterOutage("local", takeOp(10), localSet(), Outage{}).Verdict, Denied)
	testutil.Equal(t, "full policies", fmt.Sprint(table.Stats().FullPolicies), "[greedy]")

	table.at(61 * second).tick()
	testutil.Equal(t, "after idle keys have left", table.AfterOutage("greedy", takeOp(1), &set, Outage{}).Verdict, Allowed)
	testutil.Equal(t, "full policies then", len(table.Stats().FullPolicies), 0)
}

func TestAClosedTableStaysEmpty(t *testing.T) {
	table, set := newTestTable(), softSet(10, 10)
	set.OnUnavailable = wire.FailLocal
	table.makeHot("p", "k", &set)
	table.Close(noWait())
	table.makeHot("p", "k", &set)
	testutil.Equal(t, "verdict", table.AfterOutage("p", takeOp(1), &set, Outage{}).Verdict, Undecided)
	testutil.Equal(t, "keys", table.Stats().Keys, 0)
}

func TestKeysFromBeforeAnOutageLeaveRoomForOthers(t *testing.T) {
	table, set := newTestTable(), localSet()
	for i := range maxKeys / 2 {
		op := wire.Op{Kind: wire.Take, Key: fmt.Sprint(i), Cost: 1}
		table.After("p", &op, set, &wire.Result{Limits: []wire.LimitValues{{Remaining: 9}}})
	}
	testutil.Equal(t, "keys", table.Stats().Keys, maxKeys/4)
	testutil.Equal(t, "verdict for a new key", table.AfterOutage("p", takeOp(1), set, Outage{}).Verdict, Allowed)
}

// The cluster decides takes of strict policies, and of those that are not enforced.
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
		table.makeHot("p", name, &set)
		testutil.Equal(t, name+": keys", table.Stats().Keys, 0)
	}
}

func TestCloseWaitsForTheFinalSyncUntilItsDeadline(t *testing.T) {
	const timeout = time.Minute
	for _, latency := range []time.Duration{time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			table := NewTable(Config{Clock: newTestTable(), Send: func(r *Request) {
				time.AfterFunc(latency, r.Finish)
			}})
			table.AfterOutage("p", takeOp(1), new(softSet(10, 10)), Outage{})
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
		testutil.Equal(t, "verdict", table.AfterOutage("p", takeOp(10), &set, Outage{}).Verdict, want)
	}
}
