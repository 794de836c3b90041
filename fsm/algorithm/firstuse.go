package algorithm

import (
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/internal/wire"
)

// A first-use window has the tokens and the debts of a fixed one. Instead of a calendar, it has [Level.Age], which
// grows only while tokens are missing. So any charge of a full level begins a window.
//
// Its WindowStart only serves refunds. A receipt has a time of day, and Age lacks the time that the cluster was down.

func (l *Limit) checkFirstUse(v *Level) error {
	switch {
	case v.Tokens > l.Burst || v.Tokens < l.Burst-MaxBurst:
		return ErrTokensOutOfRange
	case v.Age < -calendar.MaxTime, v.Age >= int64(l.Per), v.Age != 0 && v.Tokens == l.Burst:
		return ErrFieldOutOfRange
	}
	return nil
}

// advanceFirstUse lets dt nanoseconds pass until at. A debt or a lease begins the next window when the last one ends.
func (l *Limit) advanceFirstUse(v *Level, dt uint64, at Moment, leasedTokens int64) {
	dt = min(dt, calendar.MaxTime)
	ended := l.windowsAhead(v, dt)
	v.Age += int64(dt) - ended*int64(l.Per)
	if ended > 0 {
		l.refillWindows(v, ended, leasedTokens)
		v.WindowStart = at.Wall - v.Age
	}
	if v.Tokens == l.Burst {
		*v = l.Fresh(at)
	}
}

// waitFirstUse returns the nanoseconds until a window has cost tokens.
func (l *Limit) waitFirstUse(v *Level, cost, leasedTokens int64) uint64 {
	if v.Tokens >= cost {
		return 0
	}
	windows, ok := l.windowsUntil(v, cost, leasedTokens)
	if !ok || uint64(windows) > calendar.MaxTime/l.Per {
		return Never
	}
	return uint64(windows*int64(l.Per) - v.Age)
}

// windowsAhead returns how many windows end within some nanoseconds, if each follows the last.
func (l *Limit) windowsAhead(v *Level, nanos uint64) int64 {
	return max(0, v.Age+int64(nanos)) / int64(l.Per)
}

// isBeforeFirstUse reports whether a charge at a cluster time belongs to an earlier window than that of v.
func isBeforeFirstUse(v *Level, at Moment, chargedAt uint64) bool {
	return int64(at.Timestamp-chargedAt) > max(0, v.Age) && at.ShiftTo(chargedAt).Wall < v.WindowStart
}

// convertToFirstUse is [Limit.Convert] for a window that an edit begins. What l has counted can still be refunded.
func (l *Limit) convertToFirstUse(old *Level, used int64, at Moment, to *Limit) Level {
	v := to.WithUsed(used, at)
	v.WindowStart -= int64(l.Per)
	if l.resets() {
		v.WindowStart = old.WindowStart
	}
	return v
}

// ContinueWindow gives v the first-use window of another level of l, if both have used tokens.
func (l *Limit) ContinueWindow(v, open *Level) {
	if open.Age > 0 && v.Tokens < l.Burst {
		v.Age, v.WindowStart = open.Age, open.WindowStart
	}
}

// EndNoLaterThan ages a first-use window that an edit has just begun, if it replaces a longer one of old with that age.
func (l *Limit) EndNoLaterThan(v *Level, old *Limit, age int64) {
	if l.Algorithm == old.Algorithm && l.Per < old.Per {
		left := int64(old.Per) - age
		v.Age = max(0, int64(l.Per)-left)
	}
}

// UsedInEndedWindow returns what a first-use window has used if it has ended after dt nanoseconds, and otherwise 0.
func (l *Limit) UsedInEndedWindow(v *Level, dt uint64) int64 {
	if l.Algorithm != wire.FirstUseWindow || l.windowsAhead(v, min(dt, calendar.MaxTime)) == 0 {
		return 0
	}
	return l.Burst - max(0, v.Tokens) + v.Excess // a debt belongs to the next window
}

// MayStillCount returns how many of some tokens l may not have refilled after dt nanoseconds.
func (l *Limit) MayStillCount(tokens int64, dt uint64) int64 {
	switch {
	case dt >= l.Period():
		return 0
	case l.Algorithm == wire.TokenBucket:
		return max(0, tokens-l.inflow(dt))
	}
	return tokens
}

// Forget takes tokens from the cluster time chargedAt out of a first-use window, if that counts them.
func (l *Limit) Forget(v *Level, tokens int64, at Moment, chargedAt uint64) {
	if !isBeforeFirstUse(v, at, chargedAt) {
		l.refundTokens(v, tokens)
	}
}
