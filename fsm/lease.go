package fsm

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/internal/wire"
)

// A lease is a hold whose holder spends the tokens from its own memory.
//
// A lease is charged like a take. Its tokens may be spent at any moment until it ends, so they
// also count against the burst until then. Together, the bucket and its lease holders never admit more than
// the burst at once, or more than the burst plus the refill over any interval. If leasedTokens is the sum
// of the live leases:
//
//   - A token bucket fills up to burst-leasedTokens.
//   - A new fixed window has burst-leasedTokens tokens, from which any debt is paid first.
//   - A sliding window counts leased tokens as taken just now, until their lease ends.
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
//
// Leases also differ from other holds (see [hold]) in these ways:
//
//   - The caller says how many tokens it wants and how many it needs. It gets what it wants, but
//     at most a fair share: the available tokens divided by (number of leases + 2). So some
//     are left for later callers. If it can't get what it needs, it is denied.
//   - A lease is settled with the number of tokens spent, and the rest is given back. When it
//     expires, all of them count as spent. The end of a lease is not remembered.
//   - The policy may limit how long a lease lives.
//   - A repeated request gets the same tokens again while the lease lives.
//   - A reset of the bucket removes the lease, but its holder may still spend the tokens.
//   - If its tokens are unconfirmed usage (see billing_holds.go), it expires with the window of that usage. And when it
//     expires or is removed, it lapses: it no longer counts against the limits, but stays for [wire.LateReports], so
//     that its report is still recorded, and only once.

// maxLeases is how many leases one bucket may have; further requests fail as overloaded. The bound matters
// because describing a bucket visits each of its leases.
const maxLeases = 4096

// grantLease applies a lease operation.
func (m *Machine) grantLease(op *operation, b *bucket, res *result) opError {
	if live := m.holds.Get(op.Hold.ID); live != nil && live.kind == wire.Lease && (live.Expires <= m.stamp || live.lapsed) {
		for ; live != nil; live = m.holds.Get(op.Hold.ID) { // its id is about to be used again
			m.expireLease(live)
		}
		m.loadBucket(b, op.edition, b.key, b.place.Hash)
	}
	isRetry, e := m.isRetry(op)
	if e.failed() {
		return e
	}
	need, want := op.Hold.Need, op.Cost
	switch available := b.available(); {
	case isRetry:
		res.Duplicate = true
		res.holdResult.Granted = m.holds.Get(op.Hold.ID).Cost
		m.describeLease(op, m.holds.Get(op.Hold.ID), res)
	case !b.set.off && !b.set.denies && b.set.needsStore():
		return errNotFromMemory(b.set)
	case !b.set.off && need > b.set.minBurst: // even in shadow mode; callers send such a cost as a take
		return errExceedsBurst(need, b.set.minBurst, b.set)
	case b.set.enforced() && need > available:
		res.Status = wire.StatusDenied
		b.describeDenial(res, uniformPrice(need), 0)
		return opError{}
	case !m.callerMemory.Fits(op.caller, holdBytes+len(b.key)):
		return errOverQuota
	case len(b.leases) >= maxLeases:
		return opError{api.Overloaded, "the bucket has as many leases as it can store"}
	default:
		h := m.newHold(op, b)
		h.uncharged = b.set.off || need > available
		if !h.uncharged {
			share := available / int64(len(b.leases)+2)
			h.Cost = max(need, min(want, share))
		}
		if b.set.leaseTTLMS != 0 {
			h.Expires = min(h.Expires, m.expiryAfter(b.set.leaseTTLMS))
		}
		m.recordHold(op, b, h, res)
		m.describeLease(op, h, res)
		m.addHold(h)
		res.holdResult.Granted = h.Cost
		if !h.uncharged {
			b.charge(uniformPrice(h.Cost), 0)
			m.holds.attachLeasesAndClamp(b)
			m.storeBucket(b)
			m.tallyPrice(b, uniformPrice(h.Cost))
		} else if b.set.shadow {
			res.Shadowed = true
		}
	}
	res.Status = wire.StatusLeased
	res.holdResult.ID = op.Hold.ID
	if res.Shadowed {
		b.describeDenial(res, uniformPrice(need), 0)
	} else {
		b.describeWithoutRetry(res)
	}
	return opError{}
}

// settleLease ends a lease that is not expired. spent is how many of its tokens were spent.
func (m *Machine) settleLease(h *hold, spent int64) *holds.Settled {
	ended := &holds.Settled{EndedBy: wire.CommitHold}
	defer m.recordSettled(h, uniformPrice(spent), ended)
	if h.uncharged {
		m.removeHold(h)
		return ended
	}
	b := new(bucket)
	m.loadBucket(b, h.edition, h.Key, h.bucketHash())
	m.removeHold(h)
	m.holds.attachLeasesAndClamp(b)
	if spent < h.Cost {
		ended.Refunded = h.Cost - spent
		b.returnLeased(ended.Refunded)
	} else if excess := min(spent-h.Cost, b.maxCharge()); excess > 0 {
		ended.Charged = excess
		b.chargeSpent(excess, 0)
	}
	ended.Committed = h.Cost + ended.Charged - ended.Refunded
	m.storeBucket(b)
	m.tallyPrice(b, uniformPrice(ended.Charged))
	for i := range b.set.numKeyLimits {
		m.tallyGiveBack(b, i, h, ended.Refunded, ended.Refunded)
	}
	return ended
}

// expireLease removes an expired lease. It first advances the stored bucket past the expiry, because the
// lease's effect on the refill can't be computed once it is gone.
func (m *Machine) expireLease(h *hold) {
	if !h.uncharged {
		m.counters.ExpiredLeaseTokens += uint64(h.Cost)
		b := &bucket{key: h.Key, place: m.findRecord(h.set, h.Key, h.bucketHash())}
		if b.place.Found && b.unpack(m.table.Get(b.place), &m.sets, m.stamp) == Intact {
			m.advanceThroughExpiries(b)
			m.storeBucket(b)
		}
	}
	m.endLease(h)
}

// endLease removes a lease that was not reported, or lets it lapse.
func (m *Machine) endLease(h *hold) {
	if h.lapsed || h.usage == nil || !h.usage.unconfirmed {
		m.removeHold(h)
		return
	}
	m.replaceHold(h, func(h *hold) {
		h.lapsed, h.uncharged, h.Expires = true, true, min(h.Expires, m.stamp)+uint64(wire.LateReports)
	})
}

// clamp makes every limit leave room for b's leases.
func (b *bucket) clamp() {
	for i := range b.set.limits {
		b.set.limits[i].Clamp(&b.levels[i], b.at.Stamp, b.leasedTokens)
	}
}

// canLend reports whether a take at price p may wait for its tokens.
func (b *bucket) canLend(p price) bool {
	if i := b.set.creditLimit; i >= 0 && max(0, b.left(i)) < p.forLimit(b.set, i) {
		return false
	}
	if b.leasedTokens == 0 {
		return true
	}
	for i := range b.set.limits {
		l := &b.set.limits[i]
		if !b.set.isShadow(i) && (!l.Algorithm.Traits().Refills || p.forLimit(b.set, i) > l.Burst-b.leasedTokens) {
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
	n := holds.CountExpired(b.leases, b.at.Stamp)
	for _, dead := range b.leases[:n] {
		b.leasedTokens -= dead.Cost
	}
	b.leases = b.leases[n:]
}

// attachLeases sets b's leases to those that are live at b.at.
func (hs *holdStore) attachLeases(b *bucket) {
	if b.leases, b.leasedTokens = hs.Leases(b.set.nameOf(b.key)); b.leases != nil {
		b.dropExpiredLeases()
	}
}

// attachLeasesAndClamp attaches b's leases after they have changed, or after b was initialized, and clamps its levels.
func (hs *holdStore) attachLeasesAndClamp(b *bucket) {
	hs.attachLeases(b)
	if b.leasedTokens != 0 {
		b.clamp()
	}
}

// advanceThroughExpiries advances a stored bucket to the last entry.
func (m *Machine) advanceThroughExpiries(b *bucket) { m.advanceTo(b, m.moment()) }

// advanceTo advances a stored bucket to a moment and to the shard's format, stopping at each lease's expiry.
func (m *Machine) advanceTo(b *bucket, now algorithm.Moment) {
	if old := b.set; old.upgraded != nil {
		b.set = old.upgraded
		for i := range b.set.limits {
			if old.limits[i].Legacy {
				b.levels[i] = b.set.limits[i].Upgrade(b.levels[i], now.ShiftTo(b.at.Stamp))
			}
		}
	}
	m.holds.attachLeases(b)
	for b.leasedTokens != 0 && b.leases[0].Expires <= now.Stamp {
		b.advance(now.ShiftTo(b.leases[0].Expires))
		b.dropExpiredLeases()
	}
	b.advance(now)
}
