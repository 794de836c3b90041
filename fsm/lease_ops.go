package fsm

import (
	"strings"

	"github.com/rlstore/rlstore/api"
)

// maxLeases is how many leases one bucket may have; further requests fail as overloaded. The bound matters
// because describing a bucket visits each of its leases.
const maxLeases = 4096

// A lease is a hold whose holder spends the tokens from its own memory. lease_math.go explains how
// this stays within the limits. Leases differ from other holds (see [hold]):
//
//   - The caller says how many tokens it wants and how many it needs. It gets what it wants, but
//     at most a fair share: the available tokens divided by (number of leases + 2). So some
//     are left for later callers. If it can't get what it needs, it is denied.
//   - A lease is settled with the number of tokens spent, and the rest is given back. When it
//     expires, all of them count as spent. The end of a lease is not remembered.
//   - The policy may limit how long a lease lives.
//   - A repeated request gets the same tokens again while the lease lives.
//   - A reset of the bucket removes the lease, but its holder may still spend the tokens.

// makeLease applies a lease operation. loadBucket has read the bucket into m.current.
func (m *Machine) makeLease(op *api.Op, s *limitSet, keyHash uint64) opError {
	b, res := &m.current, &m.res
	if n := m.holds.byID[op.Hold.ID]; n != nil && n.kind == api.Lease && n.expires <= m.stamp {
		m.expireLease(n)
		m.loadBucket(b, s, b.key, b.place.Hash)
	}
	asked := *op
	asked.Cost = 0 // see hold.fingerprint
	known, e := m.holds.isRetry(op, fingerprint(&asked, b.set, keyHash), m.stamp)
	if e.failed() {
		return e
	}
	need, want := op.Hold.Need, op.Cost
	m.outcome = api.HoldOutcome{ID: op.Hold.ID, Granted: want}
	switch available := b.available(); {
	case known:
		res.Duplicate = true
		m.outcome.Granted = m.holds.byID[op.Hold.ID].cost
	case !b.set.off && (b.set.concurrency || b.set.pooled):
		return errNotFromMemory(b.set)
	case !b.set.off && need > b.set.minBurst:
		return errExceedsBurst(need, b.set.minBurst, b.set)
	case b.set.enforced() && need > available:
		res.Status = api.StatusDenied
		b.describeDenial(res, flat(need), 0)
		return opError{}
	case !m.quota.Fits(m.caller, holdBytes+len(b.key)):
		return errOverQuota
	case len(b.leases) >= maxLeases:
		return opError{api.Overloaded, "the bucket has as many leases as it can store"}
	default:
		uncharged := b.set.off || need > available
		if !uncharged {
			share := available / int64(len(b.leases)+2)
			m.outcome.Granted = max(need, min(want, share))
		}
		ttl := op.Hold.TTL
		if b.set.leaseTTL != 0 {
			ttl = min(ttl, b.set.leaseTTL)
		}
		m.holds.add(&hold{
			id: op.Hold.ID, kind: api.Lease, uncharged: uncharged,
			set: b.set, key: strings.Clone(b.key), keyHash: keyHash, cost: m.outcome.Granted,
			createdAt: m.stamp, expires: m.expiry(ttl), caller: m.caller,
		})
		if !uncharged {
			b.charge(flat(m.outcome.Granted), 0)
			m.holds.attachLeases(b)
			m.store(b)
		} else if b.set.shadow {
			res.Shadowed = true
		}
	}
	res.Status = api.StatusLeased
	res.Hold = &m.outcome
	if res.Shadowed {
		b.describeDenial(res, flat(need), 0)
	} else {
		b.describe(res, 0)
	}
	return opError{}
}

// settleLease ends a lease that is not expired. spent is how many of its tokens were spent.
func (m *Machine) settleLease(n *holdNode, spent int64) *settledHold {
	h, r := n.hold, &settledHold{by: api.Settle}
	if h.uncharged {
		m.holds.remove(n, &m.sets)
		return r
	}
	b := new(bucket)
	m.loadBucket(b, h.set, h.key, h.bucketHash())
	m.holds.remove(n, &m.sets)
	m.holds.attachLeases(b)
	if spent < h.cost {
		r.refunded = h.cost - spent
		b.returnLeased(r.refunded)
	} else if r.charged = min(spent-h.cost, b.credit()); r.charged > 0 {
		b.charge(flat(r.charged), 0)
	}
	r.committed = h.cost + r.charged - r.refunded
	m.store(b)
	return r
}

// expireLease removes an expired lease. It first advances the stored bucket past the expiry, because the
// lease's effect on the refill can't be computed once it is gone.
func (m *Machine) expireLease(n *holdNode) {
	if h := n.hold; !h.uncharged {
		m.expiredTokens += uint64(h.cost)
		b := &bucket{key: h.key, place: m.findRecord(h.set, h.key, h.bucketHash())}
		if b.place.Found && b.unpack(m.table.Get(b.place), &m.sets, m.stamp) == Intact {
			m.advanceLeased(b)
			m.store(b)
		}
	}
	m.holds.remove(n, &m.sets)
}

// loadLeases sets b's leases to those that are live at b.at.
func (hs *holdStore) loadLeases(b *bucket) {
	b.leases, b.leasedTokens = nil, 0
	if hs.allLeases == 0 || hs.leaseCount[b.place.Hash] == 0 {
		return
	}
	if holds := hs.byBucket[bucketName{b.set.keyspace, b.key}]; holds != nil {
		b.leases, b.leasedTokens = holds.leases, holds.leasedTokens
		b.dropExpiredLeases()
	}
}

// attachLeases loads b's leases, and clamps its levels accordingly.
func (hs *holdStore) attachLeases(b *bucket) {
	if hs.loadLeases(b); b.leasedTokens != 0 {
		b.clamp()
	}
}

// advanceLeased advances a stored bucket to the last entry, stopping at each lease's expiry.
func (m *Machine) advanceLeased(b *bucket) {
	now := m.moment()
	m.holds.loadLeases(b)
	for b.leasedTokens != 0 && b.leases[0].expires <= now.Now {
		b.advance(now.ShiftTo(b.leases[0].expires))
		b.dropExpiredLeases()
	}
	b.advance(now)
}
