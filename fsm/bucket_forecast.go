package fsm

import (
	"github.com/rlstore/rlstore/fsm/algorithm"
)

// forecast predicts one level, assuming that nobody takes tokens and all leases run until they
// expire.
type forecast struct {
	limit        *algorithm.Limit
	level        algorithm.Level
	at           algorithm.Moment
	leasedTokens int64
}

func (b *bucket) forecast(i int) forecast {
	return forecast{&b.set.limits[i], b.levels[i], b.at, b.leasedTokens}
}

// expire advances the level to the expiry of the next lease, and removes that lease.
func (f *forecast) expire(lease *hold) {
	at := f.at.ShiftTo(lease.Expires)
	f.limit.Advance(&f.level, f.at.Stamp, at, f.leasedTokens)
	f.limit.Clamp(&f.level, at.Stamp, f.leasedTokens)
	f.at = at
	f.leasedTokens -= lease.Cost
}

// limitWait returns how long a take of cost has to wait for limit i; see algorithm.Limit.Wait. It assumes
// that all leases run until they expire.
func (b *bucket) limitWait(i int, cost int64) uint64 {
	f := b.forecast(i)
	for _, lease := range b.leases {
		if w := f.limit.Wait(f.level, f.at, cost, f.leasedTokens); w < lease.Expires-f.at.Stamp {
			return f.waitFrom(b.at, w)
		}
		f.expire(lease)
	}
	return f.waitFrom(b.at, f.limit.Wait(f.level, f.at, cost, 0))
}

// untilFresh returns the nanoseconds until limit i is fresh, if nobody takes tokens and all leases run until they
// expire. For a concurrency limit, see [bucket.describePermits].
func (b *bucket) untilFresh(i int) uint64 {
	if len(b.leases) == 0 { // every take gets here, so skip the forecast
		return b.set.limits[i].UntilFresh(b.levels[i], b.at)
	}
	f := b.forecast(i)
	for _, lease := range b.leases {
		f.expire(lease)
	}
	return f.waitFrom(b.at, f.limit.UntilFresh(f.level, f.at))
}

// waitFrom converts a wait that begins at f.at to one that begins at start.
func (f *forecast) waitFrom(start algorithm.Moment, wait uint64) uint64 {
	if wait == algorithm.Never {
		return wait
	}
	return f.at.Stamp - start.Stamp + wait
}
