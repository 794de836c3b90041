package algorithm

import (
	"math/bits"

	"github.com/rlstore/rlstore/internal/wire"
)

// WeightedWindow is the sliding window of formats 1 and 2. No policy or entry names it; see [New].
//
// It uses two windows that are aligned to cluster time: the current one, number now/per, and the previous one. The
// previous window is weighted by how much of it overlaps the last per nanoseconds. If the current window began e
// nanoseconds ago, a take passes if and only if
//
//	previous*(per-e) + (current+cost)*per <= rate*per
//
// A take that waits is charged to the window in which its wait ends. That must be the current or the next
// window. As long as something is charged to the next window, the current one admits nothing.
const WeightedWindow wire.Algorithm = 255

func (l *Limit) checkWeighted(v *Level) error {
	switch {
	case v.Current > MaxBurst:
		return ErrTokensOutOfRange
	case v.Previous > MaxBurst || v.Next > MaxBurst:
		return ErrFieldOutOfRange
	}
	return nil
}

// advanceWeighted advances a level between two timestamps. Leased tokens carry over to the current window.
func (l *Limit) advanceWeighted(v *Level, from, now uint64, leasedTokens int64) {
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

// usedWeighted returns how many tokens count as used, rounded up.
func (l *Limit) usedWeighted(v *Level, now uint64) int64 {
	hi, lo := bits.Mul64(v.Previous, l.Per-now%l.Per)
	weighted, rest := bits.Div64(hi, lo, l.Per)
	if rest > 0 {
		weighted++
	}
	return int64(weighted + v.Current + v.Next)
}

func (l *Limit) leftWeighted(v *Level, now uint64) int64 {
	left := l.Burst - l.usedWeighted(v, now)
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

func (l *Limit) waitWeighted(v *Level, now uint64, cost, leasedTokens int64) uint64 {
	elapsed := now % l.Per
	c := uint64(cost)
	leased := uint64(leasedTokens)
	if v.Next == 0 {
		if first, ok := l.earliestPass(v.Previous, v.Current, c); ok {
			return max(first, elapsed) - elapsed
		}
	}
	// Try the next two windows, with the levels that advanceWeighted would produce.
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

// untilFreshWeighted returns the nanoseconds until no tokens count as used.
func (l *Limit) untilFreshWeighted(v *Level, now uint64) uint64 {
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

func (l *Limit) chargeWeighted(v *Level, now uint64, cost int64, wait uint64) bool {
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

// refundWeighted gives tokens back, starting with the latest window.
func (l *Limit) refundWeighted(v *Level, tokens int64) (given int64) {
	for _, w := range []*uint64{&v.Next, &v.Current, &v.Previous} {
		n := min(tokens-given, int64(*w))
		*w -= uint64(n)
		given += n
	}
	return given
}

// undoChargeWeighted gives back tokens that were charged to the window that contains chargedAt.
func (l *Limit) undoChargeWeighted(v *Level, now uint64, tokens int64, chargedAt uint64) (given int64) {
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

// MergeWeighted moves the tokens that still count from a weighted window's previous window to the current one.
func (l *Limit) MergeWeighted(v *Level, now uint64) {
	v.Previous, v.Current = 0, min(uint64(l.usedWeighted(v, now))-v.Next, MaxBurst)
}

// UntilLends returns the nanoseconds until l can be charged for a take that goes ahead after wait. Only a weighted
// window needs time for that: if windows last 10s and it is 2s into the first, a take that waits for the third can be
// charged in 8s, when the second begins.
func (l *Limit) UntilLends(now, wait uint64) uint64 {
	if l.Algorithm != WeightedWindow || now+wait < l.Per {
		return 0
	}
	lendsFrom := ((now+wait)/l.Per - 1) * l.Per
	return lendsFrom - min(lendsFrom, now)
}

// fromWeighted returns the level of a sliding window that continues a weighted one. The previous window's tokens
// are spread over that window, as the weight assumes.
func (l *Limit) fromWeighted(old Level, timestamp uint64) (v Level) {
	const parts = maxGroups - 2
	start := timestamp - timestamp%l.Per
	for i := range uint64(parts) {
		if at := start - l.Per + (i+1)*l.Per/parts - 1; timestamp-at < l.Per {
			l.record(&v, at, 0, int64(old.Previous*(i+1)/parts-old.Previous*i/parts))
		}
	}
	l.record(&v, timestamp, 0, int64(old.Current))
	l.record(&v, start+l.Per, 0, int64(old.Next))
	return v
}
