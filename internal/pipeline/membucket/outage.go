package membucket

import (
	"maps"
	"slices"
	"time"

	"github.com/rlstore/rlstore/internal/wire"
)

// This file has what a soft bucket allows while the cluster doesn't answer, and what it pays afterward.
//
// Each limit pays only for the tokens that it hasn't refilled. A window has no steady refill, and the cluster would
// count late tokens in the wrong period. So in an outage, a window is credited at its rate, unless the key has run out.
//
// For example, a limit allows 60 a minute, and an outage lasts 30 seconds. A key that has asked for 25 tokens gets
// them, and the window is charged nothing. One that has asked for 200 runs out, and pays for all that it got.

// maxTransit is how long a sync may wait for the end of an outage.
const maxTransit = time.Minute

// keepPace gives each window the tokens that its rate has earned since the cluster last answered. inTransit are the
// tokens of a sync that has its costs already. s.mu is held.
func (s *soft) keepPace(now instant, inTransit int64) {
	b := s.bucket
	b.lockAt(now)
	defer b.mu.Unlock()
	outage := max(0, now.sub(s.answeredFor))
	spent := s.inTransit + b.spent.since(0)
	for i := range b.levels {
		l, v := &b.state.Set.Limits[i], &b.levels[i]
		v.excused = 0
		if !isWindow(l) || now < v.ranOutUntil || s.wasEmptySince(l.Name, now.add(-l.Window())) {
			continue
		}
		earned := scale(l.Burst, outage, l.Window())
		if isSliding(l) && now >= v.deniedUntil {
			v.tokens = max(v.tokens, min(l.Burst, earned)-spent)
		}
		syncsInSameWindow := l.Algorithm.Traits().Calendar && l.Window() > min(outage, maxTransit)
		if s.isOnItsOwn(now) && !syncsInSameWindow {
			v.excused = max(0, earned-inTransit)
		}
	}
}

// wasEmptySince reports whether this process has heard since t that a window had no token in the cluster. s.mu is held.
func (s *soft) wasEmptySince(name string, t instant) bool {
	l := s.table.findLocal(s.policy, s.key)
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	at, wasEmpty := l.emptyAt[name]
	return wasEmpty && at > t
}

func (l *localBucket) noteEmptyWindows(now instant, state *BucketState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, v := range state.Values {
		if limit := &state.Set.Limits[i]; isWindow(limit) && v.Remaining <= 0 {
			if l.emptyAt == nil {
				l.emptyAt = map[string]instant{}
			}
			l.emptyAt[limit.Name] = now
		}
	}
}

// wasCutOff reports whether the cluster has missed several syncs. s.mu is held.
func (s *soft) wasCutOff(now instant) bool {
	return now.sub(s.answeredFor) > 2*reportInterval(s.state.Set)+time.Second
}

// flush is [bucket.flushSpent]. s.mu is held.
func (s *soft) flush(now instant) (spent unsynced, used bool) {
	s.unheard.Add(-s.bucket.keepFromCluster(now, s.unheard.Load()))
	return s.bucket.flushSpent(now)
}

// capCosts lets a late sync charge each limit only what it still owes. The cluster charges a sync at once, so it would
// otherwise lock out even a key that has stayed within its limit. s.mu is held.
func (s *soft) capCosts(now instant, ops []wire.Op) {
	if s.failing {
		s.keepPace(now, 0)
	}
	owed := s.bucket.owedOf(s.reported)
	// If the cluster is just slow, each process would claim the whole refill with each sync.
	isLate := s.failing || s.wasOverdue || s.wasCutOff(now.add(-s.lag))
	if !isLate {
		return
	}
	for i := len(ops) - 1; i >= 0; i-- { // it is the newest tokens that are owed
		costs := map[string]int64{}
		for name := range owed {
			costs[name] = min(owed[name], ops[i].Cost)
			owed[name] -= costs[name]
		}
		ops[i].Costs = wire.NewCosts(costs)
		if ops[i].SpentAt == 0 && s.wasCutOff(now) { // without usage, only a limit that was renamed pays this
			ops[i].Cost = min(ops[i].Cost, max(1, slices.Max(slices.Collect(maps.Values(costs)))))
		}
	}
}

// owedOf returns how many of the tokens that were just flushed each limit must still pay.
func (b *bucket) owedOf(flushed int64) map[string]int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	owed, later := map[string]int64{}, b.spent.since(0)
	for i := range b.levels {
		l, v := &b.state.Set.Limits[i], &b.levels[i]
		owed[l.Name] = max(0, v.owed(l, flushed+later)-later)
		v.forgiven = 0
		v.excused = 0
	}
	return owed
}

// owedByName returns what the limit with a name owes. If an edit has brought that name, it is the most of any limit.
func owedByName(name string, limits []wire.Limit, levels []level, unsynced int64) (most int64) {
	for i := range limits {
		owed := levels[i].owed(&limits[i], unsynced)
		if limits[i].Name == name {
			return owed
		}
		most = max(most, owed)
	}
	return most
}

// owed returns how many of some unsynced tokens still count, because neither a refill nor a new window has paid them.
func (v *level) owed(l *wire.Limit, unsynced int64) int64 {
	return max(0, min(unsynced-max(v.forgiven, v.excused), l.Burst-v.tokens))
}

func (s *soft) noteDenial(now instant, d Decision) {
	if d.Verdict != Denied {
		return
	}
	b := s.bucket
	b.mu.Lock()
	defer b.mu.Unlock()
	if l := &b.state.Set.Limits[d.Binding]; isWindow(l) {
		b.levels[d.Binding].ranOutUntil = now.add(l.Window())
	}
}
