package membucket

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// localSet returns a strict policy with 10 tokens per second and the failure rule local.
func localSet() *wire.LimitSet {
	set := leasedSet(10, 10)
	set.Mode, set.OnUnavailable = wire.ModeStrict, wire.FailLocal
	return &set
}

func TestFailureRules(t *testing.T) {
	const decidedByNobody = wire.FromStore
	for name, c := range map[string]struct {
		rule        wire.FailureRule
		enforcement wire.Enforcement
		kind        wire.Kind
		outage      time.Duration
		want        wire.Source
	}{
		"closed":            {rule: wire.FailClosed, want: decidedByNobody},
		"open":              {rule: wire.FailOpen, want: wire.FromOpen},
		"local":             {rule: wire.FailLocal, want: wire.FromLocal},
		"local, but shadow": {rule: wire.FailLocal, enforcement: wire.EnforceShadow, want: wire.FromOpen},
		"peek":              {rule: wire.FailLocal, kind: wire.Peek, want: wire.FromLocal},
		"refund":            {rule: wire.FailOpen, kind: wire.Refund, want: decidedByNobody},
		"about to expire":   {rule: wire.FailOpen, outage: time.Minute - 1, want: wire.FromOpen},
		"expired":           {rule: wire.FailOpen, outage: time.Minute, want: decidedByNobody},
	} {
		t.Run(name, func(t *testing.T) {
			set := localSet()
			set.OnUnavailable, set.Enforcement, set.UnavailableForMS = c.rule, c.enforcement, 60_000
			d := newTestTable().DecideByFailureRule("p", &wire.Op{Kind: c.kind, Key: "k", Cost: 1}, set, c.outage)
			testutil.Equal(t, "source", d.Source, c.want)
			testutil.Equal(t, "allowed", d.Verdict == Allowed, c.want != decidedByNobody)
		})
	}
}

func TestLocalBucketLimitsTakesAndAcceptsRefunds(t *testing.T) {
	table, set := newTestTable(), localSet()
	take := func(cost int64) Verdict { return table.DecideByFailureRule("p", takeOp(cost), set, 0).Verdict }
	testutil.Equal(t, "the burst", take(10), Allowed)
	testutil.Equal(t, "one more", take(1), Denied)
	table.Refund("p", "k", api.SourceLocal, 2)
	testutil.Equal(t, "without an outage", table.DecideByModeIfKnown("p", "k", 1).Verdict, Undecided)
	testutil.Equal(t, "the refunded tokens", take(2), Allowed)
}

func TestLocalPeekChecksEveryLimit(t *testing.T) {
	table, set := newTestTable(), localSet()
	set.Limits = append(set.Limits, wire.Limit{Rate: 1000, PerNS: second, Burst: 1000})
	// The second limit is tighter, relative to its burst, but the first has fewer tokens.
	levels := []wire.LimitValues{{Remaining: 5, ResetAfterUS: 500_000}, {Remaining: 100, ResetAfterUS: 900_000}}
	table.Learn("p", takeOp(1), set, &wire.Result{Limits: levels})
	for cost, want := range map[int64]Verdict{4: Allowed, 5: Allowed, 6: Denied} {
		d := table.DecideByFailureRule("p", &wire.Op{Kind: wire.Peek, Key: "k", Cost: cost}, set, 0)
		testutil.Equal(t, fmt.Sprint("verdict for ", cost), d.Verdict, want)
	}
}

func TestStoreAnswerReplacesTheLocalLevel(t *testing.T) {
	table, set := newTestTable(), localSet()
	table.DecideByFailureRule("p", takeOp(10), set, 0)
	table.Learn("p", takeOp(1), set, &wire.Result{Limits: []wire.LimitValues{{Remaining: 3, ResetAfterUS: 700_000}}})
	d := table.DecideByFailureRule("p", takeOp(4), set, 0)
	testutil.Equal(t, "verdict", d.Verdict, Denied)
	testutil.Equal(t, "tokens left", d.Remaining, 3)
	testutil.Equal(t, "wait", d.RetryAfter, 100*time.Millisecond)
}

func TestIdleEntryLivesUntilItsLocalBucketIsFull(t *testing.T) {
	for mode, set := range map[string]wire.LimitSet{"leased": leasedSet(1, 100), "soft": softSet(1, 100)} {
		table := newTestTable()
		set.OnUnavailable = wire.FailLocal
		table.DecideByFailureRule("p", takeOp(100), &set, 0)
		if table.at(90 * second).tick(); table.Len() != 1 {
			t.Errorf("%s: the entry was removed before its bucket was full", mode)
		}
		if table.at(200 * second).tick(); table.Len() != 0 {
			t.Errorf("%s: the entry remains although its bucket is full", mode)
		}
	}
}
