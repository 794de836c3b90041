package fsm

import (
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/internal/wire"
)

// A concurrency limit allows at most burst live permits, whatever their cost. A reservation counts as a
// permit; see [hold]. A stored level is always fresh, because the permits themselves are counted. In memory,
// a level says how many permits are still available; see [algorithm.Level].

// attachPermits sets b's live permits, and derives the levels of its concurrency limits from them.
func (hs *holdStore) attachPermits(b *bucket) {
	if !b.set.needsPermit {
		return
	}
	b.permits = hs.Permits(b.set.nameOf(b.key), b.at.Stamp)
	held := int64(len(b.permits))
	for i := range b.set.limits {
		l := &b.set.limits[i]
		if !l.CountsPermits() {
			continue
		}
		var nextFree uint64
		if held >= l.Burst {
			nextFree = b.permits[held-l.Burst].Expires
		}
		b.levels[i] = algorithm.Level{Tokens: l.Burst - held, NextPermit: nextFree}
	}
}

// countPermit makes a copy of a bucket count one more permit, which expires at a stamp.
func (b *bucket) countPermit(expires uint64) {
	for i := range b.set.limits {
		if v := &b.levels[i]; b.set.limits[i].CountsPermits() {
			v.Tokens, v.NextPermit = v.Tokens-1, expires
		}
	}
}

// permitWait returns the nanoseconds until fewer than some permits are held, or none.
func (b *bucket) permitWait(permits int64) uint64 {
	if over := int64(len(b.permits)) - max(1, permits); over >= 0 {
		return b.permits[over].Expires - b.at.Stamp
	}
	return 0
}

// clearPermits resets the concurrency levels to fresh, which is how they are stored.
func (b *bucket) clearPermits() {
	for i := range b.set.limits {
		if l := &b.set.limits[i]; l.CountsPermits() {
			b.levels[i] = algorithm.Level{Tokens: l.Burst}
		}
	}
}

// describePermits sets ResetAfter for the concurrency limits, which are fully available again once the
// last permit has expired.
func (b *bucket) describePermits(res *result) {
	var last uint64
	if n := len(b.permits); n > 0 {
		last = b.permits[n-1].Expires - b.at.Stamp
	}
	for i := range b.set.limits {
		if b.set.limits[i].CountsPermits() {
			res.Limits[i].ResetAfterUS = wire.CeilMicros(last)
		}
	}
}
