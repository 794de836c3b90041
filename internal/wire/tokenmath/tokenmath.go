// Package tokenmath implements exact token bucket arithmetic, shared by the state machine and the in-memory buckets.
package tokenmath

import (
	"math"
	"math/bits"
)

// Inflow returns how many whole tokens flow into a token bucket in nanos nanoseconds, if rate
// tokens flow in every per nanoseconds. Fractions of a token are counted in units of 1/per: frac is the
// fraction carried over from the last call, and left is the new remainder, so nothing is lost to rounding.
// tokens is at most [math.MaxUint64].
func Inflow(rate, per, nanos, frac uint64) (tokens, left uint64) {
	hi, lo := bits.Mul64(rate, nanos)
	lo, carry := bits.Add64(lo, frac, 0)
	hi += carry
	if hi >= per {
		return math.MaxUint64, 0
	}
	return bits.Div64(hi, lo, per)
}

// InflowTime returns the shortest time, in nanoseconds, in which [Inflow] yields the given number of tokens.
// tokens must be at least 1. The result is [math.MaxUint64] if the rate is 0 or the time overflows.
func InflowTime(rate, per, tokens, frac uint64) uint64 {
	hi, lo := bits.Mul64(tokens, per)
	lo, borrow := bits.Sub64(lo, frac, 0)
	lo, carry := bits.Add64(lo, rate-1, 0) // round up
	hi = hi - borrow + carry
	if rate == 0 || hi >= rate {
		return math.MaxUint64
	}
	nanos, _ := bits.Div64(hi, lo, rate)
	return nanos
}

// Tighter reports whether tokens/burst < otherTokens/otherBurst, without rounding. Negative tokens are a
// debt. Bursts must be positive.
func Tighter(tokens, burst, otherTokens, otherBurst int64) bool {
	hi, lo := mulSigned(tokens, otherBurst)
	otherHi, otherLo := mulSigned(otherTokens, burst)
	return hi < otherHi || hi == otherHi && lo < otherLo
}

// mulSigned returns the 128 bits of a*b. b is not negative.
func mulSigned(a, b int64) (hi int64, lo uint64) {
	high, lo := bits.Mul64(uint64(a), uint64(b))
	// uint64 adds 2^64 to a negative a, which makes high too large by b. In that case, a>>63 is all ones.
	return int64(high) - a>>63&b, lo
}
