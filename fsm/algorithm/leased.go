package algorithm

import "github.com/rlstore/rlstore/internal/wire"

// Clamp makes leasedTokens count as used, and returns how many tokens that takes from the level.
func (l *Limit) Clamp(v *Level, now uint64, leasedTokens int64) (removed int64) {
	switch l.Algorithm {
	case wire.Concurrency:
		return 0
	case wire.SlidingWindow:
		return l.clampSliding(v, now, leasedTokens)
	case WeightedWindow:
		removed = max(0, leasedTokens-int64(v.Current))
		v.Current += uint64(removed)
		return removed
	}
	most := l.Burst - leasedTokens
	if !l.Legacy {
		most = max(most, l.floor()) // an edit may have lowered the burst below the leases
	}
	if v.Tokens >= most {
		removed = v.Tokens - most
		v.Tokens, v.Fraction = most, 0
	}
	if uncounted := leasedTokens - l.Used(v, now); uncounted > 0 {
		v.Excess += uncounted
		removed += uncounted
	}
	return removed
}

// ReturnLeased gives back the unspent tokens of a lease. Call [Limit.Clamp] afterwards.
func (l *Limit) ReturnLeased(v *Level, tokens int64) {
	switch l.Algorithm {
	case wire.SlidingWindow:
		refundSliding(v, tokens)
	case WeightedWindow:
		v.Current -= min(v.Current, uint64(tokens))
	case wire.TokenBucket, wire.FixedWindow, wire.FirstUseWindow:
		l.credit(v, tokens)
		l.trimMoves(v)
	}
}
