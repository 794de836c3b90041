package check

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
)

// handmade returns the oracle of a shard that owns all slots.
func handmade() *oracle {
	o := newOracle(1)
	o.own([]slotRange{{0, slotCount - 1, 1}})
	return o
}

// decides applies an operation after all expired holds are settled, and returns its outcome.
func (o *oracle) decides(ns uint64, op logOp) string {
	o.advance(ns)
	o.expire(settledEntry + settledOp)
	if op.set == nil {
		op.set = noLimits
	}
	candidates := o.apply(&op)
	o.settle([]*place{{op: &op}}, candidates)
	out := candidates[0].outcomes[0]
	a := out.answer
	switch {
	case len(candidates) != 1:
		return fmt.Sprintf("%d ways", len(candidates))
	case a == nil:
		return fmt.Sprintf("%s %s", out.verdict, out.code)
	case op.actsOnHold():
		return fmt.Sprintf("%s %d -%d +%d", out.verdict, a.Committed, a.Given, a.Charged)
	}
	text := out.verdict.String()
	for _, l := range a.Limits {
		text += fmt.Sprintf(" %d/%d/%d", l.Remaining, l.RetryAfterMS, l.ResetAfterMS)
	}
	return text
}

func id(n byte) (id [16]byte) {
	id[0], id[1], id[15] = byte(slotOf("k")>>8), byte(slotOf("k")), n
	return id
}

func TestTheOracleOfHoldsMatchesValuesCalculatedByHand(t *testing.T) {
	const s = 1_000_000_000
	bucket := one(1, 1, time.Second, 10)
	window := resolve(&api.Policy{Name: "w", Revision: 1, Limits: []api.Limit{
		{Name: "l", Algorithm: "sliding_window", Rate: 10, Per: api.Duration(10 * time.Second)},
	}})
	slots := resolve(&api.Policy{Name: "s", Revision: 1, Limits: []api.Limit{{Name: "c", Algorithm: "concurrency", Max: 2}}})
	fewer := resolve(&api.Policy{Name: "s", Revision: 2, Limits: []api.Limit{{Name: "c", Algorithm: "concurrency", Max: 1}}})
	tokens := resolve(&api.Policy{Name: "s", Revision: 3, Limits: []api.Limit{
		{Name: "c", Rate: 1, Per: api.Duration(time.Second), Burst: 5},
	}})
	makes := func(kind OpKind, set *limitSet, n byte, cost, ttl int64, rule byte) logOp {
		return logOp{kind: kind, set: set, key: "k", hold: id(n), cost: cost, ttl: ttl, rule: rule}
	}
	acts := func(kind OpKind, n byte, cost int64) logOp { return logOp{kind: kind, hold: id(n), cost: cost} }
	takes := func(set *limitSet, cost int64) logOp { return logOp{kind: Take, set: set, key: "k", cost: cost} }
	o := handmade()
	for i, step := range []struct {
		at   uint64
		op   logOp
		want string
	}{
		{0, makes(Reserve, bucket, 1, 6, 60_000, 0), "allowed 4/0/6000"},
		{0, makes(Reserve, bucket, 1, 6, 60_000, 0), "known 4/0/6000"},
		{0, makes(Reserve, bucket, 1, 5, 60_000, 0), "refused request-id-reused"},
		{0, makes(Reserve, bucket, 2, 6, 60_000, 0), "denied 4/2000/6000"},
		{0, acts(Commit, 1, 2), "settled 2 -4 +0"},
		{0, acts(Commit, 1, 2), "known 2 -4 +0"},
		{0, acts(Commit, 1, 3), "refused already-settled"},
		{0, acts(Cancel, 1, 0), "refused already-settled"},
		{0, acts(Release, 1, 0), "refused not-found"},
		{0, acts(Commit, 9, 1), "refused not-found"},
		{0, takes(bucket, 1), "allowed 7/0/3000"},
		// A commit can make a debt of up to one burst.
		{0, makes(Reserve, bucket, 3, 1, 60_000, 0), "allowed 6/0/4000"},
		{0, acts(Commit, 3, 100), "settled 17 -0 +16"},
		{0, takes(bucket, 1), "denied 0/11000/20000"},
		// A full bucket gets nothing back when a reservation expires.
		{20 * s, makes(Reserve, bucket, 4, 3, 1000, 1), "allowed 7/0/3000"},
		{20*s + 999_999_999, takes(bucket, 7), "allowed 0/0/9001"},
		{21 * s, takes(bucket, 4), "allowed 0/0/10000"},
		{21 * s, acts(Cancel, 4, 0), "known 0 -3 +0"},
		{21 * s, makes(Reserve, bucket, 5, 0, 1000, 1), "refused invalid-request"},
		{40 * s, makes(Reserve, bucket, 5, 4, 60_000, 1), "allowed 6/0/4000"},
		{50 * s, acts(Cancel, 5, 0), "settled 4 -0 +0"},
		// This reservation is committed when it expires.
		{50 * s, makes(Reserve, bucket, 6, 4, 1, 0), "allowed 6/0/4000"},
		{51 * s, acts(Commit, 6, 4), "known 4 -0 +0"},
		{51 * s, acts(Cancel, 6, 0), "refused already-settled"},
		{351 * s, acts(Commit, 6, 4), "refused not-found"}, // five minutes later
		// A reset removes reservations.
		{400 * s, makes(Reserve, bucket, 7, 4, 60_000, 0), "allowed 6/0/4000"},
		{400 * s, logOp{kind: Reset, set: bucket, key: "k"}, "reset "},
		{400 * s, acts(Commit, 7, 4), "refused not-found"},
		// A window gets tokens back only if it was charged.
		{500 * s, makes(Reserve, window, 11, 4, 60_000, 0), "allowed 6/0/20000"},
		{500 * s, makes(Reserve, window, 12, 2, 60_000, 0), "allowed 4/0/20000"},
		{500 * s, makes(Reserve, window, 13, 2, 60_000, 0), "allowed 2/0/20000"},
		{500 * s, acts(Cancel, 11, 0), "settled 0 -4 +0"},
		{510 * s, acts(Cancel, 12, 0), "settled 0 -2 +0"},
		{510 * s, logOp{kind: Peek, set: window, key: "k"}, "told 8/0/10000"},
		{520 * s, acts(Cancel, 13, 0), "settled 2 -0 +0"},
		// Permits.
		{600 * s, makes(Acquire, bucket, 20, 1, 1000, 0), "refused invalid-request"},
		{600 * s, makes(Reserve, slots, 20, 1, 1000, 0), "refused permit-required"},
		{600 * s, makes(Acquire, slots, 21, 1, 3000, 0), "allowed 1/0/3000"},
		{600 * s, makes(Acquire, slots, 22, 7, 5000, 0), "allowed 0/0/5000"},
		{600 * s, makes(Acquire, slots, 23, 1, 1000, 0), "denied 0/3000/5000"},
		{601 * s, acts(Renew, 21, 0), "refused invalid-request"},
		{601 * s, logOp{kind: Renew, hold: id(21), ttl: 9000}, "renewed 0 -0 +0"},
		{601 * s, makes(Acquire, slots, 23, 1, 1000, 0), "denied 0/4000/9000"},
		{601 * s, makes(Acquire, fewer, 23, 1, 1000, 0), "denied 0/9000/9000"},
		{605*s - 1, makes(Acquire, slots, 23, 1, 1000, 0), "denied 0/1/5001"},
		{605 * s, logOp{kind: Renew, hold: id(22), ttl: 9000}, "refused already-settled"},
		{605 * s, makes(Acquire, slots, 24, 1, 1000, 0), "allowed 0/0/5000"},
		{605 * s, acts(Release, 22, 0), "known 0 -0 +0"},
		{605 * s, acts(Release, 24, 0), "settled 0 -0 +0"},
		{605 * s, acts(Release, 24, 0), "known 0 -0 +0"},
		{605 * s, acts(Commit, 24, 0), "refused not-found"},
		// If a concurrency limit becomes a token bucket, its permits count as taken tokens.
		{606 * s, takes(tokens, 2), "allowed 2/0/3000"},
	} {
		if got := o.decides(step.at, step.op); got != step.want {
			t.Errorf("step %d, %s %d at %d ns: got %s, want %s", i, step.op.kind, step.op.hold[15], step.at, got, step.want)
		}
	}
}

// There is a limit on how many one entry settles.
func TestTheOldestExpiredHoldsAreSettledFirst(t *testing.T) {
	o := handmade()
	set := one(1, 1, time.Hour, 100)
	for n := range byte(10) {
		o.decides(0, logOp{kind: Reserve, set: set, key: "k", hold: id(n), cost: 10, ttl: int64(n) + 1, rule: 1})
	}
	peeks := logOp{kind: Peek, set: set, key: "k"}
	for i, want := range []string{"told 60/0/144000000", "told 100/0/0"} { // 6 of them, and the rest
		if got := o.decides(1e9, peeks); got[:8] != want[:8] {
			t.Errorf("entry %d: got %s, want %s", i, got, want)
		}
	}
}
