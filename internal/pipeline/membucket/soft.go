package membucket

import (
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// minSyncInterval bounds how often a small bucket syncs. A bucket that refills in less than
// twice this time loses some tokens at each sync.
const minSyncInterval = 10 * time.Millisecond

// soft decides takes from a bucket in this process. A periodic sync charges the spent tokens to the
// cluster's bucket, and brings back the level of that bucket. Near the limit, it syncs sooner; see share.go.
//
// The first takes wait for a sync, because earlier takes of this process may still be on their way to the cluster.
// After a sync interval without takes, the entry retires, because its level is out of date.
type soft struct {
	*entry         // its mu guards the fields that change
	bucket *bucket // never changes
	ready  bool    // the cluster has answered a sync, or is unavailable
	share

	duringSync *BucketState // the latest answer to another operation since the pending sync was sent

	unheard atomic.Int64 // tokens to leave out of the next syncs; see [Table.NoteUnheard]

	doubts  []doubtfulTake // oldest first; see doubt.go
	inDoubt int64          // the tokens that they have spent
	// standIn is open while there are doubts, and is never sent. Operations that must follow the next sync wait for it.
	standIn *Request
}

func newSoft(e *entry, now instant) (_ *soft, firstMaintenance instant) {
	s := &soft{entry: e, bucket: newBucket(wire.FromSoft, &e.fast, e.state, now)}
	s.bucket.entry = e
	s.answeredFor = now
	if e.state.Commit.Index != 0 {
		s.last = e.state
	}
	s.bucket.update(now, now, e.state)
	// A random delay, so that entries created together do not sync together.
	return s, now.add(1 + time.Duration(e.table.cfg.Random()%uint64(s.untilSync(now))))
}

// softBucket returns the soft bucket of a key for an outage. A new one starts from the key's local bucket, or full.
// The result is nil if there is no room, or if the key still has a lease.
func (t *Table) softBucket(now instant, policy, key string, set *wire.LimitSet) *soft {
	e := t.find(policy, key)
	if e == nil {
		state := newBucketState(set, nil)
		if l := t.findLocal(policy, key); l != nil {
			if last := l.currentState(now); last.Set.Mode == wire.ModeSoft && t.spendsFromMemory(last.Set) {
				state = last
			}
		}
		if e = t.add(now, policy, key, state); e == nil {
			return nil
		}
	}
	s, _ := e.spender.(*soft)
	return s
}

// syncInterval returns the time between two syncs. s.mu is held.
//
// It is at most the time it takes to refill half the burst. The cluster learns about spent
// tokens only at a sync. Until then its bucket may be full, and a full bucket gains no
// tokens: callers would lose them at every sync if the interval were longer.
func (s *soft) syncInterval() time.Duration {
	d := reportInterval(s.state.Set)
	for i := range s.state.Set.Limits {
		if l := &s.state.Set.Limits[i]; !isWindow(l) {
			d = min(d, max(minSyncInterval, timePerToken(l).Times(uint64(l.Burst)).Duration()/2))
		} else if isSliding(l) { // the cluster counts tokens for a whole window from their sync on
			d = min(d, max(minSyncInterval, l.Window()/5))
		}
	}
	return d
}

// untilSync returns the time until the next sync. Syncs get closer together before a fixed window ends, because the
// other processes must learn of the tokens before that.
func (s *soft) untilSync(now instant) time.Duration {
	l := &s.state.Set.Limits[s.state.Binding]
	switch {
	case isSliding(l) && s.state.available() < l.Burst/2: // it counts tokens from their sync on
		return min(s.syncInterval(), max(syncPause/2, l.Window()/10))
	case s.compete(now): // early syncs see to the end of a window
		return s.syncInterval()
	}
	return min(s.syncInterval(), max(minSyncInterval, s.bucket.untilWindowEnds(now)/2))
}

func (s *soft) take(now instant, cost int64) (d Decision) {
	if s.takesSinceSync.Load() < takesPerSync {
		s.takesSinceSync.Add(1)
	}
	if s.fast.take(now, cost, &d) {
		return d
	}
	s.mu.Lock()
	defer s.unlockAndSend()
	switch {
	case s.retired:
		return s.retire(now)
	case s.fast.take(now, cost, &d): // another take has filled it in the meantime
		return d
	case s.ready:
		if d = s.takeShare(now, cost); d.guessed && !s.isOnItsOwn(now) { // the cluster knows better
			return s.askCluster(now, cost)
		}
		s.noteDenial(now, d)
		if d.Verdict == Allowed && !s.failing && s.bucket.beginsWindow() { // the cluster's window begins with the sync
			s.scheduleMaintenance(now, s.maintain(now))
		}
		return d
	case s.pending == nil:
		s.sync(now, nil)
	}
	s.usedAt = now
	return Decision{Verdict: Pending, request: s.pending, cost: cost}
}

// askCluster handles a take whose denial would be a guess. The take waits for a sync, but only until that is overdue, in
// case an outage has begun. s.mu is held.
func (s *soft) askCluster(now instant, cost int64) Decision {
	isSynced := s.pending == nil && !s.hasUnreported()
	if cost > 1 && isSynced { // a sync only says when the next token comes
		return s.retire(now)
	}
	if s.pending == nil {
		spent, _ := s.flush(now)
		s.sync(now, spent)
	}
	s.usedAt = now
	r := s.pending
	if r.overdue == nil {
		r.overdue = make(chan struct{})
		s.table.cfg.Clock.AfterFunc(s.overdueAt().sub(now)+time.Millisecond, func() { close(r.overdue) })
	}
	return Decision{Verdict: Pending, request: r, cost: cost, overdue: r.overdue}
}

// overdueSync returns the pending sync if it is overdue, and otherwise nil.
func (s *soft) overdueSync(now instant) *Request {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.retired || !s.isOnItsOwn(now) {
		return nil
	}
	return s.pending
}

// decideAlone decides a take or a peek in an outage. A retired entry resumes, because it knows best what was spent.
// set is as in [Table.AfterOutage].
func (s *soft) decideAlone(now instant, op *wire.Op, set *wire.LimitSet, outage Outage) (d Decision) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.removed || s.table.stopped.Load() {
		return Decision{Verdict: Undecided}
	}
	if !s.ready {
		if l := s.table.findLocal(s.policy, s.key); l != nil { // the outage began before its first take gave up
			s.answeredFor = min(s.answeredFor, max(instant(l.usedAt.Load()), now.add(-maxLag)))
		}
		s.bucket.setStep(now, gcd(s.state.windows.Step, s.table.guessStep(s.policy, set)))
	}
	s.ready, s.retired = true, false
	s.failing, s.last = true, nil
	s.keepPace(now, s.inTransit)
	if op.Kind == wire.Take {
		defer func() {
			s.noteDenial(now, d)
			if d.Decided() {
				s.addDoubt(now, op, d, outage)
			}
		}()
	}
	switch {
	case !op.Overdraw, s.bucket.hasMeters() && op.Rejects:
		return s.bucket.decide(now, op)
	case s.bucket.hasMeters() && op.WantsReceipt: // its cost must be recorded
		return s.bucket.overdraw(now, op.Cost)
	}
	if d := s.bucket.decide(now, op); d.Verdict == Allowed {
		return d
	}
	return Decision{Verdict: Undecided}
}

func (s *soft) refund(now instant, tokens int64, c *wire.Charge) Decision {
	if s.inDoubt > 0 && s.unreportedTokens()-s.inDoubt < tokens { // the cluster may have charged them
		return Decision{Verdict: Undecided}
	}
	return s.bucket.refund(now, tokens, c)
}

// hasPlenty reports whether the cluster would allow a take even if it knew of the bucket's own. Half the burst must
// remain, as for a lease.
func (s *soft) hasPlenty(now instant, cost int64) bool {
	return s.ready && s.bucket.keepsHalf(now, cost)
}

// makeWay leaves the level behind, in case an outage has just begun.
func (s *soft) makeWay(now instant) Decision {
	if s.ready {
		s.table.keepLevel(now, s.entryID, s.bucket.currentState(now))
	}
	return s.retire(now)
}

// expect keeps the bucket from spending what the cluster charges.
func (s *soft) expect(now instant, cost int64) { s.bucket.lower(now, cost) }

// learn adopts the level in the cluster's answer to another operation, if it certainly includes all syncs. During a
// sync, that shows only in the sync's answer. s.mu is held.
func (s *soft) learn(now instant, op *wire.Op, set *wire.LimitSet, res *wire.Result) {
	s.excludeOwn(op, res)
	switch {
	case !isLater(res.Commit, s.state.Commit):
	case s.pending == nil:
		s.setState(newBucketState(set, res))
		s.bucket.update(now, now, s.state)
	case s.duringSync == nil || isLater(res.Commit, s.duringSync.Commit):
		s.duringSync = newBucketState(set, res)
		s.bucket.capAt(now, s.duringSync)
	}
}

func isLater(c, than api.Commit) bool {
	return c.Index > than.Index || c.Index == than.Index && c.Offset > than.Offset
}

// maySync reports whether the bucket waits neither for a sync nor for a doubt. s.mu is held.
func (s *soft) maySync() bool { return s.pending == nil && len(s.doubts) == 0 }

// maintain syncs if there was a take since the last sync.
func (s *soft) maintain(now instant) instant {
	if !s.maySync() { // if the pending sync fails, its tokens are part of the next one
		return now.add(s.syncInterval() / 4)
	}
	if spent, used := s.flush(now); used {
		s.usedAt = now
		s.sync(now, spent)
	} else if now.sub(s.usedAt) >= reportInterval(s.state.Set) {
		s.retire(now)
	}
	return now.add(s.untilSync(now))
}

// sync charges spent tokens to the cluster's bucket. s.mu is held, and s.pending is nil.
func (s *soft) sync(now instant, spent unsynced) {
	r := s.newRequest(now)
	s.pending = r
	s.syncedAt, s.reported = now, spent.since(0)
	s.inTransit = s.reported
	s.takesSinceSync.Store(0)
	op := wire.Op{Kind: wire.Sync, Key: s.key, Instance: s.table.instance, WantsReceipt: true}
	if len(spent) == 0 {
		r.Ops = append(r.Ops, op)
	}
	for _, part := range spent {
		if op.WantsReceipt {
			op.SpentAt = part.last // a shorter window than the meters' must not miss its own tokens
			op.SpentOverNS = part.last - part.first
		}
		for left := part.tokens; left > 0; left -= op.Cost {
			op.Cost = min(left, api.MaxCost)
			r.Ops, r.syncs = append(r.Ops, op), append(r.syncs, spending{op.Cost, part.first, part.last})
		}
	}
	s.capCosts(now, r.Ops)
}

// handleResult adopts the cluster's level, and keeps uncharged tokens for the next sync.
func (s *soft) handleResult(now instant, r *Request) {
	var failed unsynced
	for i, part := range r.syncs {
		// Usage waits for a while, in case the process gets a valid access token again.
		hopeless := r.unauthorized && part.last < s.table.clusterClock.timeOfDay(now)-int64(wire.LateReports)
		if !r.answered[i] && !hopeless {
			failed = append(failed, part)
		} else if !r.answered[i] {
			s.table.giveUpOn(s.policy, part.tokens, part.last != 0)
		}
	}
	s.bucket.restoreSpent(failed)
	s.noteAnswer(now, r)
	other := s.duringSync
	s.duringSync = nil
	switch {
	case r.Final && r.failed(): // the next maintenance tries again
	case s.retired, r.rejected, r.state != nil && !s.hasModeOf(r.state.Set):
		s.retire(now)
	case r.state != nil:
		edited := r.state.Set.Revision != s.state.Set.Revision
		s.ready = true
		s.setState(r.state)
		s.bucket.setStep(now, r.state.windows.Step)
		since := r.createdAt
		if s.alone { // the cluster has charged its tokens late, so its level may lack the refill since they were spent
			since = since.add(-fillTime(r.state.Set))
		}
		s.bucket.adopt(now, r.createdAt, since, r.state)
		if other != nil && isLater(other.Commit, r.state.Commit) {
			s.setState(other)
			s.bucket.update(now, now, other)
		}
		if edited { // the interval may be shorter now
			s.scheduleMaintenance(now, now.add(s.syncInterval()))
		}
	}
}

// stop charges what the bucket has spent. If a sync is under way, handleResult charges the rest.
func (s *soft) stop(now instant) {
	s.settleDoubts(now) // a table that stops waits for none
	if !s.maySync() {
		s.bucket.lower(now, 0) // closes the fast path
	} else if spent, _ := s.flush(now); len(spent) > 0 {
		s.sync(now, spent)
	}
}

func (s *soft) hasUnreported() bool { return s.unreportedTokens() > 0 }

func (s *soft) unreportedTokens() int64 {
	_, unsynced := s.bucket.standing(s.table.now())
	return unsynced
}

func (s *soft) hasMeters() bool { return s.bucket.hasMeters() }
