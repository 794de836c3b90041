package algorithm

import "math/bits"

func (l *Limit) checkSliding(v Level) error {
	switch {
	case v.Current > MaxBurst:
		return ErrTokensOutOfRange
	case v.Previous > MaxBurst || v.Next > MaxBurst:
		return ErrFieldOutOfRange
	}
	return nil
}

// advanceSliding advances a level between two stamps. Leased tokens carry over to the current window.
func (l *Limit) advanceSliding(v *Level, from, now uint64, leasedTokens int64) {
	leased := uint64(leasedTokens)
	switch now/l.Per - from/l.Per {
	case 0:
	case 1:
		*v = Level{Previous: max(v.Current, leased) - leased, Current: min(v.Next+leased, MaxBurst)}
	case 2:
		*v = Level{Previous: v.Next, Current: leased}
	default:
		*v = Level{Current: leased}
	}
}

// usedSliding returns how many tokens count as used, rounded up.
func (l *Limit) usedSliding(v Level, now uint64) int64 {
	hi, lo := bits.Mul64(v.Previous, l.Per-now%l.Per)
	weighted, rest := bits.Div64(hi, lo, l.Per)
	if rest > 0 {
		weighted++
	}
	return int64(weighted + v.Current + v.Next)
}

func (l *Limit) leftSliding(v Level, now uint64) int64 {
	left := l.Burst - l.usedSliding(v, now)
	if v.Next > 0 {
		return min(left, 0)
	}
	return left
}

// earliestPass returns how far into a window a take of cost first passes. ok is false if the window never
// admits it.
func (l *Limit) earliestPass(previous, current, cost uint64) (elapsed uint64, ok bool) {
	if current+cost > l.Rate {
		return 0, false
	}
	left := l.Rate - current - cost
	if previous <= left {
		return 0, true
	}
	hi, lo := bits.Mul64(left, l.Per)
	covered, _ := bits.Div64(hi, lo, previous) // less than per, since left < previous
	return l.Per - covered, covered > 0
}

func (l *Limit) waitSliding(v Level, now uint64, cost, leasedTokens int64) uint64 {
	elapsed := now % l.Per
	c := uint64(cost)
	leased := uint64(leasedTokens)
	if v.Next == 0 {
		if first, ok := l.earliestPass(v.Previous, v.Current, c); ok {
			return max(first, elapsed) - elapsed
		}
	}
	// Try the next two windows, with the levels that advanceSliding would produce.
	wait := l.Per - elapsed
	if first, ok := l.earliestPass(v.Current-leased, v.Next+leased, c); ok {
		return wait + first
	}
	wait += l.Per
	if first, ok := l.earliestPass(v.Next, leased, c); ok {
		return wait + first
	}
	if c+leased > l.Rate {
		return Never
	}
	return wait + l.Per
}

// untilFreshSliding returns the nanoseconds until no tokens count as used.
func (l *Limit) untilFreshSliding(v Level, now uint64) uint64 {
	left := l.Per - now%l.Per // of the current window
	switch {
	case v.Next > 0:
		return left + 2*l.Per
	case v.Current > 0:
		return left + l.Per
	case v.Previous > 0:
		return left
	}
	return 0
}

func (l *Limit) chargeSliding(v *Level, now uint64, cost int64, wait uint64) bool {
	if wait >= 2*l.Per {
		return false
	}
	window := &v.Current
	switch (now%l.Per + wait) / l.Per {
	case 0:
	case 1:
		window = &v.Next
	default:
		return false
	}
	if *window+uint64(cost) > MaxBurst {
		return false
	}
	*window += uint64(cost)
	return true
}

// refundSliding gives tokens back, starting with the latest window.
func (l *Limit) refundSliding(v *Level, tokens int64) (given int64) {
	for _, w := range []*uint64{&v.Next, &v.Current, &v.Previous} {
		n := min(tokens-given, int64(*w))
		*w -= uint64(n)
		given += n
	}
	return given
}

// undoChargeSliding gives back tokens that were charged to the window that contains chargedAt.
func (l *Limit) undoChargeSliding(v *Level, now uint64, tokens int64, chargedAt uint64) (given int64) {
	switch now/l.Per - chargedAt/l.Per {
	case 0:
		given = min(tokens, int64(v.Current))
		v.Current -= uint64(given)
	case 1:
		given = min(tokens, int64(v.Previous))
		v.Previous -= uint64(given)
	}
	return given
}

// MergeSliding moves the tokens that still count from a sliding limit's previous window to the current one.
func (l *Limit) MergeSliding(v *Level, now uint64) {
	v.Previous, v.Current = 0, min(uint64(l.usedSliding(*v, now))-v.Next, MaxBurst)
}
