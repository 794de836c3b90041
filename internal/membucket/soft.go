package membucket

import (
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

const (
	// minSyncInterval bounds how often a small bucket syncs. A bucket that refills in less than
	// twice this time loses some tokens at each sync.
	minSyncInterval = 10 * time.Millisecond

	// idleSyncs is how many sync intervals of the policy may pass without a take. After that, the entry is
	// removed if its bucket is full. Otherwise it stays idle until the bucket is full or there is a take.
	idleSyncs = 10
)

// soft decides takes from a bucket in this process. A periodic sync charges the spent tokens to the
// store's bucket, and brings back the level of that bucket.
type soft struct {
	*entry
	bucket *bucket     // never changes
	idle   atomic.Bool // the bucket is unused, so the next maintenance waits until it is full
}

// newSoft starts with a full bucket, unless e.state came from the store.
func newSoft(e *entry, now instant, fromStore bool) (_ *soft, firstMaintenance instant) {
	s := &soft{entry: e, bucket: newBucket(wire.FromSoft, &e.fast, e.state, now)}
	if fromStore {
		s.bucket.update(now, now, e.state)
	}
	// A random delay, so that entries created together do not sync together.
	return s, now.add(1 + time.Duration(e.table.cfg.Random()%uint64(s.syncInterval())))
}

// syncInterval returns the time between two syncs. s.mu is held.
//
// It is at most the time it takes to refill half the burst. The store learns about spent
// tokens only at a sync. Until then its bucket may be full, and a full bucket gains no
// tokens: callers would lose them at every sync if the interval were longer.
func (s *soft) syncInterval() time.Duration {
	d := fromMillis(s.state.Set.SyncIntervalMS)
	for i := range s.state.Set.Limits {
		if l := &s.state.Set.Limits[i]; !isWindow(l) {
			d = min(d, max(minSyncInterval, time.Duration(l.Burst)*timePerToken(l)/2))
		}
	}
	return d
}

func (s *soft) take(now instant, cost int64) (d Decision) {
	if s.fast.take(now, cost, &d) {
		return d
	}
	d = s.bucket.take(now, cost)
	if s.idle.Load() && s.idle.CompareAndSwap(true, false) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.scheduleMaintenance(now, now.add(s.syncInterval()))
	}
	return d
}

func (s *soft) refund(now instant, tokens int64) bool { return s.bucket.refund(now, tokens) }

// maintain syncs if there was a take since the last sync.
func (s *soft) maintain(now instant) instant {
	if s.pending != nil { // if that sync fails, its tokens are part of the next one
		return now.add(s.syncInterval() / 4)
	}
	idle := now.sub(s.usedAt) >= idleSyncs*fromMillis(s.state.Set.SyncIntervalMS)
	s.idle.Store(idle) // before flushSpent, so that any later take schedules maintenance
	spent, used := s.bucket.flushSpent(now)
	switch {
	case used:
		s.idle.Store(false)
		s.usedAt = now
		s.sync(now, spent)
	case idle:
		if full := max(s.bucket.fullAt(now), s.localFullAt(now)); full > now {
			return full
		}
		s.remove(now)
	}
	return now.add(s.syncInterval())
}

// sync charges spent tokens to the store's bucket. s.mu is held, and s.pending is nil.
func (s *soft) sync(now instant, spent int64) {
	r := s.newRequest(now)
	s.pending = r
	// An operation charges at most [api.MaxCost].
	for {
		n := min(spent, api.MaxCost)
		r.Ops = append(r.Ops, wire.Op{Kind: wire.Sync, Key: s.key, Cost: n, Instance: s.table.instance})
		spent -= n
		if spent == 0 {
			break
		}
	}
}

// handleResult adopts the store's level, and keeps uncharged tokens for the next sync.
func (s *soft) handleResult(now instant, r *Request) {
	var failed int64
	for i := range r.Ops {
		if !r.answered[i] {
			failed += r.Ops[i].Cost
		}
	}
	s.bucket.restoreSpent(failed)
	switch {
	case s.removed:
		if !r.Final {
			s.finalSync(now)
		}
	case r.rejected || r.state != nil && !s.matchesPolicy(r.state.Set):
		s.remove(now)
	case r.state != nil:
		s.update(now, r.state)
		s.bucket.update(now, r.createdAt, r.state)
	}
}

// stop stops the bucket. If a sync is under way, handleResult charges the rest.
func (s *soft) stop(now instant) {
	s.bucket.stop(now)
	if s.pending == nil {
		s.finalSync(now)
	}
}

// finalSync charges what a stopped bucket has spent since the last sync. s.mu is held.
func (s *soft) finalSync(now instant) {
	if spent, _ := s.bucket.flushSpent(now); spent > 0 {
		s.sync(now, spent)
	}
}
