package fsm

import (
	"math/bits"

	"github.com/rlstore/rlstore/api"
)

// The token bucket uses only integers.
//
// A level has whole tokens and a fraction of one, in units of 1/per. Negative tokens are a debt,
// after an edit of the policy or a take that waits. Invariants: the fraction is less than per, and
// it is 0 if the bucket is full.
//
// In dt nanoseconds, rate*dt of these units are added. Nothing is rounded: over any interval, a
// bucket in constant use admits exactly burst + floor(rate*elapsed/per). Products use 128 bits.

// fraction returns the fraction of a token, in units of 1/per.
func (v level) fraction() uint64 { return v.extra }

func (l *limit) checkBucket(v level) Corruption {
	switch {
	case v.tokens > l.burst || v.tokens < l.burst-maxBurst:
		return badTokens
	case v.fraction() >= l.per || v.fraction() != 0 && v.tokens == l.burst:
		return badFraction
	}
	return Intact
}

// refill adds the tokens of dt nanoseconds.
func (l *limit) refill(v *level, dt uint64) {
	if dt == 0 || v.tokens == l.burst {
		return
	}
	tokens, fraction := api.Inflow(l.rate, l.per, dt, v.fraction())
	if tokens >= uint64(l.burst-v.tokens) {
		*v = level{tokens: l.burst}
		return
	}
	v.tokens += int64(tokens)
	v.extra = fraction
}

// untilTokens returns the nanoseconds until there are want tokens. want must not exceed the burst.
func (l *limit) untilTokens(v level, want int64) uint64 {
	if v.tokens >= want {
		return 0
	}
	return api.InflowTime(l.rate, l.per, uint64(want-v.tokens), v.fraction())
}

// refundBucket adds tokens, at most up to the burst, and returns how many it added.
func (l *limit) refundBucket(v *level, tokens int64) int64 {
	if room := l.burst - v.tokens; tokens >= room {
		*v = level{tokens: l.burst}
		return room
	}
	v.tokens += tokens
	return tokens
}

// convertBucket is [limit.convert] between two token buckets. The fraction is rounded down.
func (l *limit) convertBucket(v level, to *limit) level {
	consumed := l.burst - v.tokens
	if consumed <= 0 {
		return level{tokens: to.burst}
	}
	hi, lo := bits.Mul64(v.fraction(), to.per)
	fraction, _ := bits.Div64(hi, lo, l.per) // hi < l.per, since the fraction is less than l.per
	return level{tokens: to.burst - consumed, extra: fraction}
}
