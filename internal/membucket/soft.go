package membucket

import (
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// In soft mode, a bucket in this process decides takes. A periodic sync charges the spent tokens to the
// store's bucket, and brings back the level of that bucket.

const (
	// minSyncInterval bounds how often a small bucket syncs. A bucket that refills in less than
	// twice this time loses some tokens at each sync.
	minSyncInterval = 10 * time.Millisecond

	// idleSyncs is how many sync intervals of the policy may pass without a take. After that, the entry is
	// removed if its bucket is full. Otherwise it stays idle until the bucket is full or there is a take.
	idleSyncs = 10
)

// softState is the part of an [entry] that only soft mode uses.
type softState struct {
	soft *bucket     // never changes
	idle atomic.Bool // the bucket is unused, so the next maintenance waits until it is full
}

// syncInterval returns the time between two syncs. e.mu is held.
//
// It is at most the time it takes to refill half the burst. The store learns about spent
// tokens only at a sync. Until then its bucket may be full, and a full bucket gains no
// tokens: callers would lose them at every sync if the interval were longer.
func (e *entry) syncInterval() time.Duration {
	d := fromMillis(e.state.Set.SyncIntervalMS)
	for i := range e.state.Set.Limits {
		if l := &e.state.Set.Limits[i]; !isWindow(l) {
			d = min(d, max(minSyncInterval, time.Duration(l.Burst)*timePerToken(l)/2))
		}
	}
	return d
}

// takeSoft decides a take that the fast path could not.
func (e *entry) takeSoft(now instant, cost int64) Decision {
	d := e.soft.take(now, cost)
	if e.idle.Load() && e.idle.CompareAndSwap(true, false) {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.scheduleMaintenance(now, now.add(e.syncInterval()))
	}
	return d
}

// maintainSoft syncs if there was a take since the last sync, and returns when to run again. e.mu is held.
func (e *entry) maintainSoft(now instant) instant {
	if e.pending != nil { // if that sync fails, its tokens are part of the next one
		return now.add(e.syncInterval() / 4)
	}
	idle := now.sub(e.usedAt) >= idleSyncs*fromMillis(e.state.Set.SyncIntervalMS)
	e.idle.Store(idle) // before flushSpent, so that any later take schedules maintenance
	spent, used := e.soft.flushSpent(now)
	switch {
	case used:
		e.idle.Store(false)
		e.usedAt = now
		e.sync(now, spent)
	case idle:
		if full := max(e.soft.fullAt(now), e.localFullAt(now)); full > now {
			return full
		}
		e.remove(now)
	}
	return now.add(e.syncInterval())
}

// sync charges spent tokens to the store's bucket. e.mu is held, and e.pending is nil.
func (e *entry) sync(now instant, spent int64) {
	r := e.newRequest(now, nil)
	// An operation charges at most [api.MaxCost].
	for {
		n := min(spent, api.MaxCost)
		r.Ops = append(r.Ops, wire.Op{Kind: wire.Sync, Key: e.key, Cost: n, Instance: e.table.instance})
		spent -= n
		if spent == 0 {
			break
		}
	}
	e.queuePending(r)
}

// handleSyncResult adopts the store's level, and keeps uncharged tokens for the next sync. e.mu is held.
func (e *entry) handleSyncResult(now instant, r *Request) {
	var failed int64
	for i := range r.Ops {
		if !r.answered[i] {
			failed += r.Ops[i].Cost
		}
	}
	e.soft.restoreSpent(failed)
	switch {
	case e.removed:
		if !r.Final {
			e.finalSync(now)
		}
	case r.rejected || r.state != nil && !e.matchesPolicy(r.state.Set):
		e.remove(now)
	case r.state != nil:
		e.update(now, r.state)
		e.soft.update(now, r.createdAt, r.state)
	}
}

// stopSoft stops the bucket. If a sync is under way, handleSyncResult charges the rest. e.mu is held.
func (e *entry) stopSoft(now instant) {
	e.soft.stop(now)
	if e.pending == nil {
		e.finalSync(now)
	}
}

// finalSync charges what a stopped bucket has spent since the last sync. e.mu is held.
func (e *entry) finalSync(now instant) {
	if spent, _ := e.soft.flushSpent(now); spent > 0 {
		e.sync(now, spent)
	}
}
