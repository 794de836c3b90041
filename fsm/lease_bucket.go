package fsm

import (
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/internal/wire"
)

// A lease is charged like a take. Its tokens may be spent at any moment until it ends, so they
// also count against the burst until then. Together, the bucket and its lease holders never admit more than
// the burst at once, or more than the burst plus the refill over any interval. If leasedTokens is the sum
// of the live leases:
//
//   - A token bucket fills up to burst-leasedTokens.
//   - A new fixed window has burst-leasedTokens tokens, from which any debt is paid first.
//   - In a sliding window, leased tokens count as used in the current window. When the next one
//     begins, they move there.
//
// For example, a bucket with a burst of 100 leases 30 tokens. However long it is idle, it then has at most 70,
// because the holder may spend all 30 just as another caller takes the rest.
//
// When a lease is settled, unspent tokens go back to the current window, because they counted
// there. When it expires, nothing comes back.
//
// A lease stops counting the moment it expires, even if it is removed later. To achieve this, a bucket is
// advanced from one expiry to the next.
//
// If a bucket has leases, a take can't wait for a later window, because nobody knows yet how much will be
// leased by then. A token bucket still lends, but at most burst-leasedTokens per take.

// clamp makes every limit leave room for b's leases.
func (b *bucket) clamp() {
	for i := range b.set.limits {
		b.set.limits[i].Clamp(&b.levels[i], b.leasedTokens)
	}
}

// canLend reports whether a take of cost may wait for its tokens.
func (b *bucket) canLend(p price) bool {
	if b.leasedTokens == 0 {
		return true
	}
	for i := range b.set.limits {
		if l := &b.set.limits[i]; l.Algorithm != wire.TokenBucket || p.forLimit(b.set, i) > l.Burst-b.leasedTokens {
			return false
		}
	}
	return true
}

// available returns the largest cost that a take can have now.
func (b *bucket) available() int64 {
	least := int64(algorithm.MaxBurst)
	for i := range b.set.limits {
		if l := &b.set.limits[i]; l.Algorithm != wire.Concurrency {
			least = min(least, l.Left(b.levels[i], b.at.Now))
		}
	}
	return least
}

// chargeSpent charges every limit for tokens that were already spent.
func (b *bucket) chargeSpent(cost int64) {
	for i := range b.set.limits {
		b.set.limits[i].ChargeSpent(&b.levels[i], cost)
	}
}

// returnLeased gives back the unspent tokens of a lease that has just been removed.
func (b *bucket) returnLeased(tokens int64) {
	for i := range b.set.limits {
		b.set.limits[i].ReturnLeased(&b.levels[i], tokens)
	}
	b.clamp()
}

// dropExpiredLeases removes b's leases that have expired by b.at.
func (b *bucket) dropExpiredLeases() {
	n := countExpired(b.leases, b.at.Now)
	for _, dead := range b.leases[:n] {
		b.leasedTokens -= dead.cost
	}
	b.leases = b.leases[n:]
}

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
	at := f.at.ShiftTo(lease.expires)
	f.limit.Advance(&f.level, f.at.Now, at, f.leasedTokens)
	f.limit.Clamp(&f.level, f.leasedTokens)
	f.at = at
	f.leasedTokens -= lease.cost
}

// limitWait returns how long a take of cost has to wait for limit i; see algorithm.Limit.Wait. It assumes
// that all leases run until they expire.
func (b *bucket) limitWait(i int, cost int64) uint64 {
	f := b.forecast(i)
	for _, lease := range b.leases {
		if w := f.limit.Wait(f.level, f.at, cost, f.leasedTokens); w < lease.expires-f.at.Now {
			return f.since(b.at, w)
		}
		f.expire(lease)
	}
	return f.since(b.at, f.limit.Wait(f.level, f.at, cost, 0))
}

// untilFresh returns the nanoseconds until limit i is fresh, if nobody takes tokens and all leases run until they
// expire. For a concurrency limit, see [bucket.fillPermits].
func (b *bucket) untilFresh(i int) uint64 {
	if len(b.leases) == 0 { // every take gets here, so skip the forecast
		return b.set.limits[i].UntilFresh(b.levels[i], b.at)
	}
	f := b.forecast(i)
	for _, lease := range b.leases {
		f.expire(lease)
	}
	return f.since(b.at, f.limit.UntilFresh(f.level, f.at))
}

// since converts a wait that begins at f.at to one that begins at start.
func (f *forecast) since(start algorithm.Moment, wait uint64) uint64 {
	if wait == algorithm.Never {
		return wait
	}
	return f.at.Now - start.Now + wait
}

// attachLeases sets b's leases to those that are live at b.at.
func (hs *holdStore) attachLeases(b *bucket) {
	b.leases, b.leasedTokens = nil, 0
	if hs.leaseCount == 0 {
		return
	}
	if holds := hs.byBucket[bucketName{b.set.keyspace, b.key}]; holds != nil {
		b.leases, b.leasedTokens = holds.leases, holds.leasedTokens
		b.dropExpiredLeases()
	}
}

// refreshLeases attaches b's leases after they have changed, or after b was initialized, and clamps its levels.
func (hs *holdStore) refreshLeases(b *bucket) {
	if hs.attachLeases(b); b.leasedTokens != 0 {
		b.clamp()
	}
}

// advanceThroughExpiries advances a stored bucket to the last entry, stopping at each lease's expiry.
func (m *Machine) advanceThroughExpiries(b *bucket) {
	now := m.moment()
	m.holds.attachLeases(b)
	for b.leasedTokens != 0 && b.leases[0].expires <= now.Now {
		b.advance(now.ShiftTo(b.leases[0].expires))
		b.dropExpiredLeases()
	}
	b.advance(now)
}
