package fsm

import (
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

// canLend reports whether a take at price p may wait for its tokens.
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

// returnLeased gives back the unspent tokens of a lease that has just been removed.
func (b *bucket) returnLeased(tokens int64) {
	for i := range b.set.limits {
		b.set.limits[i].ReturnLeased(&b.levels[i], tokens)
	}
	b.clamp()
}

// dropExpiredLeases removes b's leases that have expired by b.at.
func (b *bucket) dropExpiredLeases() {
	n := countExpired(b.leases, b.at.Stamp)
	for _, dead := range b.leases[:n] {
		b.leasedTokens -= dead.cost
	}
	b.leases = b.leases[n:]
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
	hs.attachLeases(b)
	if b.leasedTokens != 0 {
		b.clamp()
	}
}

// advanceThroughExpiries advances a stored bucket to the last entry, stopping at each lease's expiry.
func (m *Machine) advanceThroughExpiries(b *bucket) {
	now := m.moment()
	m.holds.attachLeases(b)
	for b.leasedTokens != 0 && b.leases[0].expires <= now.Stamp {
		b.advance(now.ShiftTo(b.leases[0].expires))
		b.dropExpiredLeases()
	}
	b.advance(now)
}
