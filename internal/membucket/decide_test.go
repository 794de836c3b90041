package membucket

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/testutil"
)

// localSet returns a strict policy with 10 tokens per second and the failure rule local.
func localSet() *api.SetInfo {
	set := leasedSet(10, 10)
	set.Mode, set.Unavailable = api.Strict, api.FailLocal
	return &set
}

func TestFailureRules(t *testing.T) {
	const decidedByNobody = api.FromStore
	for name, c := range map[string]struct {
		rule, enforcement uint8
		kind              api.Kind
		outage            time.Duration
		want              uint8
	}{
		"closed":            {rule: api.FailClosed, want: decidedByNobody},
		"open":              {rule: api.FailOpen, want: api.FromOpen},
		"local":             {rule: api.FailLocal, want: api.FromLocal},
		"local, but shadow": {rule: api.FailLocal, enforcement: api.Shadow, want: api.FromOpen},
		"peek":              {rule: api.FailLocal, kind: api.Peek, want: api.FromLocal},
		"refund":            {rule: api.FailOpen, kind: api.Refund, want: decidedByNobody},
		"about to expire":   {rule: api.FailOpen, outage: time.Minute - 1, want: api.FromOpen},
		"expired":           {rule: api.FailOpen, outage: time.Minute, want: decidedByNobody},
	} {
		t.Run(name, func(t *testing.T) {
			set := localSet()
			set.Unavailable, set.Enforcement, set.UnavailableFor = c.rule, c.enforcement, 60_000
			d := newTestTable().ApplyFailureRule("p", &api.Op{Kind: c.kind, Key: "k", Cost: 1}, set, c.outage)
			testutil.Equal(t, "source", d.Source, c.want)
			testutil.Equal(t, "allowed", d.Verdict == Allowed, c.want != decidedByNobody)
		})
	}
}

func TestLocalBucketLimitsTakesAndAcceptsRefunds(t *testing.T) {
	table, set := newTestTable(), localSet()
	take := func(cost int64) Verdict { return table.ApplyFailureRule("p", takeOp(cost), set, 0).Verdict }
	testutil.Equal(t, "the burst", take(10), Allowed)
	testutil.Equal(t, "one more", take(1), Denied)
	table.Refund("p", "k", api.SourceLocal, 2)
	testutil.Equal(t, "without an outage", table.Take("p", "k", 1).Verdict, Undecided)
	testutil.Equal(t, "the refunded tokens", take(2), Allowed)
}

func TestLocalPeekChecksEveryLimit(t *testing.T) {
	table, set := newTestTable(), localSet()
	set.Limits = append(set.Limits, api.LimitInfo{Rate: 1000, Per: second, Burst: 1000})
	// The second limit is tighter, relative to its burst, but the first has fewer tokens.
	levels := []api.LimitValues{{Remaining: 5, ResetAfter: 500_000}, {Remaining: 100, ResetAfter: 900_000}}
	table.Learn("p", takeOp(1), set, &api.Result{Limits: levels})
	for cost, want := range map[int64]Verdict{4: Allowed, 5: Allowed, 6: Denied} {
		d := table.ApplyFailureRule("p", &api.Op{Kind: api.Peek, Key: "k", Cost: cost}, set, 0)
		testutil.Equal(t, fmt.Sprint("verdict for ", cost), d.Verdict, want)
	}
}

func TestStoreAnswerReplacesTheLocalLevel(t *testing.T) {
	table, set := newTestTable(), localSet()
	table.ApplyFailureRule("p", takeOp(10), set, 0)
	table.Learn("p", takeOp(1), set, &api.Result{Limits: []api.LimitValues{{Remaining: 3, ResetAfter: 700_000}}})
	if d := table.ApplyFailureRule("p", takeOp(4), set, 0); d.Verdict != Denied || d.Remaining != 3 || d.RetryAfter != second/10 {
		t.Errorf("got %+v, want a denial for 100ms with 3 left", d)
	}
}

func TestIdleEntryLivesUntilItsLocalBucketIsFull(t *testing.T) {
	for mode, set := range map[string]api.SetInfo{"leased": leasedSet(1, 100), "soft": softSet(1, 100)} {
		table := newTestTable()
		set.Unavailable = api.FailLocal
		table.ApplyFailureRule("p", takeOp(100), &set, 0)
		if table.at(90 * second).tick(); table.Len() != 1 {
			t.Errorf("%s: the entry ended before its bucket was full", mode)
		}
		if table.at(200 * second).tick(); table.Len() != 0 {
			t.Errorf("%s: the entry remains although its bucket is full", mode)
		}
	}
}
