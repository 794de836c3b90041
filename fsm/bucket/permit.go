package bucket

import (
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/internal/wire"
)

// A concurrency limit allows at most burst live permits, whatever their cost. A reservation counts as a
// permit; see [Hold]. A stored level is always fresh, because the permits themselves are counted. In memory,
// a level says how many permits are still available; see [algorithm.Level].

// SetPermits sets b's live permits, and derives the levels of its concurrency limits from them. They must be sorted by
// expiry.
func (b *Bucket) SetPermits(permits []*Hold) {
	b.permits = permits
	held := int64(len(permits))
	for i := range b.Set.Limits {
		l := &b.Set.Limits[i]
		if !l.CountsPermits() {
			continue
		}
		var nextFree uint64
		if held >= l.Burst {
			nextFree = permits[held-l.Burst].Expires
		}
		b.Levels[i] = algorithm.Level{Tokens: l.Burst - held, NextPermit: nextFree}
	}
}

// ClearPermits resets the concurrency levels to fresh, which is how they are stored.
func (b *Bucket) ClearPermits() {
	for i := range b.Set.Limits {
		if l := &b.Set.Limits[i]; l.CountsPermits() {
			b.Levels[i] = algorithm.Level{Tokens: l.Burst}
		}
	}
}

// countPermit makes the levels count one more permit, which expires at a timestamp.
func (b *Bucket) countPermit(expires uint64) {
	for i := range b.Set.Limits {
		if l, level := &b.Set.Limits[i], &b.Levels[i]; l.CountsPermits() {
			free := l.Burst - int64(len(b.permits))
			if i < b.Set.KeyLimits { // a level from the pool says nothing about the key's permits
				free = min(free, level.Tokens) // an earlier budget may have counted one
			}
			level.Tokens, level.NextPermit = free-1, expires
		}
	}
}

// permitWait returns the nanoseconds until fewer than some permits are held, or none.
func (b *Bucket) permitWait(permits int64) uint64 {
	if over := int64(len(b.permits)) - max(1, permits); over >= 0 {
		return b.permits[over].Expires - b.At.Timestamp
	}
	return 0
}

// describePermits sets ResetAfter for the concurrency limits, which are fully available again once the
// last permit has expired. newPermit is the expiry of one that b.permits lacks, or 0.
func (b *Bucket) describePermits(res *Result, newPermit uint64) {
	last := max(b.At.Timestamp, newPermit)
	if n := len(b.permits); n > 0 {
		last = max(last, b.permits[n-1].Expires)
	}
	for i := range b.Set.Limits {
		if b.Set.Limits[i].CountsPermits() {
			res.Limits[i].ResetAfterUS = wire.CeilMicros(last - b.At.Timestamp)
		}
	}
}
