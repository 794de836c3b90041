package wire

import (
	"math"
	"math/bits"
	"time"
)

// Span is a wait in nanoseconds. A bucket can need longer to refill than the 292 years of a [time.Duration], so a span
// has the range of a shard's own arithmetic. Its methods never overflow.
type Span uint64

// MaxSpan stands for 584 years or more.
const MaxSpan Span = math.MaxUint64

// SpanOf converts a duration. A negative one becomes 0.
func SpanOf(d time.Duration) Span { return Span(max(0, d)) }

// SpanOfMicros converts the microseconds of a result.
func SpanOfMicros(us uint64) Span { return Span(time.Microsecond).Times(us) }

// SpanOfMillis converts the milliseconds of JSON. A negative number becomes 0.
func SpanOfMillis(ms int64) Span { return Span(time.Millisecond).Times(uint64(max(0, ms))) }

// Plus returns the sum of two spans.
func (s Span) Plus(t Span) Span { return s + min(t, MaxSpan-s) }

// Times returns n times s.
func (s Span) Times(n uint64) Span {
	if hi, lo := bits.Mul64(uint64(s), n); hi == 0 {
		return Span(lo)
	}
	return MaxSpan
}

// After returns what is left of s once some time has passed.
func (s Span) After(elapsed time.Duration) Span {
	if s == MaxSpan {
		return s
	}
	return s - min(s, SpanOf(elapsed))
}

// Duration returns s, or the longest duration if s exceeds that.
func (s Span) Duration() time.Duration { return time.Duration(min(s, math.MaxInt64)) }

// Micros returns s in microseconds, rounded up.
func (s Span) Micros() uint64 { return CeilMicros(uint64(s)) }

// Millis returns s in milliseconds, rounded up.
func (s Span) Millis() int64 { return CeilDiv(uint64(s), 1e6) }

// Seconds is like [time.Duration.Seconds].
func (s Span) Seconds() float64 { return float64(s/1e9) + float64(s%1e9)/1e9 }
