package lease

import "github.com/rlstore/rlstore/api"

// demand estimates how many tokens callers will request within the next horizon, from
// those requested within about the last one.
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

// expect returns the tokens that callers will request within the next horizon if the rate
// stays the same. A short measurement says little, so the result is at most growth times
// what was measured.
func (d *demand) expect(now, horizon int64) int64 {
	elapsed := max(1, now-d.since)
	return min(scale(d.tokens, horizon, elapsed), growth*d.tokens)
}

// growth is high enough to follow rising demand within a few leases, and low enough that
// a single burst does not leave many tokens unused in a lease.
const growth = 4

// scale returns n*by/of, at most [api.MaxCost].
func scale(n, by, of int64) int64 {
	tokens, _ := api.Inflow(uint64(n), uint64(of), uint64(by), 0)
	return int64(min(tokens, api.MaxCost))
}
