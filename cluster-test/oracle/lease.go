package oracle

import (
	"math"
	"math/big"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models leases. The rules are in fsm/bucket/lease.go.

// leased returns how many tokens are in leases.
func (b *bucket) leased() (sum int64) {
	for _, h := range b.holds {
		if h.counts(b.at.now) {
			sum += h.cost
		}
	}
	return sum
}

// counts reports whether a hold is a charged lease that has not expired.
func (h *hold) counts(now uint64) bool { return h.kind == wire.Lease && !h.uncharged && h.aliveAt(now) }

// nextExpiry returns when the next lease expires.
func (b *bucket) nextExpiry() uint64 {
	next := uint64(math.MaxUint64)
	for _, h := range b.holds {
		if h.counts(b.at.now) {
			next = min(next, h.expires)
		}
	}
	return next
}

// clamp makes room for leased tokens: a token bucket holds at most burst-leased, and a window counts them as
// used. It returns how many tokens the limit loses.
func (l *Limit) clamp(v *level, at instant, leased int64) int64 {
	switch {
	case leased == 0:
		return 0
	case l.remembers():
		return l.carryLeased(v, int64(at.now), leased)
	case l.keepsExcess():
		return l.clampWithExcess(v, leased)
	}
	switch l.Algorithm {
	case wire.TokenBucket:
		most := new(big.Int).Mul(big.NewInt(l.Burst-leased), l.bigPer)
		before := l.tokens(v.units)
		if v.units.Cmp(most) > 0 {
			v.units.Set(most)
		}
		return before - l.tokens(v.units)
	case wire.FixedWindow, wire.SlidingWindow:
		own := &v.spent[l.running()]
		by := max(0, leased-*own)
		*own += by
		return by
	}
	return 0
}

// running returns the index of the current window in level.spent.
func (l *Limit) running() int {
	if l.Algorithm == wire.SlidingWindow {
		return 1
	}
	return 0
}

func (b *bucket) clamp() {
	for i, v := range b.levels {
		b.set.Limits[i].clamp(v, b.at, b.leased())
	}
}

// turnLeased begins n fixed windows. Each brings burst-leased tokens, which first pay any debt.
func (l *Limit) turnLeased(v *level, n, leased int64) {
	brings := l.Rate - leased
	if brings <= 0 {
		if !l.old {
			leased = l.Rate // the rest becomes excess
		}
		v.spent[0] = max(v.spent[0], leased)
		return
	}
	for ; n > 0 && v.spent[0] > l.Rate; n-- {
		v.spent[0] -= brings
	}
	if n > 0 {
		v.spent[0] = leased
	}
}

// untilIn returns the wait for a take if no lease ends, or never.
func (l *Limit) untilIn(v *level, at instant, cost, leased int64) uint64 {
	const never = math.MaxUint64
	brings := l.Burst - leased
	switch {
	case l.left(v, at) >= cost:
		return 0
	case v.earlierTokens() > 0:
		return l.untilMoved(v, at, cost, leased)
	case cost > brings:
		return never
	case l.remembers():
		return l.untilForgotten(v, int64(at.now), cost)
	}
	switch l.Algorithm {
	case wire.TokenBucket:
		return l.wait(v.units, cost)
	case wire.FirstUseWindow:
		return l.untilFirstUse(v, at.now, cost, brings)
	case wire.FixedWindow:
		n := int64(1)
		if debt := v.spent[0] - l.Rate; debt > 0 {
			n = (debt + cost + brings - 1) / brings
		}
		start, ok := l.windowAfter(l.last(v, at.wall), n)
		if !ok {
			return never
		}
		return uint64(start - at.wall)
	}
	return l.untilSliding(v, at.now, cost, leased)
}

// until returns how long one limit makes a take wait if nothing else happens except that leases expire.
func (b *bucket) until(i int, cost int64) uint64 {
	l := &b.set.Limits[i]
	switch {
	case cost == 0:
		return 0
	case l.Algorithm == wire.Concurrency:
		return b.untilPermit(l)
	case b.leased() == 0:
		return l.until(b.levels[i], b.at, cost)
	}
	c := b.clone()
	for c.leased() > 0 {
		next := c.nextExpiry()
		if w := l.untilIn(c.levels[i], c.at, cost, c.leased()); w < next-c.at.now {
			return c.at.now - b.at.now + w
		}
		c.advance(c.at.to(next))
	}
	w := l.until(c.levels[i], c.at, cost)
	if w == math.MaxUint64 {
		return w
	}
	return c.at.now - b.at.now + w
}

// untilFresh returns the time until the limit is full.
func (b *bucket) untilFresh(i int) uint64 {
	if b.set.Limits[i].Algorithm == wire.Concurrency {
		return b.untilNoPermits()
	}
	c := b.clone()
	for c.leased() > 0 {
		c.advance(c.at.to(c.nextExpiry()))
	}
	w := b.set.Limits[i].untilFresh(c.levels[i], c.at)
	if w == math.MaxUint64 {
		return w
	}
	return c.at.now - b.at.now + w
}

// lends reports whether a take may borrow future tokens. While there are leases, only token buckets lend, and
// at most burst-leased.
func (b *bucket) lends(cost Price) bool {
	leased := b.leased()
	return leased == 0 || !slices.ContainsFunc(b.set.Limits, func(l Limit) bool {
		return l.decides() && (l.Algorithm != wire.TokenBucket || cost.Of(&l) > l.Burst-leased)
	})
}

// makeLease applies a lease operation, and reports whether the levels changed.
func (m *model) makeLease(op *Op, b *bucket) (out outcome, changed bool) {
	known := m.knownHold(op.Hold)
	switch {
	case known != nil && !known.madeBy(op):
		return fail(api.RequestIDReused), false
	case known != nil:
		out = b.allow()
		out.verdict, out.answer.Granted = HoldRetried, known.cost
		return out, false
	case b.set.Action == wire.Deny:
	case b.set.permits && !b.set.Off:
		return fail(api.PermitRequired), false
	case b.set.Pool > 0 && !b.set.Off:
		return fail(api.InvalidRequest), false
	case op.Need > b.set.minBurst && !b.set.Off:
		return fail(api.CostExceedsBurst), false
	}
	h := newLease(op, b)
	h.uncharged = b.set.Off || !b.admits(flat(op.Need))
	switch {
	case b.set.Off:
		m.holds.add(h)
		out = b.allow()
	case h.uncharged:
		if out = b.refuse(flat(op.Need), 0); !b.set.shadow {
			return out, false
		}
		m.holds.add(h)
	default:
		h.cost = max(op.Need, min(op.Cost, b.fairShare()))
		b.charge(flat(h.cost), 0)
		b.holds = m.holds.add(h)
		b.clamp() // for a shadow limit that couldn't pay
		out = b.allow()
	}
	out.answer.Granted = h.cost
	return out, !h.uncharged
}

// newLease is like [newHold], but the limits can shorten a lease.
func newLease(op *Op, b *bucket) *hold {
	h := newHold(op, b)
	if b.set.LeaseTTL > 0 {
		h.expires = min(h.expires, b.at.now+uint64(b.set.LeaseTTL)*1e6)
	}
	if h.awaitsReport() { // it ends before its window does
		h.expires = min(h.expires, b.at.now+uint64(max(1, b.set.windowsEnd(b.at.wall)-b.at.wall-1)))
	}
	return h
}

// fairShare returns the most tokens that a new lease gets, unless it needs more.
func (b *bucket) fairShare() int64 {
	available, leases := int64(maxNumber), int64(0)
	for i := range b.levels {
		if b.set.Limits[i].decides() {
			available = min(available, b.left(i))
		}
	}
	for _, h := range b.holds {
		if h.counts(b.at.now) {
			leases++
		}
	}
	return available / (leases + 2)
}

// expireLease removes an expired lease. Nothing comes back, but the lease has held back the refill until it expired.
func (m *model) expireLease(h *hold) {
	if !h.uncharged {
		b := m.current(h.bucket, h.set)
		b.endLease(h, h.cost)
		m.store(b)
	}
	m.endLease(h)
}

// awaitsReport reports whether h is a lease whose tokens are unconfirmed usage.
func (h *hold) awaitsReport() bool {
	return h.kind == wire.Lease && h.op.WantsReceipt && h.set.records() && !h.lapsed
}

// endLease ends a lease that was not reported. If its report would be usage, it lapses, and waits an hour for that.
func (m *model) endLease(h *hold) {
	if m.holds.remove(h); h.awaitsReport() {
		h.lapsed, h.uncharged, h.expires = true, true, min(h.expires, m.now)+uint64(time.Hour)
		m.holds.add(h)
	}
}

// freeLeaseID removes the lease with this id if it has ended, so that a new one can have the id.
func (m *model) freeLeaseID(id [16]byte) {
	for h := m.holds.byID[id]; h != nil && h.kind == wire.Lease && (h.lapsed || !h.aliveAt(m.now)); h = m.holds.byID[id] {
		m.expireLease(h)
	}
}

// settleLease ends a lease, and gives back the tokens that were not spent.
func (m *model) settleLease(h *hold, spent int64) outcome {
	b := m.load(h.bucket, h.set)
	b.holds = m.holds.remove(h)
	if h.uncharged {
		return outcome{verdict: Settled, answer: &Answer{}, lease: h.op.Set}
	}
	b.endLease(h, min(spent, h.cost))
	back, more := max(0, h.cost-spent), min(max(0, spent-h.cost), b.credit())
	if more > 0 {
		b.chargeSpent(flat(more), 0)
	}
	for i, v := range b.levels { // leased tokens count in the current window, so they return to it
		switch n := &b.set.Limits[i]; {
		case n.remembers(), n.keepsExcess(), n.Algorithm == wire.TokenBucket:
			n.giveBack(v, b.at, back)
		case n.Algorithm != wire.Concurrency:
			v.spent[n.running()] = max(0, v.spent[n.running()]-back)
		}
	}
	b.clamp()
	m.store(b)
	a := &Answer{Committed: h.cost - back + more, Given: back, Charged: more}
	return outcome{verdict: Settled, answer: a, lease: h.op.Set, back: back}
}

// sync charges tokens that were already spent from memory, into debt if necessary.
func (b *bucket) sync(op *Op) (out outcome, changed bool) {
	switch {
	case b.set.permits && !b.set.Off:
		return fail(api.PermitRequired), false
	case b.set.Pool > 0 && !b.set.Off:
		return fail(api.InvalidRequest), false
	}
	changed = op.Cost > 0 && !b.set.Off
	if changed {
		b.chargeSpent(op.Price(), op.spentAt)
	}
	return outcome{verdict: Synced, answer: b.describe(b.scarcest(), 1)}, changed
}

// chargeSpent charges all limits, however much they owe, except for a fixed window that began after spentAt. That is a
// time of day, or 0 for now.
func (b *bucket) chargeSpent(cost Price, spentAt int64) {
	for i, v := range b.levels {
		l := &b.set.Limits[i]
		switch tokens := min(cost.Cost, cost.Of(l)); {
		case tokens == 0:
		case l.Algorithm == wire.FixedWindow && spentAt != 0 && spentAt < max(l.windowOf(b.at.wall), v.movedAt()):
			l.chargeEarlier(v, b.at, tokens, spentAt)
		case l.remembers():
			l.remember(v, int64(b.at.now), tokens)
		case l.Algorithm == wire.TokenBucket:
			l.add(v, -min(tokens, l.whole(v)-l.Burst+maxNumber))
		case l.keepsExcess():
			l.use(v, tokens)
		case l.hasTokens():
			own := &v.spent[l.running()]
			*own = min(*own+tokens, maxNumber)
		}
	}
}
