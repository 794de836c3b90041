package membucket

import (
	"sync"

	"github.com/rlstore/rlstore/internal/wire"
)

type entryID struct{ policy, key string }

// entry is one key of one policy. It holds what all modes share, and is safe for concurrent use.
//
// Lock order: entry.mu, then Table.mu, then bucket.mu.
type entry struct {
	table *Table
	entryID
	mode    wire.Mode // never changes; if the policy's mode does, the key gets a new entry
	decider decider   // implements that mode
	fast    fastPath  // spends from the lease or the soft bucket

	mu       sync.Mutex
	retiring bool         // the next maintenance removes the entry; until then, only soft and local buckets still spend
	removed  bool         // no longer in the table
	state    *BucketState // as the store last reported it
	usedAt   instant      // when a take was last noticed
	pending  *Request     // the current request for a lease or a sync
	outbox   []*Request   // sent by unlockAndSend
	local    *bucket      // for the "local" failure rule; nil until it is needed

	stopTimer func() // stops the timer for the next maintenance
}

// decider is the part of an entry that depends on its mode: [leased], [soft] or [strict].
type decider interface {
	take(now instant, cost int64) Decision
	refund(now instant, tokens int64) bool // false if the store must refund them

	// These are called with entry.mu held.
	maintain(now instant) (next instant)
	handleResult(now instant, r *Request)
	stop(now instant) // ends all spending, and tells the store what was spent
}

// localBucket returns the bucket for the "local" failure rule. It starts at the level that the store last
// reported, or full. The store never charges for tokens spent from it.
func (e *entry) localBucket(now instant) *bucket {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.local == nil {
		e.local = newBucket(wire.FromLocal, new(fastPath), e.state, now)
	}
	e.usedAt = now
	return e.local
}

// learn records the store's answer to a request that did not come from this entry.
func (e *entry) learn(now instant, set *wire.LimitSet, res *wire.Result) {
	if !e.matchesPolicy(set) {
		e.retire(now)
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.usedAt = now
	if e.mode == wire.ModeStrict { // other modes learn from their own requests
		e.update(now, newBucketState(set, res))
	}
}

// retire makes the next maintenance remove the entry, because its policy's mode has changed.
func (e *entry) retire(now instant) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.retiring {
		e.retiring = true
		if l, ok := e.decider.(*leased); ok {
			l.closeLease(now)
		}
		e.fast.denial.Store(nil)
		e.scheduleMaintenance(now, now)
	}
}

// matchesPolicy reports whether the entry is still valid for the policy that set describes.
func (e *entry) matchesPolicy(set *wire.LimitSet) bool {
	mode, ok := e.table.entryMode(set)
	return ok && mode == e.mode
}

// update stores what the store said. e.mu is held.
func (e *entry) update(now instant, state *BucketState) {
	e.state = state
	if state.Set.OnUnavailable != wire.FailLocal {
		return
	}
	if e.local == nil {
		e.local = newBucket(wire.FromLocal, new(fastPath), state, now)
	}
	e.local.flushSpent(now) // the store never charges it
	e.local.update(now, now, state)
}

// scheduleMaintenance sets when runMaintenance runs next. e.mu is held.
func (e *entry) scheduleMaintenance(now, at instant) {
	e.stopTimer()
	if !e.removed {
		e.stopTimer = e.table.cfg.Clock.AfterFunc(max(1, at.sub(now)), e.runMaintenance)
	}
}

// runMaintenance runs periodically. It renews or returns a lease, syncs a bucket, or removes an idle entry.
func (e *entry) runMaintenance() {
	e.mu.Lock()
	defer e.unlockAndSend()
	if now := e.table.now(); e.retiring {
		e.remove(now)
	} else {
		e.scheduleMaintenance(now, e.decider.maintain(now))
	}
}

// localFullAt returns when the bucket for the "local" failure rule will be full. An idle entry must live
// until then, because a new entry would start with a full bucket. e.mu is held.
func (e *entry) localFullAt(now instant) instant {
	if e.local == nil {
		return now
	}
	return e.local.fullAt(now)
}

// remove returns the lease or sends a final sync, and removes the entry from the table. e.mu is held.
func (e *entry) remove(now instant) {
	if e.removed {
		return
	}
	e.retiring, e.removed = true, true
	e.stopTimer()
	e.decider.stop(now)
	e.table.entries.Delete(e.entryID)
	e.table.size.Add(-1)
}

// unlockAndSend releases e.mu and sends the waiting requests.
func (e *entry) unlockAndSend() {
	requests := e.outbox
	e.outbox = nil
	e.mu.Unlock()
	for _, r := range requests {
		r.answered = make([]bool, len(r.Ops))
		e.table.cfg.Send(r)
	}
}
