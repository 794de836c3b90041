package algorithm

import "github.com/rlstore/rlstore/fsm/calendar"

// A first-use window has the tokens and the debts of a fixed one. Instead of a calendar, it has [Level.Age], which
// grows only while tokens are missing. So any charge of a full level begins a window.

func (l *Limit) checkFirstUse(v *Level) error {
	switch {
	case v.Tokens > l.Burst || v.Tokens < l.Burst-MaxBurst:
		return ErrTokensOutOfRange
	case v.Age >= l.Per || v.Age != 0 && v.Tokens == l.Burst:
		return ErrFieldOutOfRange
	}
	return nil
}

// advanceFirstUse lets dt nanoseconds pass. A debt or a lease begins the next window as soon as the last one ends.
func (l *Limit) advanceFirstUse(v *Level, dt uint64, leasedTokens int64) {
	if ended := l.windowsAhead(v, dt); ended > 0 {
		l.refillWindows(v, ended, leasedTokens)
	}
	v.Age = (v.Age + dt) % l.Per
	if v.Tokens == l.Burst {
		v.Age = 0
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
	return uint64(windows)*l.Per - v.Age
}

// windowsAhead returns how many windows end within some nanoseconds, if each follows the last.
func (l *Limit) windowsAhead(v *Level, nanos uint64) int64 { return int64((v.Age + nanos) / l.Per) }
