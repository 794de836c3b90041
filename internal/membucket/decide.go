package membucket

import (
	"context"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Verdict says what happened to a take.
type Verdict uint8

// The verdicts.
const (
	Undecided  Verdict = iota // only the store can decide, for example because a lease would not pay off
	Allowed                   // the tokens were spent
	Denied                    // there were too few tokens
	AwaitLease                // a lease was requested; call [Decision.Await]
)

// Decision is the result of a take.
type Decision struct {
	Verdict Verdict

	// For Allowed and Denied.
	Source     wire.Source   // with wire.FromOpen, the fields below are empty
	Binding    int           // index in LastState.Set.Limits of the limit that this describes
	Remaining  int64         // whole tokens left in the bucket, as far as this process knows
	RetryAfter time.Duration // 0 if allowed
	ResetAfter time.Duration
	Wait       time.Duration // how long an allowed take must wait; 0 without [wire.Op.MaxWaitMS]
	LastState  *BucketState

	// For AwaitLease.
	request *Request
	cost    int64
}

// Decided reports whether the take was allowed or denied.
func (d *Decision) Decided() bool { return d.Verdict == Allowed || d.Verdict == Denied }

// CanDecide reports whether a lease or a soft bucket can decide op. They don't handle request ids, Overdraw or Costs.
// Such takes go to the store, or to the failure rule in an outage.
func CanDecide(op *wire.Op) bool { return op.RequestID == "" && !op.Overdraw && op.Costs == "" }

// DecideByModeIfKnown is [Table.DecideByMode] for a take whose policy the caller has not looked up. It decides only
// keys that are in the table already, usually because of [Table.Learn].
func (t *Table) DecideByModeIfKnown(policy, key string, cost int64) Decision {
	e := t.find(policy, key)
	if e == nil {
		return Decision{Verdict: Undecided}
	}
	return e.decider.take(t.now(), cost)
}

// DecideByMode decides a take as the policy's mode says: from a lease or a soft bucket. It adds an unknown key. Tokens
// are spent only if the verdict is Allowed. A soft bucket also answers peeks, and lets takes wait. For takes that
// must wait, ask the store first: only it can serve all processes in turn.
func (t *Table) DecideByMode(policy string, op *wire.Op, set *wire.LimitSet) Decision {
	if mode, ok := t.entryMode(set); !ok || mode == wire.ModeStrict || !CanDecide(op) {
		return Decision{Verdict: Undecided}
	}
	now, e := t.now(), t.find(policy, op.Key)
	if e == nil {
		e = t.add(now, policy, op.Key, set, nil)
		if e == nil || e.mode == wire.ModeLeased { // a key's first take needs no lease; there may be no second one
			return Decision{Verdict: Undecided}
		}
	}
	switch s, isSoft := e.decider.(*soft); {
	case e.mode != set.Mode:
		e.retire(now)
	case op.Kind == wire.Take && isSoft:
		return s.bucket.waitIfDenied(now, op, s.take(now, op.Cost))
	case op.Kind == wire.Take:
		return e.decider.take(now, op.Cost)
	case op.Kind == wire.Peek && isSoft:
		return s.bucket.peek(now, op.Cost)
	}
	return Decision{Verdict: Undecided}
}

// maxLeaseWaits is how many times a take waits for a lease. If other callers spend it each time, the
// take goes to the store.
const maxLeaseWaits = 3

// Await finishes a take whose verdict was AwaitLease. If there is no lease, the verdict is Undecided. Await fails only
// if ctx ends.
func (d Decision) Await(ctx context.Context) (Decision, error) {
	for range maxLeaseWaits {
		r := d.request
		select {
		case <-r.done:
		case <-ctx.Done():
			return Decision{}, ctx.Err()
		}
		if r.failed() {
			break
		}
		d = r.entry.decider.take(r.entry.table.now(), d.cost)
		if d.Verdict != AwaitLease {
			return d, nil
		}
	}
	return Decision{Verdict: Undecided}, nil
}

// DecideByFailureRule decides a take or a peek as the policy's on_unavailable says, whatever its mode. outage is how
// long the store has been unresponsive. If the verdict is Undecided, the operation must fail.
func (t *Table) DecideByFailureRule(policy string, op *wire.Op, set *wire.LimitSet, outage time.Duration) Decision {
	expired := set.UnavailableForMS > 0 && outage >= fromMillis(set.UnavailableForMS)
	switch {
	case set.OnUnavailable == wire.FailClosed, expired, op.Kind != wire.Take && op.Kind != wire.Peek:
		return Decision{Verdict: Undecided}
	case set.OnUnavailable == wire.FailOpen || set.Enforcement != wire.EnforceFully:
		return Decision{Verdict: Allowed, Source: wire.FromOpen}
	}
	now, e := t.now(), t.find(policy, op.Key)
	if e == nil {
		e = t.add(now, policy, op.Key, set, nil)
	}
	if e == nil {
		return Decision{Verdict: Undecided}
	}
	b := e.localBucket(now)
	if op.Kind == wire.Peek {
		return b.peek(now, op.Cost)
	}
	return b.waitIfDenied(now, op, b.take(now, op.Cost))
}

// Refund returns tokens to the [api.State.Source] that they were taken from. If it returns false, the store
// has charged them, and must refund them.
func (t *Table) Refund(policy, key, source string, tokens int64) bool {
	now, e := t.now(), t.find(policy, key)
	switch {
	case source == api.SourceLocal && e != nil:
		e.localBucket(now).refund(now, tokens)
		return true
	case source == api.SourceLocal, source == api.SourceOpen: // the store never charges these
		return true
	}
	return (source == api.SourceLease || source == api.SourceSoft) && e != nil && e.decider.refund(now, tokens)
}

// Learn records the store's answer to an operation that was not part of a [Request]. That is how the table
// finds new keys and edited policies. It doesn't retain set or res, and sends nothing.
func (t *Table) Learn(policy string, op *wire.Op, set *wire.LimitSet, res *wire.Result) {
	if res.Duplicate || op.Kind.ActsOnHold() {
		return
	}
	if e := t.find(policy, op.Key); e != nil {
		e.learn(t.now(), set, res)
		return
	}
	mode, needed := t.entryMode(set)
	if needed && op.Kind == wire.Take && (mode != wire.ModeStrict || t.Len() < maxEntriesBeforeOutage) {
		t.add(t.now(), policy, op.Key, set, res)
	}
}

// ForgetDenial makes the next take ask the store again. Call it after this process has refunded tokens or
// reset the bucket in the store.
func (t *Table) ForgetDenial(policy, key string) {
	if e := t.find(policy, key); e != nil {
		e.fast.denial.Store(nil)
	}
}
