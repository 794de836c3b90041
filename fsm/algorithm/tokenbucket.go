package algorithm

import (
	"encoding/binary"
	"math/bits"

	"github.com/rlstore/rlstore/internal/wire/tokenmath"
)

func (l *Limit) checkTokenBucket(v *Level) error {
	switch {
	case v.Tokens > l.Burst || v.Tokens < l.Burst-MaxBurst:
		return ErrTokensOutOfRange
	case v.Fraction >= l.Per || v.Fraction != 0 && v.Tokens == l.Burst:
		return ErrFieldOutOfRange
	}
	return nil
}

// refill adds the tokens that accrue in dt nanoseconds.
func (l *Limit) refill(v *Level, dt uint64) {
	if dt == 0 || v.Tokens == l.Burst {
		return
	}
	tokens, fraction := tokenmath.Inflow(l.Rate, l.Per, dt, v.Fraction)
	if tokens >= uint64(l.Burst-v.Tokens) {
		*v = Level{Tokens: l.Burst}
		return
	}
	v.Tokens += int64(tokens)
	v.Fraction = fraction
	if v.Tokens >= 0 {
		v.Excess = 0
	}
}

// untilTokens returns the nanoseconds until there are want tokens. want must not exceed the burst.
func (l *Limit) untilTokens(v *Level, want int64) uint64 {
	if v.Tokens >= want {
		return 0
	}
	return tokenmath.InflowTime(l.Rate, l.Per, uint64(want-v.Tokens), v.Fraction)
}

// TakePacked decides a take on a token bucket's packed level that is dt nanoseconds old. It returns the tokens that are
// left, the wait of a denied take or else 0, and the time until the bucket is full. It updates the level only if the
// take passes. ok is false if the level has a debt or is corrupt.
func (l *Limit) TakePacked(packed *[2 * wordSize]byte, dt uint64, cost int64) (left int64, retry, reset uint64, ok bool) {
	burst := uint64(l.Burst)
	tokens, fraction := binary.LittleEndian.Uint64(packed[:]), binary.LittleEndian.Uint64(packed[wordSize:])
	if tokens > burst || fraction >= l.Per || fraction != 0 && tokens == burst {
		return 0, 0, 0, false
	}
	if added, rest := tokenmath.Inflow(l.Rate, l.Per, dt, fraction); added >= burst-tokens {
		tokens, fraction = burst, 0
	} else {
		tokens, fraction = tokens+added, rest
	}
	if tokens < uint64(cost) {
		retry = tokenmath.InflowTime(l.Rate, l.Per, uint64(cost)-tokens, fraction)
	} else {
		tokens -= uint64(cost)
		binary.LittleEndian.PutUint64(packed[:], tokens)
		binary.LittleEndian.PutUint64(packed[wordSize:], fraction)
	}
	return int64(tokens), retry, tokenmath.InflowTime(l.Rate, l.Per, burst-tokens, fraction), true
}

// convertTokenBucket is [Limit.Convert] between two token buckets. The fraction is rounded down.
func (l *Limit) convertTokenBucket(v *Level, to *Limit) {
	hi, lo := bits.Mul64(v.Fraction, to.Per)
	v.Fraction, _ = bits.Div64(hi, lo, l.Per) // hi < l.Per, since the fraction is less than l.Per
	to.resize(v, l)
}
