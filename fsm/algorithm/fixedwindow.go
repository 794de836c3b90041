package algorithm

import (
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/internal/wire"
)

func (l *Limit) freshFixed(at Moment) Level {
	return Level{Tokens: l.Burst, WindowStart: l.Calendar().Start(at.Wall)}
}

func (l *Limit) checkFixed(v *Level) error {
	switch start := v.WindowStart; {
	case v.Tokens > l.Burst || v.Tokens < l.Burst-MaxBurst:
		return ErrTokensOutOfRange
	case start < -2*maxPer || start > calendar.MaxTime:
		return ErrFieldOutOfRange
	case v.HasMoves():
		return v.moves.check()
	}
	return nil
}

// lastWindow returns the start of v's window, or of the current window if the clock was set back by more than
// one window. wall is the time of day.
func (l *Limit) lastWindow(v *Level, wall int64) int64 {
	if start := v.WindowStart; start > wall {
		if next, _ := l.Calendar().NthStart(wall, 1); start > next {
			return l.Calendar().Start(wall)
		}
	}
	return v.WindowStart
}

// advanceFixed refills v once for each window that has begun since cluster time from, according to the current clock.
func (l *Limit) advanceFixed(v *Level, from uint64, at Moment, leasedTokens int64) {
	before := at.ShiftTo(from).Wall
	if v.WindowStart == l.known.Start && v.WindowStart <= before && l.known.Contains(at.Wall) { // the usual case
		return
	}
	last, start := l.lastWindow(v, before), l.Calendar().Start(at.Wall)
	if start <= last {
		return
	}
	l.refillWindows(v, l.Calendar().Count(last, start), leasedTokens)
	v.WindowStart = start
}

// refillWindows begins some windows. A refill excludes leased tokens, so a debt doesn't shrink while all are leased.
func (l *Limit) refillWindows(v *Level, windows, leasedTokens int64) {
	refill := l.Burst - leasedTokens
	if refill > 0 {
		missing := refill - v.Tokens
		v.Tokens += min(windows, missing/refill+1) * refill // so that the product can't overflow
	}
	v.Tokens = min(v.Tokens, max(refill, l.floor()))
	v.Excess = 0
}

// isFreshFixed reports whether v is certain to be full after idle nanoseconds of cluster time, regardless of
// clock corrections. It allows one extra window, because the next window may already have refilled v.
func (l *Limit) isFreshFixed(v *Level, idle uint64) bool {
	refill := max(1, l.Burst) // a limit with credits may have no allowance
	windows := (l.Burst-v.Tokens+refill-1)/refill + 1
	return int64(idle/l.Period()) >= windows
}

// waitFixed returns the nanoseconds until a window begins in which cost tokens are available.
func (l *Limit) waitFixed(v *Level, wall, cost, leasedTokens int64) uint64 {
	if v.Tokens >= cost {
		return 0
	}
	windows, ok := l.windowsUntil(v, cost, leasedTokens)
	if !ok {
		return Never
	}
	start, ok := l.Calendar().NthStart(l.lastWindow(v, wall), windows)
	if !ok {
		return Never
	}
	return uint64(start - wall)
}

// windowsUntil returns how many windows must begin until v, which lacks tokens, has cost. ok is false if it never will.
func (l *Limit) windowsUntil(v *Level, cost, leasedTokens int64) (windows int64, ok bool) {
	refill := l.Burst - leasedTokens
	if cost > refill || refill <= 0 {
		return 0, false
	}
	if missing := cost - v.Tokens; missing > refill { // a division is slow, and rarely needed
		return (missing + refill - 1) / refill, true
	}
	return 1, true
}

// chargeFixed charges cost to the window in which wait ends; see [Limit.Charge].
//
// For example, 3 of 10 tokens are left, and a take of 5 waits for the next window. The 3 are forfeited and the
// level becomes -5, so the next window begins with 5.
func (l *Limit) chargeFixed(v *Level, wall, cost int64, wait uint64) bool {
	if wait > calendar.MaxTime-uint64(wall) {
		return false
	}
	return l.chargeAhead(v, cost, l.Calendar().Count(l.lastWindow(v, wall), wall+int64(wait)))
}

// chargeAhead charges cost to the window that is so many windows after the current one.
func (l *Limit) chargeAhead(v *Level, cost, windows int64) bool {
	if windows > 0 { // the tokens of the skipped windows are forfeited
		if windows-1 > MaxBurst/max(1, l.Burst) {
			return false
		}
		v.Tokens = min(v.Tokens, 0, -(windows-1)*l.Burst)
		v.Waiting = !l.Legacy
	}
	v.Tokens -= cost
	return v.Tokens >= l.Burst-MaxBurst
}

// Calendar returns the windows of a fixed window.
func (l *Limit) Calendar() calendar.Calendar {
	return calendar.Calendar{Length: int64(l.Per), Zone: l.Zone, LateDays: l.LateDays, Known: l.known}
}

// Prepare makes a fixed window faster around a time of day. It changes no result, but it writes to l.
func (l *Limit) Prepare(wall int64) {
	if l.Algorithm == wire.FixedWindow && !l.Legacy && !l.known.Contains(wall) {
		l.known = l.Calendar().WindowAt(wall)
	}
}
