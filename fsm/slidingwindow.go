package fsm

import "math/bits"

// The sliding window uses two windows that are aligned to cluster time: the current one, number
// now/per, and the previous one. The previous window is weighted by how much of it overlaps the last per
// nanoseconds. If the current window began e nanoseconds ago, a take passes if and only if
//
//	previous*(per-e) + (current+cost)*per <= rate*per
//
// This is exact if tokens are used evenly. An aligned window never admits more than rate. Any
// other interval of length per admits less than twice the rate. The worst case is when all tokens
// of the previous window were used at its end.
//
// A take that waits is charged to the window in which its wait ends. That must be the current or the next
// window. As long as something is charged to the next window, the current one admits nothing. So no later
// take overtakes one that waits.

// windows returns the tokens that are charged to each window. The current window contains the bucket's stamp.
func (v level) windows() (previous, current, next uint64) {
	return v.extra, uint64(v.tokens), v.next
}

// slidingLevel is the inverse of windows.
func slidingLevel(previous, current, next uint64) level {
	return level{tokens: int64(current), extra: previous, next: next}
}

func (l *limit) checkSliding(v level) Corruption {
	switch previous, _, next := v.windows(); {
	case v.tokens < 0 || v.tokens > maxBurst:
		return badTokens
	case previous > maxBurst || next > maxBurst:
		return badFraction
	}
	return Intact
}

// slide advances a level between two stamps. Leased tokens move along to the current window.
func (l *limit) slide(v *level, from, now uint64, leasedTokens int64) {
	_, current, next := v.windows()
	leased := uint64(leasedTokens)
	switch now/l.per - from/l.per {
	case 0:
	case 1:
		*v = slidingLevel(max(current, leased)-leased, min(next+leased, maxBurst), 0)
	case 2:
		*v = slidingLevel(next, leased, 0)
	default:
		*v = slidingLevel(0, leased, 0)
	}
}

// slidingUsed returns how many tokens count as used, rounded up.
func (l *limit) slidingUsed(v level, now uint64) int64 {
	previous, current, next := v.windows()
	hi, lo := bits.Mul64(previous, l.per-now%l.per)
	weighted, rest := bits.Div64(hi, lo, l.per)
	if rest > 0 {
		weighted++
	}
	return int64(weighted + current + next)
}

func (l *limit) slidingLeft(v level, now uint64) int64 {
	left := l.burst - l.slidingUsed(v, now)
	if _, _, next := v.windows(); next > 0 {
		return min(left, 0)
	}
	return left
}

// earliestPass returns how far into a window a take of cost first passes. ok is false if the window never
// admits it.
func (l *limit) earliestPass(previous, current, cost uint64) (elapsed uint64, ok bool) {
	if current+cost > l.rate {
		return 0, false
	}
	left := l.rate - current - cost
	if previous <= left {
		return 0, true
	}
	hi, lo := bits.Mul64(left, l.per)
	covered, _ := bits.Div64(hi, lo, previous) // less than per, since left < previous
	return l.per - covered, covered > 0
}

func (l *limit) slidingWait(v level, now uint64, cost, leasedTokens int64) uint64 {
	previous, current, next := v.windows()
	elapsed, c, leased := now%l.per, uint64(cost), uint64(leasedTokens)
	if next == 0 {
		if first, ok := l.earliestPass(previous, current, c); ok {
			return max(first, elapsed) - elapsed
		}
	}
	// Try the next two windows, with the levels that slide would produce.
	wait := l.per - elapsed
	if first, ok := l.earliestPass(current-leased, next+leased, c); ok {
		return wait + first
	}
	wait += l.per
	if first, ok := l.earliestPass(next, leased, c); ok {
		return wait + first
	}
	if c+leased > l.rate {
		return never
	}
	return wait + l.per
}

// slidingReset returns the nanoseconds until no tokens count as used.
func (l *limit) slidingReset(v level, now uint64) uint64 {
	previous, current, next := v.windows()
	left := l.per - now%l.per // of the current window
	switch {
	case next > 0:
		return left + 2*l.per
	case current > 0:
		return left + l.per
	case previous > 0:
		return left
	}
	return 0
}

func (l *limit) chargeSliding(v *level, now uint64, cost int64, wait uint64) bool {
	if wait >= 2*l.per {
		return false
	}
	previous, current, next := v.windows()
	switch (now%l.per + wait) / l.per {
	case 0:
		current += uint64(cost)
	case 1:
		next += uint64(cost)
	default:
		return false
	}
	if current > maxBurst || next > maxBurst {
		return false
	}
	*v = slidingLevel(previous, current, next)
	return true
}

// refundSliding gives tokens back, starting with the latest window.
func (l *limit) refundSliding(v *level, tokens int64) (given int64) {
	previous, current, next := v.windows()
	for _, w := range []*uint64{&next, &current, &previous} {
		n := min(tokens-given, int64(*w))
		*w -= uint64(n)
		given += n
	}
	*v = slidingLevel(previous, current, next)
	return given
}

// undoSlidingCharge gives back tokens that were charged to the window that contains chargedAt.
func (l *limit) undoSlidingCharge(v *level, now uint64, tokens int64, chargedAt uint64) (given int64) {
	previous, current, next := v.windows()
	switch now/l.per - chargedAt/l.per {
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
