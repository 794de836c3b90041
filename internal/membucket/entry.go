package membucket

import (
	"sync"
	"time"

	"github.com/rlstore/rlstore/internal/wire"
)

type entryID struct{ policy, key string }

// entry is one key of one policy. It is safe for concurrent use.
//
// Most takes spend from an allowance, without a lock. In leased mode, it holds the tokens of a lease (leased.go).
// In soft mode, it is filled from a bucket in this process, which is synced with the store (soft.go).
//
// Lock order: entry.mu, then Table.mu.
type entry struct {
	table *Table
	entryID
	mode wire.Mode // never changes; if the policy's mode does, the key gets a new entry

	fastPath // spends from the lease or the soft bucket

	mu       sync.Mutex
	retiring bool         // the next maintenance removes the entry; until then, only soft and local buckets still spend
	removed  bool         // no longer in the table
	state    *BucketState // the latest that the store has reported
	usedAt   instant      // when a take was last noticed
	pending  *Request     // the current request for a lease or a sync
	outbox   []*Request   // sent by unlockAndSend
	local    *bucket      // for the "local" failure rule; nil until it is needed

	stopTimer func() // stops the timer for the next maintenance

	leasedState
	softState
}

// take decides a take from the lease or the soft bucket, if it can.
func (e *entry) take(now instant, cost int64) Decision {
	// This is fastPath.take, but it also renews a lease that runs low.
	if a := e.allowance.Load(); a != nil && now < a.until {
		if left, ok := a.spend(cost); ok {
			if left < a.renewBelow && !a.renewed.Load() {
				e.renew(now, a)
			}
			return a.allowed(now, left)
		}
	}
	if d := e.cachedDenial(now, cost); d != nil {
		return d.decision(now, cost)
	}
	switch e.mode {
	case wire.ModeSoft:
		return e.takeSoft(now, cost)
	case wire.ModeLeased:
		return e.takeLeased(now, cost)
	}
	return Decision{Verdict: Undecided}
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
		e.closeLease(now)
		e.denial.Store(nil)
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

// scheduleMaintenance sets the time of the next call of maintain. e.mu is held.
func (e *entry) scheduleMaintenance(now, at instant) {
	e.stopTimer()
	if !e.removed {
		e.stopTimer = e.table.cfg.Clock.AfterFunc(max(1, at.sub(now)), e.maintain)
	}
}

// maintain runs periodically. It renews or returns a lease, syncs a bucket, or removes an idle entry.
func (e *entry) maintain() {
	e.mu.Lock()
	defer e.unlockAndSend()
	now := e.table.now()
	next := now.add(localMaintenanceInterval)
	switch {
	case e.retiring:
		e.remove(now)
	case e.mode == wire.ModeLeased:
		next = e.maintainLeased(now)
	case e.mode == wire.ModeSoft:
		next = e.maintainSoft(now)
	case now.sub(e.usedAt) >= localMaintenanceInterval && e.localFullAt(now) <= now:
		e.remove(now)
	}
	e.scheduleMaintenance(now, next)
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
	switch e.mode {
	case wire.ModeLeased:
		e.stopLeased(now)
	case wire.ModeSoft:
		e.stopSoft(now)
	}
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

// localMaintenanceInterval is for an entry that exists only for the "local" failure rule.
const localMaintenanceInterval = 10 * time.Second
