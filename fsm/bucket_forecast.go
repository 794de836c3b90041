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
	switch reserved := b.set.reserved(i, b.priority); {
	case cost == 0, i == b.set.creditLimit && b.left(i) >= cost:
		return 0
	case i == b.set.creditLimit:
		return b.creditWait(cost + reserved)
	case reserved > 0 && b.set.limits[i].CountsPermits():
		return b.permitWait(b.set.limits[i].Burst - reserved)
	default:
		cost = min(cost+reserved, max(cost, b.set.limits[i].Burst))
	}

	f := b.forecast(i)
	for _, lease := range b.leases {
		if w := f.limit.Wait(f.level, f.at, cost, f.leasedTokens); w < lease.Expires-f.at.Stamp {
			return f.waitFrom(b.at, w)
		}
		f.expire(lease)
	}
	return f.waitFrom(b.at, f.limit.Wait(f.level, f.at, cost, 0))
}

// cappedWait is like limitWait, but a cost that can never pass counts as the burst.
func (b *bucket) cappedWait(i int, cost int64) uint64 {
	if i != b.set.creditLimit {
		cost = min(cost, b.set.limits[i].Burst)
	}
	return b.limitWait(i, cost)
}

// untilFresh returns the nanoseconds until limit i is fresh, if nobody takes tokens and all leases run until they
// expire. For a concurrency limit, see [bucket.describePermits].
func (b *bucket) untilFresh(i int) uint64 {
	if l := &b.set.limits[i]; b.credits.debt > 0 && i == b.set.creditLimit && l.Burst > 0 {
		return b.creditWait(l.Burst)
	}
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
