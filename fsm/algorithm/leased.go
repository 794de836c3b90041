package algorithm

import "github.com/rlstore/rlstore/internal/wire"

// Clamp caps the tokens left at burst-leasedTokens, and returns how many it removed.
func (l *Limit) Clamp(v *Level, leasedTokens int64) int64 {
	switch l.Algorithm {
	case wire.Concurrency:
		return 0
	case wire.SlidingWindow:
		excess := max(0, leasedTokens-int64(v.Current))
		v.Current += uint64(excess)
		return excess
	}
	excess := v.Tokens - (l.Burst - leasedTokens)
	if excess < 0 {
		return 0
	}
	v.Tokens -= excess
	if l.Algorithm == wire.TokenBucket {
		v.Fraction = 0
	}
	return excess
}

// ReturnLeased gives back the unspent tokens of a lease. Call [Limit.Clamp] afterwards.
func (l *Limit) ReturnLeased(v *Level, tokens int64) {
	switch l.Algorithm {
	case wire.SlidingWindow:
		v.Current -= min(v.Current, uint64(tokens))
	case wire.TokenBucket, wire.FixedWindow:
		v.Tokens += tokens
	}
}
