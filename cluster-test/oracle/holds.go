package oracle

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models reservations and permits. The rules are in docs/http-api.md and in fsm/bucket/hold.go.

// hold is a reservation, a permit or a lease (see lease.go). A reservation's tokens are charged but can still
// be returned. A permit counts once against each concurrency limit, and so does a reservation.
type hold struct {
	id        [16]byte
	kind      wire.Kind
	cost      int64  // what was charged to each limit that has tokens; for a lease, the tokens granted
	expires   uint64 // the first timestamp at which it is expired
	uncharged bool   // the limits were not enforced, so it costs nothing and is not a permit
	unpaid    []int  // the limits in set that it can give nothing back to
	lapsed    bool   // it is a lease that has ended, and waits for its report
	made      uint64 // timestamp
	bucket    BucketName
	set       *LimitSet // that it was charged to
	op        *Op       // that made it
}

// newHold returns the hold that an operation asks for.
func newHold(op *Op, b *bucket) *hold {
	return &hold{
		id: op.holdID(), kind: op.Kind, cost: op.Cost, expires: b.at.now + uint64(op.TTL)*1e6,
		made: b.at.now, bucket: b.name, set: b.set, op: op,
	}
}

// aliveAt reports whether the hold has not expired.
func (h *hold) aliveAt(now uint64) bool { return h.expires > now }

// madeBy reports whether op repeats the operation that made the hold.
func (h *hold) madeBy(op *Op) bool {
	samePrice := h.op.Price() == op.Price() || h.kind == wire.Lease
	return h.kind == op.Kind && samePrice && h.op.Key == op.Key && h.op.Set.Policy == op.Set.Policy
}

// holdIndex has the holds that are not settled.
type holdIndex struct {
	byID     map[[16]byte]*hold
	byBucket map[BucketName][]*hold // the slices never change, because buckets share them
	byExpiry []*hold                // and then by id
}

func (x *holdIndex) position(h *hold) int {
	i, _ := slices.BinarySearchFunc(x.byExpiry, h, func(a, b *hold) int {
		return cmp.Or(cmp.Compare(a.expires, b.expires), bytes.Compare(a.id[:], b.id[:]))
	})
	return i
}

// add adds a hold, and returns all holds of its bucket.
func (x *holdIndex) add(h *hold) []*hold {
	x.byID[h.id] = h
	x.byExpiry = slices.Insert(x.byExpiry, x.position(h), h)
	x.byBucket[h.bucket] = append(slices.Clip(x.byBucket[h.bucket]), h)
	return x.byBucket[h.bucket]
}

// remove removes a hold, and returns the other holds of its bucket.
func (x *holdIndex) remove(h *hold) []*hold {
	delete(x.byID, h.id)
	i := x.position(h)
	x.byExpiry = slices.Delete(x.byExpiry, i, i+1)
	x.byBucket[h.bucket] = slices.DeleteFunc(slices.Clone(x.byBucket[h.bucket]), func(o *hold) bool { return o == h })
	return x.byBucket[h.bucket]
}

// ending records how a reservation or a permit ended. Leases leave no record.
type ending struct {
	of   *hold
	by   wire.Kind // commit, cancel or release
	cost Price     // what a commit asked for
	at   uint64

	committed, given, charged int64
}

const (
	endWindow = 5 * 60 * 1_000_000_000 // cluster time, nanoseconds

	// How many expired holds are settled for an entry of operations, for each operation in it, and for a tick.
	settledEntry = 4
	settledOp    = 2
	settledTick  = 4096
)

// endingOf returns how a hold ended, or nil if it hasn't or if the shard has forgotten it.
func (m *model) endingOf(id [16]byte) *ending {
	if e := m.endings[id]; e != nil && m.now-e.at < endWindow {
		return e
	}
	return nil
}

// permits returns when the current permits expire, sorted. An expired one doesn't count, even if it is not settled yet.
func (b *bucket) permits() (expiries []uint64) {
	for _, h := range b.holds {
		if (h.kind == wire.Acquire || h.kind == wire.Reserve && h.set.permits) && !h.uncharged && h.aliveAt(b.at.now) {
			expiries = append(expiries, h.expires)
		}
	}
	slices.Sort(expiries)
	return expiries
}

// untilPermit returns the time until enough permits have expired to allow a new one.
func (b *bucket) untilPermit(l *Limit) uint64 {
	p := b.permits()
	if int64(len(p)) < l.Burst {
		return 0
	}
	return p[int64(len(p))-l.Burst] - b.at.now
}

// untilNoPermits returns the time until all permits have expired.
func (b *bucket) untilNoPermits() uint64 {
	if p := b.permits(); len(p) > 0 {
		return p[len(p)-1] - b.at.now
	}
	return 0
}

// knownHold returns the hold with this id, even if it has ended, or nil.
func (m *model) knownHold(id [16]byte) *hold {
	if e := m.endingOf(id); e != nil && m.holds.byID[id] == nil {
		return e.of
	}
	return m.holds.byID[id]
}

// makeHold applies a reserve or an acquire, and reports whether the levels changed.
func (m *model) makeHold(op *Op, b *bucket) (out outcome, changed bool) {
	cost, enforced := op.Price(), !b.set.Off && !b.set.shadow
	switch known := m.knownHold(op.holdID()); {
	case known != nil && !known.madeBy(op):
		return fail(api.RequestIDReused), false
	case known != nil:
		out = b.allow()
		out.verdict = HoldRetried
	case op.Kind == wire.Reserve && !op.mayBePermit && b.set.permits && !b.set.Off && b.set.Action != wire.Deny:
		return fail(api.PermitRequired), false
	case op.Kind == wire.Acquire && !b.set.permits && b.set.Action != wire.Deny:
		return fail(api.InvalidRequest), false
	case enforced && b.neverAdmits(cost):
		return fail(api.CostExceedsBurst), false
	case enforced && !b.admits(cost):
		return b.refuse(cost, 0), false
	case b.set.Off || !b.admits(cost):
		h := newHold(op, b)
		h.uncharged = true
		m.holds.add(h)
		out = b.allow()
		if b.set.shadow && !b.neverAdmits(cost) {
			out = b.refuse(cost, 0)
		}
		out.answer.Shadowed = b.set.shadow
	default:
		h := newHold(op, b)
		h.unpaid = b.unpaid(cost)
		b.charge(cost, 0)
		b.holds = m.holds.add(h)
		out, changed = b.allowDespite(h.unpaid, cost), true
	}
	out.answer.Hold = op.Hold[:]
	return out, changed
}

// actOnHold applies an operation that renews or ends a hold.
func (m *model) actOnHold(op *Op) (out outcome) {
	switch slot := slotInID(op.Hold); {
	case slot >= slotCount, op.Cost > api.MaxCost, op.Cost != 0 && op.costs != "",
		op.renews() && (op.TTL < 1 || op.TTL > api.MaxTTL):
		return fail(api.InvalidRequest)
	case !m.owned[slot]:
		return fail(api.NotLeader)
	}
	if h := m.holds.byID[op.Hold]; h != nil && h.awaitsReport() && !h.aliveAt(m.now) {
		m.expireLease(h)
	}
	h := cmp.Or(m.holdsOf(op.Hold)...)
	switch {
	case h == nil:
		return repeat(op, m.endingOf(op.Hold))
	case !h.aliveAt(m.now):
		back := m.expireHold(h)
		out = repeat(op, m.endingOf(op.Hold))
		out.back = back
	case (h.kind == wire.Acquire) != op.actsOnPermit(),
		h.kind == wire.Lease && (op.Kind == wire.RenewReservation || op.costs != ""):
		out = fail(api.NotFound)
	case op.renews():
		for _, h := range m.holdsOf(op.Hold) {
			m.holds.remove(h)
			h.expires = m.now + uint64(op.TTL)*1e6
			m.holds.add(h)
		}
		out = outcome{verdict: Renewed, answer: &Answer{}}
	case h.kind == wire.Lease:
		out = m.settleLease(h, op.Cost)
	case h.op.costs != "" && op.Cost != 0, op.Price().misnames(h.set, h.price()):
		out = fail(api.InvalidRequest)
	default:
		e := m.settle(h, op.Kind, op.Price())
		out = outcome{verdict: Settled, answer: e.answer(), back: e.given}
	}
	out.bucket = h.bucket
	return out
}

// repeat returns the outcome of an operation on a hold that has ended. Repeating the operation that ended it
// gets the same answer; any other fails with already-settled. Expiry counts as a commit, cancel or release.
func repeat(op *Op, e *ending) outcome {
	switch {
	case e == nil || (e.of.kind == wire.Acquire) != op.actsOnPermit():
		return fail(api.NotFound)
	case e.by != op.Kind || e.cost != op.Price():
		return fail(api.AlreadySettled)
	}
	return outcome{verdict: HoldRetried, answer: e.answer()}
}

// answer returns the answer to the operation that ended the hold.
func (e *ending) answer() *Answer {
	return &Answer{Committed: e.committed, Given: e.given, Charged: e.charged}
}

// expire settles at most limit expired holds, the oldest first.
func (m *model) expire(limit int) {
	for ; limit > 0 && len(m.holds.byExpiry) > 0 && !m.holds.byExpiry[0].aliveAt(m.now); limit-- {
		h := m.holds.byExpiry[0]
		if back := m.expireHold(h); back > 0 {
			m.returned = append(m.returned, Returned{h.bucket, back})
		}
	}
}

// Returned records the tokens that a hold returned to its bucket.
type Returned struct {
	Bucket BucketName
	Tokens int64
}

// expireHold ends an expired hold, and returns how many tokens that gave back.
func (m *model) expireHold(h *hold) (back int64) {
	switch {
	case h.kind == wire.Lease:
		m.expireLease(h)
	case h.kind == wire.Acquire:
		m.settle(h, wire.ReleasePermit, Price{})
	case h.op.CancelOnExpiry:
		m.canceled = append(m.canceled, h.op.Hold)
		return m.settle(h, wire.CancelReservation, Price{}).given
	default:
		m.settle(h, wire.CommitHold, h.price())
	}
	return 0
}

// settleBudget ends a reservation or a permit for one budget.
func (m *model) settleBudget(h *hold, by wire.Kind, cost Price) *ending {
	e := &ending{of: h, by: by, cost: cost, at: m.now}
	m.endings[h.id] = e
	m.holds.remove(h)
	if h.kind == wire.Acquire {
		return e
	}
	if m.believes(h.bucket.Policy) {
		e.given = max(0, h.cost-cost.Cost) // at most
		return e
	}
	if h.uncharged {
		return e
	}
	b, changed := m.load(h.bucket, h.set), false
	m.settleParked(b, h, cost)
	if h.op.costs != "" || cost.Costs != "" {
		changed = b.settlePerLimit(e)
	} else {
		changed = b.settleFlat(e)
	}
	// With warn_at, the bucket is stored even if no level changed. That matters after an edit or a clock correction.
	if changed || h.set.warns {
		m.store(b)
	}
	return e
}

// settleFlat settles a reservation that has the same cost for all limits, and completes e.
func (b *bucket) settleFlat(e *ending) (changed bool) {
	if unused := e.of.cost - e.cost.Cost; unused > 0 {
		for i := range b.levels {
			given := b.undoLimit(e.of, i, unused)
			if changed = changed || given > 0; b.set.Limits[i].decides() {
				e.given = max(e.given, given)
			}
		}
	} else if e.charged = min(-unused, b.credit()); e.charged > 0 {
		for i, v := range b.levels {
			if tokens := min(e.charged, b.creditOf(i)); tokens > 0 { // a shadow limit may have less credit
				b.set.Limits[i].spend(v, b.at, tokens, 0)
			}
		}
	}
	e.committed = e.of.cost - e.given + e.charged
	return changed || e.charged > 0
}

// settlePerLimit settles a reservation with per-limit costs, and completes e. Limits that the commit leaves
// out keep their estimates. e describes the limit with the highest estimate, or in a tie the one that changed most.
func (b *bucket) settlePerLimit(e *ending) (changed bool) {
	highest := int64(-1)
	for i, v := range b.levels {
		l := &b.set.Limits[i]
		estimate, _ := e.of.price().lookup(l.Name)
		final, named := e.cost.lookup(l.Name)
		if !named && e.cost.Costs != "" {
			final = estimate
		}
		var given, charged int64
		switch {
		case l.Algorithm == wire.Concurrency && !l.old && slices.ContainsFunc(b.set.Limits, Limit.decidesByTokens):
			continue
		case l.Algorithm == wire.Concurrency: // has no tokens, yet the response can describe it
			charged = max(0, final-estimate)
		case final < estimate:
			given = b.undoLimit(e.of, i, estimate-final)
		case final > estimate:
			charged = min(final-estimate, b.creditOf(i))
			l.spend(v, b.at, charged, 0)
		}
		changed = changed || given > 0 || charged > 0
		if l.decides() && (estimate > highest || estimate == highest && given+charged > e.given+e.charged) {
			highest, e.given, e.charged, e.committed = estimate, given, charged, estimate-given+charged
		}
	}
	return changed
}

func (l Limit) hasTokens() bool { return l.Algorithm != wire.Concurrency }

func (l Limit) decidesByTokens() bool { return l.decides() && l.hasTokens() }

// credit returns how much can be charged to the limits that decide before one of them owes a whole burst.
func (b *bucket) credit() int64 {
	least := int64(api.MaxCost)
	for i := range b.set.Limits {
		if l := &b.set.Limits[i]; l.decidesByTokens() {
			least = min(least, b.creditOf(i))
		}
	}
	return least
}

// creditOf returns how much can be charged to limit i. From format 7 on, its debt counts as of the last turn.
func (b *bucket) creditOf(i int) int64 {
	l, left := &b.set.Limits[i], b.left(i)
	if n := len(b.turns); n > 0 && b.turns[n-1].at > b.at.now && b.format >= 7 && b.followsTurns(i) && l.hasTokens() {
		later, end := b.levels[i].clone(), b.at.to(b.turns[n-1].at)
		l.advance(later, b.at.now, end, 0)
		left = max(left, l.left(later, end))
	}
	return max(0, min(left+l.Burst, b.left(i)-(l.Burst-maxNumber)))
}

// undoLimit returns tokens of a hold to limit i, and reports how many it accepted. A token bucket accepts them up
// to its burst, and a window only while the window that was charged still counts. After a change of the algorithm
// or the window, the old limit must still count them, too. Before format 3, the new one accepts none.
func (b *bucket) undoLimit(h *hold, i int, tokens int64) (given int64) {
	l, v := &b.set.Limits[i], b.levels[i]
	j := slices.IndexFunc(h.set.Limits, func(had Limit) bool { return had.Name == l.Name })
	if j < 0 || slices.Contains(h.unpaid, j) {
		return 0
	}
	had := &h.set.Limits[j]
	same, age := l.Algorithm == had.Algorithm && l.sameWindow(had, b.at), int64(b.at.now-h.made)
	counted := had.Algorithm == wire.TokenBucket || (had.Algorithm == wire.SlidingWindow || had.isFirstUse()) && age < had.Per ||
		had.Algorithm == wire.FixedWindow && had.windowOf(b.at.to(h.made).wall) == had.windowOf(b.at.wall)
	carried := counted && !l.old
	switch {
	case b.at.to(h.made).wall < v.movedAt():
		given = l.undoEarlier(v, b.at, tokens, b.at.to(h.made).wall)
	case l.Algorithm != had.Algorithm && !carried:
	case l.remembers():
		if age < l.Per && counted {
			given = l.forgetFrom(v, tokens, int64(h.made))
		}
	case l.Algorithm == wire.TokenBucket:
		given = l.giveBack(v, b.at, tokens)
	case l.Algorithm == wire.FixedWindow && (same || carried) && l.windowOf(b.at.to(h.made).wall) == l.last(v, b.at.wall):
		given = l.giveBack(v, b.at, tokens)
	case l.isFirstUse() && (same || carried) && (age == 0 || int64(h.made) >= v.start || b.at.to(h.made).wall >= v.since):
		given = l.giveBack(v, b.at, tokens)
	case l.Algorithm == wire.SlidingWindow && same:
		if ago := v.start - l.number(h.made); ago == 0 || ago == 1 {
			given = min(tokens, v.spent[1-ago])
			v.spent[1-ago] -= given
		}
	}
	return given - l.clamp(v, b.at, b.leased())
}
