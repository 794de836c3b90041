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
