package algorithm

import (
	"math/bits"

	"github.com/rlstore/rlstore/internal/tokenmath"
)

// fraction returns the fraction of a token, in units of 1/per.
func (v Level) fraction() uint64 { return v.Extra }

func (v *Level) setFraction(fraction uint64) { v.Extra = fraction }

func (l *Limit) checkTokenBucket(v Level) error {
	switch {
	case v.Count > l.Burst || v.Count < l.Burst-MaxBurst:
		return ErrTokens
	case v.fraction() >= l.Per || v.fraction() != 0 && v.Count == l.Burst:
		return ErrExtra
	}
	return nil
}

// refill adds the tokens that accrue in dt nanoseconds.
func (l *Limit) refill(v *Level, dt uint64) {
	if dt == 0 || v.Count == l.Burst {
		return
	}
	tokens, fraction := tokenmath.Inflow(l.Rate, l.Per, dt, v.fraction())
	if tokens >= uint64(l.Burst-v.Count) {
		*v = Level{Count: l.Burst}
		return
	}
	v.Count += int64(tokens)
	v.setFraction(fraction)
}

// untilTokens returns the nanoseconds until there are want tokens. want must not exceed the burst.
func (l *Limit) untilTokens(v Level, want int64) uint64 {
	if v.Count >= want {
		return 0
	}
	return tokenmath.InflowTime(l.Rate, l.Per, uint64(want-v.Count), v.fraction())
}

// refundTokenBucket adds tokens, up to the burst, and returns how many it added.
func (l *Limit) refundTokenBucket(v *Level, tokens int64) int64 {
	if room := l.Burst - v.Count; tokens >= room {
		*v = Level{Count: l.Burst}
		return room
	}
	v.Count += tokens
	return tokens
}

// convertTokenBucket is [Limit.Convert] between two token buckets. The fraction is rounded down.
func (l *Limit) convertTokenBucket(v Level, to *Limit) Level {
	consumed := l.Burst - v.Count
	if consumed <= 0 {
		return Level{Count: to.Burst}
	}
	hi, lo := bits.Mul64(v.fraction(), to.Per)
	fraction, _ := bits.Div64(hi, lo, l.Per) // hi < l.Per, since the fraction is less than l.Per
	return Level{Count: to.Burst - consumed, Extra: fraction}
}
