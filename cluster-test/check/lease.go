package check

import (
	"math"
	"math/big"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models leases. The rules are in fsm/lease_ops.go and fsm/lease_math.go.

// leased returns how many tokens are in leases.
func (b *bucket) leased() (sum int64) {
	for i := range b.holds {
		if h := &b.holds[i]; h.counts(b.at.now) {
			sum += h.cost
		}
	}
	return sum
}

// counts reports whether a hold is a charged lease that has not expired.
func (h *hold) counts(now uint64) bool { return h.kind == Lease && !h.uncharged && h.aliveAt(now) }

// nextExpiry returns when the next lease expires. "When it expires nothing
// comes back."
func (b *bucket) nextExpiry() uint64 {
	next := uint64(math.MaxUint64)
	for i := range b.holds {
		if h := &b.holds[i]; h.counts(b.at.now) {
			next = min(next, h.expires)
		}
	}
	return next
}

// clamp makes room for leased tokens: a token bucket holds at most burst-leased, and a window counts them as
// used. It returns how many tokens the limit loses.
func (l *limit) clamp(v *level, leased int64) int64 {
	if leased == 0 {
		return 0
	}
	switch l.algorithm {
	case wire.TokenBucket:
		most := new(big.Int).Mul(big.NewInt(l.burst-leased), l.bigPer)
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
func (l *limit) running() int {
	if l.algorithm == wire.SlidingWindow {
		return 1
	}
	return 0
}

func (b *bucket) clamp() {
	for i, v := range b.levels {
		b.set.limits[i].clamp(v, b.leased())
	}
}

// turnLeased begins n fixed windows: "A fixed window that begins has burst-leased
// tokens, and that much pays for debt."
func (l *limit) turnLeased(v *level, n, leased int64) {
	brings := l.rate - leased
	if brings <= 0 {
		v.spent[0] = max(v.spent[0], leased)
		return
	}
	for ; n > 0 && v.spent[0] > l.rate; n-- {
		v.spent[0] -= brings
	}
	if n > 0 {
		v.spent[0] = leased
	}
}

// untilIn returns the wait for a take if no lease ends, or never.
func (l *limit) untilIn(v *level, at instant, cost, leased int64) uint64 {
	const never = math.MaxUint64
	brings := l.burst - leased
	switch {
	case l.left(v, at) >= cost:
		return 0
	case cost > brings:
		return never
	}
	switch l.algorithm {
	case wire.TokenBucket:
		return l.wait(v.units, cost)
	case wire.FixedWindow:
		n := int64(1)
		if debt := v.spent[0] - l.rate; debt > 0 {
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
	l := &b.set.limits[i]
	switch {
	case cost == 0:
		return 0
	case l.algorithm == wire.Concurrency:
		return b.untilSlot(l)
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
	if b.set.limits[i].algorithm == wire.Concurrency {
		return b.untilSlots()
	}
	c := b.clone()
	for c.leased() > 0 {
		c.advance(c.at.to(c.nextExpiry()))
	}
	w := b.set.limits[i].untilFresh(c.levels[i], c.at)
	if w == math.MaxUint64 {
		return w
	}
	return c.at.now - b.at.now + w
}

// lends reports whether a take may borrow future tokens. While there are leases, only token buckets lend, and
// at most burst-leased.
func (b *bucket) lends(cost price) bool {
	leased := b.leased()
	return leased == 0 || !slices.ContainsFunc(b.set.limits, func(l limit) bool {
		return l.algorithm != wire.TokenBucket || cost.of(&l) > l.burst-leased
	})
}

// decideLease applies a lease to a bucket.
func decideLease(op *logOp, b *bucket, e *ending) (out outcome, changed bool) {
	granted := func(v verdict, n int64) outcome {
		a := b.describe(b.scarcest(), 0)
		a.Allowed, a.Granted = true, n
		return outcome{verdict: v, answer: a}
	}
	if h := b.find(op.hold); h != nil && h.kind == Lease && !h.aliveAt(b.at.now) {
		b.drop(op.hold)
	}
	switch known, code := isRetry(op, b, e); {
	case code != "":
		return fail(code), false
	case known: // a retry for a live lease gets the original grant
		if h := b.find(op.hold); h != nil {
			return granted(holdRetried, h.cost), false
		}
		return granted(holdRetried, e.of.cost), false
	case b.set.permits && !b.set.off:
		return fail(api.PermitRequired), false
	case b.set.pool > 0 && !b.set.off:
		return fail(api.InvalidRequest), false
	case op.need > b.set.minBurst && !b.set.off:
		return fail(api.CostExceedsBurst), false
	}
	available, others := int64(maxNumber), int64(0)
	for i := range b.levels {
		if b.set.limits[i].algorithm != wire.Concurrency {
			available = min(available, b.left(i))
		}
	}
	for i := range b.holds {
		if b.holds[i].counts(b.at.now) {
			others++
		}
	}
	ttl := op.ttl
	if b.set.leaseTTL > 0 {
		ttl = min(ttl, b.set.leaseTTL)
	}
	h := hold{
		id: op.hold, kind: Lease, cost: op.cost, expires: b.at.now + uint64(ttl)*1e6, set: op.set, made: b.at.now, key: op.key,
	}
	switch {
	case b.set.off:
		h.uncharged = true
		out = granted(allowed, op.cost)
	case op.need > available && !b.set.shadow:
		_, binding := b.longestWait(flat(op.need))
		return outcome{verdict: denied, answer: b.describe(binding, op.need)}, false
	case op.need > available:
		h.uncharged = true
		_, binding := b.longestWait(flat(op.need))
		out = outcome{verdict: allowed, answer: b.describe(binding, op.need)}
		out.answer.Allowed, out.answer.Shadowed, out.answer.Granted = true, true, op.cost
	default: // grant a fair share of the available tokens, but at least op.need
		h.cost = max(op.need, min(op.cost, available/(others+2)))
		b.charge(flat(h.cost), 0)
		b.holds = append(slices.Clone(b.holds), h)
		out = granted(allowed, h.cost)
		out.due = h.expires
		return out, true
	}
	b.holds = append(slices.Clone(b.holds), h)
	out.due = h.expires
	return out, false
}

// settleLease ends a lease. "It is settled by a commit of what was spent; the rest is given back."
func settleLease(op *logOp, b *bucket) (out outcome, changed bool) {
	h := b.drop(op.hold)
	a := &Answer{}
	out = outcome{verdict: settled, answer: a, lease: &h}
	if h.uncharged {
		return out, false
	}
	back, more := max(0, h.cost-op.cost), max(0, op.cost-h.cost)
	more = min(more, b.credit())
	if more > 0 {
		b.charge(flat(more), 0)
	}
	for i, v := range b.levels { // leased tokens count in the current window, so they return to it
		switch n := &b.set.limits[i]; n.algorithm {
		case wire.TokenBucket:
			n.give(v.units, back)
		case wire.FixedWindow, wire.SlidingWindow:
			v.spent[n.running()] = max(0, v.spent[n.running()]-back)
		}
	}
	b.clamp()
	a.Committed, a.Given, a.Charged = h.cost-back+more, back, more
	out.back = back
	return out, true
}

// decideSync charges tokens that were already spent from memory, into debt if necessary.
func decideSync(op *logOp, b *bucket) (out outcome, changed bool) {
	switch {
	case b.set.permits && !b.set.off:
		return fail(api.PermitRequired), false
	case b.set.pool > 0 && !b.set.off:
		return fail(api.InvalidRequest), false
	}
	changed = op.cost > 0 && !b.set.off
	if changed {
		for i, v := range b.levels {
			l := &b.set.limits[i]
			if l.algorithm != wire.TokenBucket {
				own := &v.spent[l.running()]
				*own = min(*own+op.cost, maxNumber)
				continue
			}
			l.charge(v.units, op.cost)
			if deep := l.burst - maxNumber - l.tokens(v.units); deep > 0 {
				v.units.Add(v.units, new(big.Int).Mul(big.NewInt(deep), l.bigPer))
			}
		}
	}
	return outcome{verdict: synced, answer: b.describe(b.scarcest(), 1)}, changed
}
