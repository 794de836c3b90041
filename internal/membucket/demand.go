package membucket

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/tokenmath"
)

// demand estimates how many tokens callers will request within the next horizon, based on roughly the
// previous horizon.
type demand struct {
	since  int64
	tokens int64 // requested since then, at most api.MaxCost
}

// add records requested tokens. A refund is negative.
func (d *demand) add(now, horizon, tokens int64) {
	if d.since == 0 {
		d.since = now
	}
	if elapsed := now - d.since; elapsed > 2*horizon {
		d.tokens = scale(d.tokens, horizon, elapsed)
		d.since = now - horizon
	}
	d.tokens = min(max(0, d.tokens+tokens), api.MaxCost)
}

// forecast returns the tokens that callers will request within the next horizon if the rate
// stays the same. A short sample is unreliable, so the result is at most maxGrowth times
// what was measured.
func (d *demand) forecast(now, horizon int64) int64 {
	elapsed := max(1, now-d.since)
	return min(scale(d.tokens, horizon, elapsed), maxGrowth*d.tokens)
}

// maxGrowth is high enough to follow rising demand within a few leases, and low enough that
// a single burst does not leave many tokens unused in a lease.
const maxGrowth = 4

// scale returns n*num/den, capped at [api.MaxCost].
func scale(n, num, den int64) int64 {
	tokens, _ := tokenmath.Inflow(uint64(n), uint64(den), uint64(num), 0)
	return int64(min(tokens, api.MaxCost))
}
