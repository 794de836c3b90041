package membucket

import (
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/rlstore/rlstore/internal/wire"
)

type entryID struct{ policy, key string }

// newEntryID copies the strings, which may point into a request's body.
func newEntryID(policy, key string) entryID {
	return entryID{strings.Clone(policy), strings.Clone(key)}
}

// entry is one hot key of one policy. It holds what both modes share, and is safe for concurrent use.
//
// An entry retires when its key is no longer hot, its policy is edited, or the cluster must know what it has spent. It
// then spends nothing more, and leaves the table once it has reported everything.
//
// Lock order: entry.mu, then Table.mu, then bucket.mu.
type entry struct {
	table *Table
	entryID
	mode     wire.Mode                     // never changes; if the policy's mode does, the key gets a new entry
	spender  spender                       // implements that mode
	fast     fastPath                      // spends from the lease or the soft bucket
	revision atomic.Uint64                 // of state.Set
	current  atomic.Pointer[wire.LimitSet] // the catalog's newest set that is known to say the same; see follows
	takes    atomic.Int32                  // since countedSince; stops at about hotTakes
	tally    *tally                        // nil without [Config.OnTally]

	mu           sync.Mutex
	retired      bool
	removed      bool         // no longer in the table; implies retired
	state        *BucketState // as the cluster last reported it
	usedAt       instant      // when a take was last noticed
	countedSince instant
	open         []*Request // not finished, oldest first
	pending      *Request   // the one of them that asks for a lease or is a sync
	outbox       []*Request // those that unlockAndSend has yet to send
	isSending    bool       // a goroutine is emptying the outbox

	stopTimer func() // stops the timer for the next maintenance
}

// spender is the part of an entry that depends on its mode: [leased] or [soft].
type spender interface {
	take(now instant, cost int64) Decision

	// These are called with entry.mu held.
	refund(now instant, tokens int64, c *wire.Charge) Decision // Undecided if the cluster must refund them
	hasPlenty(now instant, cost int64) bool                    // the cluster can allow cost without knowing more
	expect(now instant, cost int64)                            // the cluster is about to charge cost
	makeWay(now instant) Decision                              // begins to flush the key, because tokens are short
	learn(instant, *wire.Op, *wire.LimitSet, *wire.Result)     // from the cluster's answer to another operation
	maintain(now instant) (next instant)
	handleResult(now instant, r *Request)
	stop(now instant) // ends all spending, and tells the cluster what it doesn't know yet
	hasUnreported() bool
	unreportedTokens() int64 // spent, and in no open request
	hasMeters() bool         // the cluster records the key's usage
}

// take decides a take; see [clusterDenies].
func (e *entry) take(now instant, cost int64, clusterDenies bool) (d Decision) {
	d = e.spender.take(now, cost)
	if d.clusterDenies = clusterDenies; clusterDenies && (d.Verdict == Denied || d.Verdict == Undecided) {
		if s, isSoft := e.spender.(*soft); isSoft {
			if r := s.overdueSync(now); r != nil { // a flush would make the key's other takes wait for it, too
				return Decision{Verdict: Pending, request: r, cost: cost, clusterDenies: true}
			}
		}
		return e.flushKey(now)
	}
	return d
}

// awaitLease makes a take wait for the lease that is on its way. If there is none, the cluster decides.
func (e *entry) awaitLease(cost int64) Decision {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.pending == nil {
		return Decision{Verdict: Undecided}
	}
	return Decision{Verdict: Pending, request: e.pending, cost: cost}
}

// refund takes back tokens that the cluster doesn't know to be spent. Other refunds go to the cluster, which would cut
// them short if it didn't know about all takes.
func (e *entry) refund(now instant, op *wire.Op) Decision {
	e.mu.Lock()
	defer e.unlockAndSend()
	tokens, charge := op.Cost, (*wire.Charge)(nil)
	if op.Receipt != "" {
		c, err := op.Receipt.Charge()
		if err != nil || !c.Charged && !c.Recorded || !op.Receipt.IsFor(e.state.Set.Policy, e.key) {
			return Decision{Verdict: Undecided} // the cluster will change nothing
		}
		tokens, charge = min(tokens, c.Cost), &c
	}
	if !e.retired {
		if d := e.spender.refund(now, tokens, charge); d.Decided() {
			return d
		}
	}
	return e.retire(now)
}

// leaveToCluster flushes the key if the cluster's answer to op could depend on this entry. Otherwise, the cluster would
// allow tokens that a soft bucket has spent, deny tokens that wait in a lease, or cut a refund short.
//
// A single peek changes nothing, so it doesn't end the entry either. Envoy may peek before each take. One with several
// budgets predicts its take.
func (e *entry) leaveToCluster(now instant, op *wire.Op) Decision {
	charges := op.Kind == wire.Take || op.Kind == wire.Reserve || op.Kind == wire.Acquire
	asksForTokens := charges || op.Kind == wire.Peek && op.HasAlso()
	if !asksForTokens && op.Kind != wire.Refund && !op.Kind.Overwrites() {
		return Decision{Verdict: Undecided}
	}
	e.mu.Lock()
	defer e.unlockAndSend()
	cost := highestCost(op)
	switch {
	case !asksForTokens || e.retired:
		return e.retire(now)
	case !e.spender.hasPlenty(now, cost):
		return e.spender.makeWay(now)
	case charges:
		e.spender.expect(now, cost)
	}
	return Decision{Verdict: Undecided}
}

// highestCost returns the most that op needs of any limit.
func highestCost(op *wire.Op) int64 {
	cost := max(1, op.Cost)
	for _, n := range op.Costs.All() {
		cost = max(cost, n)
	}
	return cost
}

// flushKey is like retire, but locks e.mu.
func (e *entry) flushKey(now instant) Decision {
	e.mu.Lock()
	defer e.unlockAndSend()
	return e.retire(now)
}

// retire ends all spending. It returns the decision for an operation that the cluster must decide once it knows what
// was spent. e.mu is held.
func (e *entry) retire(now instant) Decision {
	if !e.removed {
		e.retired = true
		e.spender.stop(now)
	}
	if len(e.open) == 0 {
		return Decision{Verdict: Undecided}
	}
	return Decision{Verdict: Pending, request: e.open[len(e.open)-1]}
}

// retireWithoutSending is like retire, but leaves it to the timer to send the report. e.mu is held.
func (e *entry) retireWithoutSending(now instant) {
	e.retire(now)
	e.scheduleMaintenance(now, now)
}

// follows reports whether the entry may go on under the key's limits in a node's catalog, which never change in place.
// Each edit of another key's override makes a new revision, and that alone must not end all leases of a policy.
func (e *entry) follows(set *wire.LimitSet) bool {
	revision, last := e.revision.Load(), e.current.Load()
	switch {
	case !e.hasModeOf(set):
		return false
	case set.Revision < revision || set == last:
		return true
	case set.Revision > revision && (last == nil || last.Revision < revision || !differOnlyInRevision(*last, *set)):
		return false
	}
	e.current.Store(set)
	return true
}

func differOnlyInRevision(a, b wire.LimitSet) bool {
	a.Revision = b.Revision
	return reflect.DeepEqual(a, b)
}

// isOutdatedBy reports whether the key's policy has changed since the cluster last answered this entry.
func (e *entry) isOutdatedBy(set *wire.LimitSet) bool {
	return !e.hasModeOf(set) || set.Revision > e.revision.Load()
}

func (e *entry) hasModeOf(set *wire.LimitSet) bool {
	return set.Mode == e.mode && e.table.spendsFromMemory(set)
}

// learn records the cluster's answer to an operation that did not come from this entry. set is nil after a reset.
func (e *entry) learn(now instant, op *wire.Op, set *wire.LimitSet, res *wire.Result) {
	e.mu.Lock()
	defer e.mu.Unlock()
	// A hot key can get a new entry while a refund or a reset is on its way. That entry doesn't know about it.
	if set == nil || op.Kind == wire.Refund || e.isOutdatedBy(set) {
		e.retireWithoutSending(now)
	} else {
		e.spender.learn(now, op, set, res)
	}
}

// setState stores what the cluster said. e.mu is held.
func (e *entry) setState(state *BucketState) {
	e.state = state
	e.revision.Store(state.Set.Revision)
}

// scheduleMaintenance sets when runMaintenance runs next. e.mu is held.
func (e *entry) scheduleMaintenance(now, at instant) {
	e.stopTimer()
	if !e.removed {
		e.stopTimer = e.table.cfg.Clock.AfterFunc(max(1, at.sub(now)), e.runMaintenance)
	}
}

// runMaintenance runs periodically. It renews or returns a lease, syncs a bucket, or retires a quiet entry.
func (e *entry) runMaintenance() {
	e.mu.Lock()
	defer e.unlockAndSend()
	if e.removed {
		return
	}
	now := e.table.now()
	if now.sub(e.countedSince) >= 2*reportInterval(e.state.Set) {
		e.countedSince = now
		if e.takes.Swap(0) < hotTakes {
			e.retire(now)
		}
	}
	e.scheduleMaintenance(now, e.spender.maintain(now))
}

// countTake writes only until the key is known to be hot, so that concurrent takes don't contend for the counter.
func (e *entry) countTake() {
	if e.takes.Load() < hotTakes {
		e.takes.Add(1)
	}
}

// unlockAndSend releases e.mu and sends the waiting requests. It removes a retired entry that is done.
func (e *entry) unlockAndSend() {
	if e.retired && !e.removed && len(e.open) == 0 && (!e.spender.hasUnreported() || e.table.gaveUp.Load()) {
		e.table.giveUpOn(e.policy, e.spender.unreportedTokens(), e.spender.hasMeters())
		e.removed = true
		e.stopTimer()
		e.table.remove(e)
	}
	// Only one goroutine sends, so that the request for a lease can't overtake the return of the last one.
	for !e.isSending && len(e.outbox) > 0 {
		r := e.outbox[0]
		e.outbox = slices.Delete(e.outbox, 0, 1)
		r.answered = make([]bool, len(r.Ops))
		e.isSending = true
		e.mu.Unlock()
		e.table.cfg.Send(r)
		e.mu.Lock()
		e.isSending = false
	}
	e.mu.Unlock()
}
