package membucket

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file keeps the processes of a soft key close to its limit, with the estimate of others.go:
//
//   - A process syncs early once all together may have spent a good part of what is left. So syncs are rare while there
//     is plenty, and frequent near the limit.
//   - It also syncs early if it spends much more than usual, because the others may be doing the same.
//   - While the processes compete, each denies the takes whose tokens the others have probably spent by now.
//
// None of this applies while the cluster doesn't answer, or while the clock stands still, as in users' tests.

const (
	// syncsUntilEmpty makes a process sync when the others may have spent a fifth of what is left.
	syncsUntilEmpty = 5
	// takesPerSync bounds the early syncs of a process, unless its takes are syncPause apart.
	takesPerSync = 3
	syncPause    = 150 * time.Millisecond
	// guessLasts is the wait after a denial that is only a guess.
	guessLasts = 100 * time.Millisecond
	// overdueAfter is how much longer than two round trips a sync may take until the process is on its own.
	overdueAfter = 200 * time.Millisecond
	// maxLag is the most that a cluster may need for each sync, and still count as slow rather than down.
	maxLag = 5 * time.Second
)

// share is what a soft entry knows for that.
type share struct {
	others
	takesSinceSync atomic.Int32 // stops at about takesPerSync

	syncedAt    instant       // when the last sync was sent
	answeredFor instant       // the same for the last one that was answered, or when the entry began
	reported    int64         // the tokens of the last sync
	inTransit   int64         // the same while it is pending, and otherwise 0
	trip        time.Duration // how long the last one took that was answered
	lag         time.Duration // the same, but up to maxLag
	failing     bool          // the last one was not
	wasOverdue  bool          // or its answer was much later than the one before
	usual       float64       // the most tokens in a recent sync, fading
	// luck is drawn from [0, 1) at each sync. If 30 processes see the last 10 tokens, it makes about 10 of them take one.
	luck float64
}

// isInTouch reports whether the cluster answers, and time passes. s.mu is held.
func (s *soft) isInTouch(now instant) bool {
	timePasses := now > s.syncedAt && s.trip > 0
	return timePasses && !s.isOnItsOwn(now)
}

// isOnItsOwn reports whether the last sync has failed or is overdue, or the next one has to wait. s.mu is held.
func (s *soft) isOnItsOwn(now instant) bool {
	isOverdue := s.pending != nil && now > s.overdueAt()
	return s.failing || isOverdue || len(s.doubts) > 0
}

func (s *soft) overdueAt() instant { return s.syncedAt.add(2*s.trip + overdueAfter) }

// takeShare decides a take from this process's share of the bucket, and syncs if it is time. s.mu is held.
func (s *soft) takeShare(now instant, cost int64) (d Decision) {
	if s.failing || s.pending != nil { // an outage may have begun
		s.keepPace(now, s.inTransit)
	}
	if cost > s.state.minBurst || !s.isInTouch(now) {
		return s.bucket.take(now, cost)
	}
	left, unsynced := s.bucket.standing(now)
	mayGuess := left >= cost || cost == 1 // only the cluster knows how long a sliding window needs for several tokens
	if s.compete(now) && mayGuess && left-cost < s.unseen(unsynced, cost) {
		d, guessed := s.bucket.denyFor(now, cost)
		if guessed {
			s.syncEarly(now)
		}
		return d
	}
	step := s.syncStep(left + unsynced)
	allowance := step - unsynced%step - 1 // so that the take that completes a step comes here
	d = s.bucket.takeAtMost(now, cost, allowance)
	if d.Verdict == Allowed {
		unsynced += cost
	}
	if unsynced >= step && !d.guessed {
		s.syncEarly(now)
	}
	return d
}

// syncStep returns how many tokens to spend between two syncs, if so many are left. s.mu is held.
func (s *soft) syncStep(left int64) int64 {
	tokens := float64(max(1, left))
	surge := max(2*s.usual+4, tokens/32) // even 30 processes that do the same stay within the limit
	return int64(math.Ceil(min(surge, tokens/(syncsUntilEmpty*s.ratio()), api.MaxCost)))
}

// unseen returns how many of the tokens that seem to be left the others have probably spent. s.mu is held.
func (s *soft) unseen(unsynced, cost int64) int64 {
	// The cluster's last answer lacked what the others had not synced, which is about one sync's tokens each.
	// During a sync, that answer is a sync older.
	unknown := float64(unsynced+s.reported+s.inTransit) + s.luck*float64(cost)
	return int64(min(s.ratio()*unknown, api.MaxCost))
}

// syncEarly syncs, unless the last sync is too recent. s.mu is held.
func (s *soft) syncEarly(now instant) {
	if s.pending != nil || s.takesSinceSync.Load() < takesPerSync && now.sub(s.syncedAt) < syncPause {
		return
	}
	s.scheduleMaintenance(now, s.maintain(now))
}

// noteAnswer follows a sync. s.mu is held.
func (s *soft) noteAnswer(now instant, r *Request) {
	s.inTransit = 0
	if s.failing = r.failed() || r.state == nil; s.failing {
		s.last, s.alone = nil, false
		return
	}
	s.wasOverdue = now.sub(r.createdAt) > 2*s.lag+overdueAfter
	s.lag = min(now.sub(r.createdAt), maxLag)
	s.trip = min(s.lag, 2*overdueAfter) // a longer one was an outage
	s.answeredFor = r.createdAt
	s.observe(now, r.state, s.reported, 2*s.trip+syncPause)
	s.usual = max(fading*s.usual, float64(s.reported))
	s.luck = float64(s.table.cfg.Random()>>11) / (1 << 53)
}

// standing returns the tokens that the tightest limit has left, and those that no sync has reported.
func (b *bucket) standing(now instant) (left, unsynced int64) {
	b.lockAt(now)
	defer b.mu.Unlock()
	left = api.MaxCost
	for _, v := range b.levels {
		left = min(left, v.tokens)
	}
	return left, b.spent.since(0)
}

// denyFor denies a take. If the bucket seems to have its tokens, that is a guess.
func (b *bucket) denyFor(now instant, cost int64) (_ Decision, guessed bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used = true
	b.advance(now)
	n, guessed := b.deny(now, cost), b.guessesDenial(now, cost)
	if n == nil || guessed {
		n, guessed = b.newDenial(now, cost, b.tightest(), wire.SpanOf(guessLasts)), true
	}
	b.fast.denial.Store(n)
	return n.decision(now, cost), guessed
}
