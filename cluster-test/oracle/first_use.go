package oracle

import (
	"math"

	"github.com/rlstore/rlstore/internal/wire"
)

// This file models first-use windows. A level is like that of a fixed window, but its start is a cluster time, which
// follows the clock for as long as nothing is spent.

func (l *Limit) isFirstUse() bool { return l.Algorithm == wire.FirstUseWindow }

// resets reports whether all tokens come back at once.
func (l *Limit) resets() bool { return l.Algorithm == wire.FixedWindow || l.isFirstUse() }

// endsBy returns how many windows have ended by a cluster time, if each follows the last.
func (l *Limit) endsBy(v *level, t uint64) int64 { return max(0, int64(t)-v.start) / l.Per }

func (l *Limit) turnFirstUse(v *level, at instant, leased int64) {
	if n := l.endsBy(v, at.now); n > 0 {
		l.begin(v, n, leased)
		v.start += n * l.Per
		v.since = at.wall - (int64(at.now) - v.start)
	}
	if v.spent[0] == 0 {
		*v = *l.fresh(at)
	}
}

func (l *Limit) endIfUnused(v *level, now uint64) {
	if l.isFirstUse() && v.spent[0] == 0 {
		v.start = int64(now)
	}
}

// untilFirstUse returns the wait for a take, if each window brings some tokens.
func (l *Limit) untilFirstUse(v *level, now uint64, cost, brings int64) uint64 {
	missing := v.spent[0] + cost - l.Rate
	if missing <= 0 {
		return 0
	}
	n := (missing + brings - 1) / brings
	if n > maxWall/l.Per {
		return math.MaxUint64
	}
	return uint64(v.start+n*l.Per) - now
}

// continueWindow moves the tokens of v into an open window.
func (l *Limit) continueWindow(v, open *level, at instant) {
	if l.isFirstUse() && open.start < int64(at.now) && v.spent[0] > 0 {
		v.start, v.since = open.start, open.since
	}
}

// keepEarlierEnds ends b's windows no later than the longer ones that they replace.
func (b *bucket) keepEarlierEnds(old *LimitSet, levels []*level) {
	for i, l := range b.set.Limits {
		for j, had := range old.Limits {
			if l.Name == had.Name && l.isFirstUse() && had.isFirstUse() && l.Per < had.Per {
				b.levels[i].start = min(b.levels[i].start, levels[j].start+had.Per-l.Per)
			}
		}
	}
}

// endedTokens returns the tokens of a parked window that has ended, if the limits meanwhile may still count them.
func (m *model) endedTokens(parked *bucket, meanwhile *LimitSet) int64 {
	l, v, passed := &parked.set.Limits[0], parked.levels[0], m.now-parked.at.now
	if m.format < 9 || meanwhile == nil || !l.isFirstUse() || l.endsBy(v, m.now) == 0 {
		return 0
	}
	tokens := min(v.spent[0], l.Rate) + v.excess
	for _, other := range meanwhile.Limits {
		if other.Name != l.Name || passed >= other.period().Uint64() {
			continue
		}
		if other.Algorithm == wire.TokenBucket {
			tokens -= other.allows(passed)
		}
		return tokens
	}
	return 0
}
