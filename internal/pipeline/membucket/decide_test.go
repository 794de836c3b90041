package membucket

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// localSet returns a strict policy with 10 tokens per second and on_unavailable: local.
func localSet() *wire.LimitSet {
	set := leasedSet(10, 10)
	set.Mode, set.OnUnavailable = wire.ModeStrict, wire.FailLocal
	return &set
}

func TestFallbacks(t *testing.T) {
	const decidedByNobody = wire.FromStore
	for name, c := range map[string]struct {
		rule        wire.Fallback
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
			d := newTestTable().AfterOutage("p", &wire.Op{Kind: c.kind, Key: "k", Cost: 1}, set, Outage{Length: c.outage})
			testutil.Equal(t, "source", d.Source, c.want)
			testutil.Equal(t, "allowed", d.Verdict == Allowed, c.want != decidedByNobody)
		})
	}
}

func TestLocalBucketLimitsTakesAndAcceptsRefunds(t *testing.T) {
	table, set := newTestTable(), localSet()
	take := func(cost int64) Verdict { return table.AfterOutage("p", takeOp(cost), set, Outage{}).Verdict }
	testutil.Equal(t, "the burst", take(10), Allowed)
	testutil.Equal(t, "one more", take(1), Denied)
	table.RefundLocal("p", "k", 2)
	testutil.Equal(t, "without an outage", table.Before("p", takeOp(1), nil).Verdict, Undecided)
	testutil.Equal(t, "the refunded tokens", take(2), Allowed)
}

func TestLocalPeekChecksEveryLimit(t *testing.T) {
	table, set := newTestTable(), localSet()
	set.Limits = append(set.Limits, wire.Limit{Rate: 1000, PerNS: second, Burst: 1000})
	// The second limit is tighter, relative to its burst, but the first has fewer tokens.
	levels := []wire.LimitValues{{Remaining: 5, ResetAfterUS: 500_000}, {Remaining: 100, ResetAfterUS: 900_000}}
	table.After("p", takeOp(1), set, &wire.Result{Limits: levels})
	for cost, want := range map[int64]Verdict{4: Allowed, 5: Allowed, 6: Denied} {
		d := table.AfterOutage("p", &wire.Op{Kind: wire.Peek, Key: "k", Cost: cost}, set, Outage{})
		testutil.Equal(t, fmt.Sprint("verdict for ", cost), d.Verdict, want)
	}
}

func TestStoreAnswerReplacesTheLocalLevel(t *testing.T) {
	table, set := newTestTable(), localSet()
	table.AfterOutage("p", takeOp(10), set, Outage{})
	table.After("p", takeOp(1), set, &wire.Result{Limits: []wire.LimitValues{{Remaining: 3, ResetAfterUS: 700_000}}})
	d := table.AfterOutage("p", takeOp(4), set, Outage{})
	testutil.Equal(t, "verdict", d.Verdict, Denied)
	testutil.Equal(t, "tokens left", d.Remaining, 3)
	testutil.Equal(t, "wait", d.RetryAfter.Duration(), 100*time.Millisecond)
}

func TestALocalBucketLivesUntilItIsFull(t *testing.T) {
	set := leasedSet(1, 100)
	set.OnUnavailable = wire.FailLocal
	w := newWorld(t, 1, set)
	table := w.newPeer().table
	table.AfterOutage("p", takeOp(100), &set, Outage{})
	w.run(90 * second)
	testutil.Equal(t, "keys before the bucket is full", table.Stats().Keys, 1)
	w.run(120 * second)
	testutil.Equal(t, "keys after that", table.Stats().Keys, 0)
}

func TestASoftKeyStartsAnOutageFromALowLevel(t *testing.T) {
	table, set := newTestTable(), softSet(10, 10)
	table.After("p", takeOp(7), &set, &wire.Result{Limits: []wire.LimitValues{{Remaining: 3, ResetAfterUS: 700_000}}})
	testutil.Equal(t, "more than is left", table.AfterOutage("p", takeOp(4), &set, Outage{}).Verdict, Denied)
	testutil.Equal(t, "the source of the rest", table.AfterOutage("p", takeOp(3), &set, Outage{}).Source, wire.FromSoft)
}

// A refund that memory can't cover retires the key's entry.
func TestAFailedRefundDoesNotRefillASoftBucket(t *testing.T) {
	table, set := newTestTable(), softSet(10, 10)
	testutil.Equal(t, "the burst", table.AfterOutage("p", takeOp(10), &set, Outage{}).Verdict, Allowed)
	refund := &wire.Op{Kind: wire.Refund, Key: "k", Cost: 1, RequestID: "r"}
	testutil.Equal(t, "the refund", table.Before("p", refund, &set).Verdict, Pending)
	table.sent[0].Finish() // without an answer
	testutil.Equal(t, "one more", table.AfterOutage("p", takeOp(1), &set, Outage{}).Verdict, Denied)
	table.tick()
	testutil.Equal(t, "the next sync", table.sent[len(table.sent)-1].Ops[0].Cost, 10)
}

func TestABucketInMemoryReportsWaitsOfCenturies(t *testing.T) {
	const day = wire.Span(24 * time.Hour)
	table, set := newTestTable(), localSet()
	set.Limits[0] = wire.Limit{Rate: 1, PerNS: int64(day), Burst: 300_000}
	take := func(cost int64) Decision { return table.AfterOutage("p", takeOp(cost), set, Outage{}) }
	testutil.Equal(t, "full after one take", take(1).ResetAfter, day)
	testutil.Equal(t, "full after 410 years of tokens", take(149_999).ResetAfter, 150_000*day)
	testutil.Equal(t, "the wait for the burst", take(300_000).RetryAfter, 150_000*day)
	testutil.Equal(t, "full after 820 years of tokens", take(150_000).ResetAfter, wire.MaxSpan)
}

func TestALocalAnswerNamesTheRevisionThatHasDecided(t *testing.T) {
	for name, c := range map[string]struct {
		keyBurst, newBurst int64 // the policy's own was 10
		limit, remaining   int64
	}{
		"only the rule is new":    {10, 10, 10, 2},
		"the limit is higher":     {10, 20, 20, 12},
		"the limit is lower":      {10, 5, 5, 0},
		"the key has an override": {100, 20, 100, 92},
	} {
		t.Run(name, func(t *testing.T) {
			table, own, ofKey := newTestTable(), softSet(1, 10), softSet(1, c.keyBurst)
			table.cfg.Policy = func(string) *wire.LimitSet { return &own }
			after := wire.LimitValues{Remaining: c.keyBurst - 7, ResetAfterUS: 7e6}
			table.After("p", takeOp(7), &ofKey, &wire.Result{Limits: []wire.LimitValues{after}})

			edited := localSet()
			edited.Revision, edited.Limits = own.Revision+1, softSet(1, c.newBurst).Limits
			d := table.AfterOutage("p", takeOp(1), edited, Outage{})
			testutil.Equal(t, "source", d.Source, wire.FromLocal)
			testutil.Equal(t, "revision", d.LastState.Set.Revision, edited.Revision)
			testutil.Equal(t, "limit", d.LastState.Set.Limits[0].Burst, c.limit)
			testutil.Equal(t, "remaining", d.Remaining, c.remaining)
		})
	}
}
