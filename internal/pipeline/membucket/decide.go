package membucket

import (
	"context"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Verdict says what happened to an operation.
type Verdict uint8

// The verdicts.
const (
	Undecided Verdict = iota // only the cluster can decide, for example because the key is quiet
	Allowed                  // the tokens were spent, or refunded
	Denied                   // there were too few tokens
	Pending                  // the table is asking the cluster for something; call [Decision.Await]
)

// Decision is the result of an operation.
type Decision struct {
	Verdict Verdict

	// For Allowed and Denied.
	Source     wire.Source // with wire.FromOpen, the fields below are empty
	Binding    int         // index in LastState.Set.Limits of the limit that this describes
	Remaining  int64       // whole tokens left in the bucket, as far as this process knows
	Refunded   int64       // tokens that a refund gave to the binding limit
	RetryAfter wire.Span   // 0 if allowed
	ResetAfter wire.Span
	Wait       time.Duration // how long an allowed take must wait; 0 without [wire.Op.MaxWaitMS]
	LastState  *BucketState
	receipts   *receipts // nil if the key has no meters
	guessed    bool      // the cluster may have the tokens of this denied take

	// For Pending.
	request       *Request
	overdue       chan struct{} // if not nil, memory decides alone once this is closed, or the request fails
	cost          int64         // of the take; 0 if the operation goes to the cluster in any case
	clusterDenies bool          // see [clusterDenies]
	waits         uint8         // requests that it has already waited for
}

// Decided reports whether the operation was allowed or denied.
func (d *Decision) Decided() bool { return d.Verdict == Allowed || d.Verdict == Denied }

// isCharged reports whether a bucket has spent the tokens of a take, which may have overdrawn it.
func (d *Decision) isCharged() bool {
	return d.Verdict == Allowed || d.receipts != nil && d.receipts.charge.Charged
}

// AwaitsSoftTakes reports whether the operation waits until the cluster knows of takes from a soft bucket. If it went
// ahead without them, the cluster could allow more than the limit.
func (d *Decision) AwaitsSoftTakes() bool {
	return d.Verdict == Pending && d.cost == 0 && d.request.entry.mode == wire.ModeSoft
}

// CanDecide reports whether a lease or a soft bucket can decide op. They handle takes, peeks and refunds, but not
// Costs or several budgets, nor request ids unless a take's is disposable. They leave invalid operations to the
// cluster, too.
func CanDecide(op *wire.Op) bool {
	withoutID := op.RequestID == "" || op.Kind == wire.Take && strings.HasPrefix(op.RequestID, api.DisposableID)
	return (op.Kind == wire.Peek || (op.Kind == wire.Take || op.Kind == wire.Refund) && op.Cost > 0) &&
		op.Cost <= api.MaxCost && withoutID && op.Costs == "" && op.Hold == nil && !op.KeepUsage && !op.HasAlso() &&
		(op.Receipt == "" || op.Kind == wire.Refund) &&
		(!op.Overdraw || op.Kind == wire.Take && op.MaxWaitMS == 0)
}

// clusterDenies reports whether a take that lacks tokens must go to the cluster, because it then waits or overdraws.
func clusterDenies(op *wire.Op) bool { return op.MaxWaitMS != 0 || op.Overdraw }

// Before is the step before the cluster. It doesn't block. set holds the key's current limits, or is nil if the caller
// doesn't know them.
//
// It decides the takes of hot keys, and refunds of tokens that the cluster doesn't know to be spent. For other
// operations, it is like [Table.LeaveToCluster].
func (t *Table) Before(policy string, op *wire.Op, set *wire.LimitSet) (d Decision) {
	e := t.find(policy, op.Key)
	if e == nil {
		return Decision{Verdict: Undecided}
	}
	now := t.now()
	switch {
	case set != nil && !e.follows(set):
		return e.flushKey(now)
	case op.Kind == wire.Take && CanDecide(op) && t.attempts.before(policy, op) == nil:
		e.countTake()
		if clusterDenies(op) {
			d = e.take(now, op.Cost, true)
		} else {
			d = e.spender.take(now, op.Cost) // saves a slow copy of the decision
		}
		e.addToTally(&d, op.Cost)
		return d
	case op.Kind == wire.Refund && CanDecide(op):
		return e.refund(now, op)
	}
	return e.leaveToCluster(now, op)
}

// LeaveToCluster is like Before if the cluster must decide op for a key, which needn't be op.Key. If the cluster's answer
// could depend on what this process holds of that key, the verdict is Pending until the cluster knows. Otherwise, it is
// Undecided.
func (t *Table) LeaveToCluster(policy, key string, op *wire.Op, set *wire.LimitSet) Decision {
	e := t.find(policy, key)
	switch {
	case e == nil:
		return Decision{Verdict: Undecided}
	case set != nil && !e.follows(set):
		return e.flushKey(t.now())
	}
	return e.leaveToCluster(t.now(), op)
}

// Flush tells the cluster what this process has spent of a key's tokens, and leaves the key to the cluster until it is
// hot again. Call it if somebody else is about to refund or reset the key. The verdict is Pending or Undecided.
func (t *Table) Flush(policy, key string) Decision {
	return t.LeaveToCluster(policy, key, &wire.Op{Kind: wire.Reset}, nil)
}

// FlushAll calls Flush for all keys of a policy and its anonymous part, or of all policies if the name is "". It
// returns the decisions that are pending. If tag isn't "", it leaves out the keys without that tag.
func (t *Table) FlushAll(policy, tag string) (pending []Decision) {
	policy, _ = api.CutAnonymous(policy)
	for id, e := range t.entries.Range {
		if name, _ := api.CutAnonymous(id.(entryID).policy); name != policy && policy != "" {
			continue
		}
		if tag != "" && api.Tag(id.(entryID).key) != tag {
			continue
		}
		if d := e.(*entry).flushKey(t.now()); d.Verdict == Pending {
			pending = append(pending, d)
		}
	}
	return pending
}

// maxWaits is how many requests an operation waits for. If other callers spend the lease each time, a take goes to
// the cluster. The return of leases can need more, and ends by itself, because a retired entry asks for no new ones.
const maxWaits = 3

// Await finishes an operation whose verdict was Pending. It fails only if ctx ends.
func (d Decision) Await(ctx context.Context) (Decision, error) { return d.AwaitUntil(ctx, nil) }

// AwaitUntil is like Await, but gives up with the verdict Undecided when outage is closed.
func (d Decision) AwaitUntil(ctx context.Context, outage <-chan struct{}) (Decision, error) {
	for d.Verdict == Pending {
		select {
		case <-d.request.done:
			d = d.Poll()
		case <-d.overdue:
			d = d.Poll()
		case <-outage:
			return Decision{Verdict: Undecided}, nil
		case <-ctx.Done():
			return Decision{}, ctx.Err()
		}
	}
	return d, nil
}

// Poll is like Await, but doesn't block. If the verdict is still Pending, poll the result again later.
func (d Decision) Poll() Decision {
	r, cost, waits := d.request, d.cost, d.waits+1
	select {
	case <-r.done:
	case <-d.overdue:
	default:
		return d
	}
	switch e := r.entry; {
	case d.overdue == nil && !d.AwaitsSoftTakes() && r.failed():
		return Decision{Verdict: Undecided}
	case cost > 0:
		d = e.take(e.table.now(), cost, d.clusterDenies)
		// A take that is waiting anyway needn't be denied in a shortage while the cluster still has its tokens.
		if d.Verdict == Denied && d.Source == wire.FromLease && !d.guessed && d.LastState.available() >= cost {
			d = e.awaitLease(cost)
		}
		e.addToTally(&d, cost)
	default:
		d = e.flushKey(e.table.now())
	}
	d.waits = waits
	returnsLeases := d.cost == 0 && !d.AwaitsSoftTakes()
	if d.Verdict == Pending && waits == maxWaits && !returnsLeases {
		return Decision{Verdict: Undecided}
	}
	return d
}

// After is the step after the cluster, if it has answered op. That is how the table finds hot keys and edited
// policies. After doesn't retain set or res, and never calls [Config.Send].
func (t *Table) After(policy string, op *wire.Op, set *wire.LimitSet, res *wire.Result) {
	if res.Duplicate || op.Kind.ActsOnHold() {
		return
	}
	if res.Windows.Step != 0 {
		t.clusterClock.observe(0, t.now(), res.Windows.Now)
		t.noticeRestore(res.Windows.Restore)
	}
	// One of several budgets can have a receipt without having meters.
	if op.WantsReceipt && op.Kind == wire.Take && !op.HasAlso() && set != nil && t.cfg.Policy != nil {
		t.meters.learn(policy, set, res)
	}
	if set == nil { // the answer to a reset describes no bucket
		t.forgetLocal(policy, op.Key)
	} else if t.needsLocal(policy, set, res.Limits, res.Overridden) ||
		set.Mode == wire.ModeSoft && t.findLocal(policy, op.Key) != nil {
		t.remember(policy, op.Key, newBucketState(set, res))
	}
	if e := t.find(policy, op.Key); e != nil {
		e.learn(t.now(), op, set, res)
	} else if set != nil && t.spendsFromMemory(set) && gainsFromMemory(op, set, res) {
		if now := t.now(); t.recent.isHot(now, entryID{policy, op.Key}, set) {
			t.add(now, policy, op.Key, newBucketState(set, res))
		}
	}
}

// Outage describes how the cluster has failed to answer an operation.
type Outage struct {
	Length       time.Duration // how long the cluster has been unresponsive
	MayBeApplied bool          // the operation's outcome is unknown
	LostOp       LostOp        // may resolve that later
}

// IsSoftTake reports whether a soft bucket may decide op in an outage. set may be nil.
func IsSoftTake(op *wire.Op, set *wire.LimitSet) bool {
	return op.Kind == wire.Take && set != nil && set.Mode == wire.ModeSoft && CanDecide(op)
}

// AfterOutage is the step after the cluster, if it has not answered op.
// A soft bucket decides if it can, and otherwise the policy's on_unavailable. If the verdict is Undecided, the
// operation must fail.
func (t *Table) AfterOutage(policy string, op *wire.Op, set *wire.LimitSet, outage Outage) Decision {
	if op.Kind != wire.Take && op.Kind != wire.Peek {
		return Decision{Verdict: Undecided}
	}
	now := t.now()
	if set.Mode == wire.ModeSoft && t.spendsFromMemory(set) && CanDecide(op) {
		if s := t.softBucket(now, policy, op.Key, set); s != nil {
			if d := s.decideAlone(now, op, set, outage); d.Decided() {
				return d
			}
		}
	}
	rule, forMS := set.Fallback()
	expired := forMS > 0 && outage.Length >= fromMillis(forMS)
	switch {
	case rule == wire.FailClosed, expired:
		return Decision{Verdict: Undecided}
	case rule == wire.FailOpen || set.Enforcement != wire.EnforceFully:
		return t.AllowUncharged(policy, set)
	}
	l := t.findLocal(policy, op.Key)
	if l == nil {
		l = t.addLocal(now, policy, op.Key, newBucketState(set, nil), false)
	}
	if l == nil {
		return Decision{Verdict: Undecided}
	}
	l.usedAt.Store(int64(now))
	d := l.decideBy(set, now, op)
	d.receipts = forNothingIf(t.guessStep(policy, set) != 0, wire.FromLocal)
	return d
}

// AllowUncharged returns the decision for a take that passes in an outage without a bucket.
func (t *Table) AllowUncharged(policy string, set *wire.LimitSet) Decision {
	hasReceipts := set.CreditLimit() >= 0 || t.guessStep(policy, set) != 0
	return Decision{Verdict: Allowed, Source: wire.FromOpen, receipts: forNothingIf(hasReceipts, wire.FromOpen)}
}

// RefundLocal returns tokens that the "local" fallback has granted. The cluster never charges those.
func (t *Table) RefundLocal(policy, key string, tokens int64) {
	if l := t.findLocal(policy, key); l != nil {
		l.refund(t.now(), tokens, nil)
	}
}
