package algorithm

import (
	"math/bits"

	"github.com/rlstore/rlstore/internal/tokenmath"
)

func (l *Limit) checkTokenBucket(v Level) error {
	switch {
	case v.Left > l.Burst || v.Left < l.Burst-MaxBurst:
		return ErrTokens
	case v.Fraction >= l.Per || v.Fraction != 0 && v.Left == l.Burst:
		return ErrExtra
	}
	return nil
}

// refill adds the tokens that accrue in dt nanoseconds.
func (l *Limit) refill(v *Level, dt uint64) {
	if dt == 0 || v.Left == l.Burst {
		return
	}
	tokens, fraction := tokenmath.Inflow(l.Rate, l.Per, dt, v.Fraction)
	if tokens >= uint64(l.Burst-v.Left) {
		*v = Level{Left: l.Burst}
		return
	}
	v.Left += int64(tokens)
	v.Fraction = fraction
}

// untilTokens returns the nanoseconds until there are want tokens. want must not exceed the burst.
func (l *Limit) untilTokens(v Level, want int64) uint64 {
	if v.Left >= want {
		return 0
	}
	return tokenmath.InflowTime(l.Rate, l.Per, uint64(want-v.Left), v.Fraction)
}

// refundTokenBucket adds tokens, up to the burst, and returns how many it added.
func (l *Limit) refundTokenBucket(v *Level, tokens int64) int64 {
	if room := l.Burst - v.Left; tokens >= room {
		*v = Level{Left: l.Burst}
		return room
	}
	v.Left += tokens
	return tokens
}

// convertTokenBucket is [Limit.Convert] between two token buckets. The fraction is rounded down.
func (l *Limit) convertTokenBucket(v Level, to *Limit) Level {
	consumed := l.Burst - v.Left
	if consumed <= 0 {
		return Level{Left: to.Burst}
	}
	hi, lo := bits.Mul64(v.Fraction, to.Per)
	fraction, _ := bits.Div64(hi, lo, l.Per) // hi < l.Per, since the fraction is less than l.Per
	return Level{Left: to.Burst - consumed, Fraction: fraction}
}
