package algorithm

import "math/bits"

// slidingCounts returns the tokens that are charged to each window. The current window contains the bucket's stamp.
func (v Level) slidingCounts() (previous, current, next uint64) {
	return v.Extra, uint64(v.Count), v.Next
}

// used returns the tokens that are charged to the current window. For all other algorithms, Count is what is left.
func (v Level) used() int64 { return v.Count }

func (v *Level) setUsed(tokens int64) { v.Count = tokens }

// slidingLevel is the inverse of slidingCounts.
func slidingLevel(previous, current, next uint64) Level {
	return Level{Count: int64(current), Extra: previous, Next: next}
}

func (l *Limit) checkSliding(v Level) error {
	switch previous, _, next := v.slidingCounts(); {
	case v.used() < 0 || v.used() > MaxBurst:
		return ErrTokens
	case previous > MaxBurst || next > MaxBurst:
		return ErrExtra
	}
	return nil
}

// advanceSliding advances a level between two stamps. Leased tokens carry over to the current window.
func (l *Limit) advanceSliding(v *Level, from, now uint64, leasedTokens int64) {
	_, current, next := v.slidingCounts()
	leased := uint64(leasedTokens)
	switch now/l.Per - from/l.Per {
	case 0:
	case 1:
		*v = slidingLevel(max(current, leased)-leased, min(next+leased, MaxBurst), 0)
	case 2:
		*v = slidingLevel(next, leased, 0)
	default:
		*v = slidingLevel(0, leased, 0)
	}
}

// usedSliding returns how many tokens count as used, rounded up.
func (l *Limit) usedSliding(v Level, now uint64) int64 {
	previous, current, next := v.slidingCounts()
	hi, lo := bits.Mul64(previous, l.Per-now%l.Per)
	weighted, rest := bits.Div64(hi, lo, l.Per)
	if rest > 0 {
		weighted++
	}
	return int64(weighted + current + next)
}

func (l *Limit) leftSliding(v Level, now uint64) int64 {
	left := l.Burst - l.usedSliding(v, now)
	if _, _, next := v.slidingCounts(); next > 0 {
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
	previous, current, next := v.slidingCounts()
	elapsed := now % l.Per
	c := uint64(cost)
	leased := uint64(leasedTokens)
	if next == 0 {
		if first, ok := l.earliestPass(previous, current, c); ok {
			return max(first, elapsed) - elapsed
		}
	}
	// Try the next two windows, with the levels that advanceSliding would produce.
	wait := l.Per - elapsed
	if first, ok := l.earliestPass(current-leased, next+leased, c); ok {
		return wait + first
	}
	wait += l.Per
	if first, ok := l.earliestPass(next, leased, c); ok {
		return wait + first
	}
	if c+leased > l.Rate {
		return Never
	}
	return wait + l.Per
}

// untilFreshSliding returns the nanoseconds until no tokens count as used.
func (l *Limit) untilFreshSliding(v Level, now uint64) uint64 {
	previous, current, next := v.slidingCounts()
	left := l.Per - now%l.Per // of the current window
	switch {
	case next > 0:
		return left + 2*l.Per
	case current > 0:
		return left + l.Per
	case previous > 0:
		return left
	}
	return 0
}

func (l *Limit) chargeSliding(v *Level, now uint64, cost int64, wait uint64) bool {
	if wait >= 2*l.Per {
		return false
	}
	previous, current, next := v.slidingCounts()
	switch (now%l.Per + wait) / l.Per {
	case 0:
		current += uint64(cost)
	case 1:
		next += uint64(cost)
	default:
		return false
	}
	if current > MaxBurst || next > MaxBurst {
		return false
	}
	*v = slidingLevel(previous, current, next)
	return true
}

// refundSliding gives tokens back, starting with the latest window.
func (l *Limit) refundSliding(v *Level, tokens int64) (given int64) {
	previous, current, next := v.slidingCounts()
	for _, w := range []*uint64{&next, &current, &previous} {
		n := min(tokens-given, int64(*w))
		*w -= uint64(n)
		given += n
	}
	*v = slidingLevel(previous, current, next)
	return given
}

// undoChargeSliding gives back tokens that were charged to the window that contains chargedAt.
func (l *Limit) undoChargeSliding(v *Level, now uint64, tokens int64, chargedAt uint64) (given int64) {
	previous, current, next := v.slidingCounts()
	switch now/l.Per - chargedAt/l.Per {
	case 0:
		given = min(tokens, int64(current))
		current -= uint64(given)
	case 1:
		given = min(tokens, int64(previous))
		previous -= uint64(given)
	}
	*v = slidingLevel(previous, current, next)
	return given
}

// MergeSliding moves the tokens that still count from a sliding limit's previous window to the current one.
func (l *Limit) MergeSliding(v *Level, now uint64) {
	*v = slidingLevel(0, uint64(min(l.usedSliding(*v, now)-int64(v.Next), MaxBurst)), v.Next)
}
