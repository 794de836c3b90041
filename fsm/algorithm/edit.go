package algorithm

import (
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/internal/wire"
)

// Equal reports whether two limits always decide alike.
func (l *Limit) Equal(other *Limit) bool {
	return l.Algorithm == other.Algorithm && l.Rate == other.Rate && l.Per == other.Per && l.Burst == other.Burst &&
		l.hasCalendarOf(other)
}

func (l *Limit) hasCalendarOf(other *Limit) bool {
	return l.LateDays == other.LateDays && l.Zone.Equal(other.Zone)
}

// continues reports whether l can take over the levels of old at the given moment, rather than only the number of used
// tokens. That needs the same algorithm, and for windows of the calendar, the same current window.
func (l *Limit) continues(old *Limit, at Moment) bool {
	switch {
	case l.Algorithm != old.Algorithm:
		return false
	case l.Algorithm == wire.TokenBucket, l.Algorithm == wire.SlidingWindow:
		return true
	case l.Per != old.Per:
		return false
	}
	return l.hasCalendarOf(old) || !l.Legacy && l.Calendar().Start(at.Wall) == old.Calendar().Start(at.Wall)
}

// Convert translates a level of l into a level of another limit after a policy edit. Used tokens stay used:
// if 2 of 10 are left and the burst becomes 5, a token bucket has a debt of 3, and a fixed window is empty until it
// ends. v must already be advanced to the given moment. format is the shard's.
func (l *Limit) Convert(v Level, at Moment, to *Limit, format uint8) Level {
	switch {
	case to.cutsShort(l, &v, at):
		return l.convertMoved(v, at, to, format)
	case !to.continues(l, at) || l.CountsPermits():
		used := min(max(l.Used(&v, at.Timestamp), 0), MaxBurst)
		if to.Algorithm == wire.FirstUseWindow && used > 0 {
			return l.convertToFirstUse(&v, used, at, to)
		}
		return to.WithUsed(used, at)
	case l.Equal(to):
		return v
	}
	switch l.Algorithm {
	case wire.TokenBucket:
		l.convertTokenBucket(&v, to)
	case wire.FixedWindow, wire.FirstUseWindow:
		to.resize(&v, l)
	case wire.SlidingWindow:
		return to.convertSliding(v, at.Timestamp)
	}
	return v
}

// Used returns how many tokens count as used. For a concurrency limit, these are permits.
func (l *Limit) Used(v *Level, now uint64) int64 {
	switch l.Algorithm {
	case wire.SlidingWindow:
		return v.groups.sum()
	case WeightedWindow:
		return l.usedWeighted(v, now)
	}
	return l.Burst - v.Tokens + v.Excess
}

// WithUsed returns the level of a new bucket whose tokens were used at the given moment.
func (l *Limit) WithUsed(tokens int64, at Moment) Level {
	v := l.Fresh(at)
	switch l.Algorithm {
	case wire.SlidingWindow:
		l.record(&v, at.Timestamp, 0, tokens)
	case WeightedWindow:
		v.Current = uint64(tokens)
	case wire.TokenBucket, wire.FixedWindow, wire.FirstUseWindow:
		l.debit(&v, tokens)
	case wire.Concurrency:
		v.Tokens -= tokens
	}
	return v
}

// Upgrade translates a level of a legacy limit into one of l, which is the same limit in a later format. at is the
// moment of the level.
func (l *Limit) Upgrade(v Level, at Moment) Level {
	switch l.Algorithm {
	case wire.SlidingWindow:
		return l.fromWeighted(v, at.Timestamp)
	case wire.Concurrency:
		return v
	case wire.FixedWindow:
		if v.WindowStart > 0 {
			v.WindowStart = l.Calendar().Start(v.WindowStart)
		}
	}
	// A commit can owe one burst, and a take can wait for a day. A larger debt is the work of an edit.
	if -v.Tokens > l.Burst+l.inflow(calendar.Day) {
		v.raiseTo(l.floor())
	}
	return v
}
