package oracle

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models reservations and permits. The rules are in docs/http-api.md and fsm/hold_store.go.

// hold is a reservation, a permit or a lease (see lease.go). A reservation's tokens are charged but can still
// be returned. A permit takes one slot in each concurrency limit, and so does a reservation.
type hold struct {
	id        [16]byte
	kind      wire.Kind // of the operation that made it
	cost      int64     // what was charged to each limit that has tokens; for a lease, the tokens granted
	costs     string    // per limit; see [Price]
	expires   uint64    // "A hold lives while the stamp is below its expiry."
	uncharged bool      // "it charges nothing and takes no slot, and its settlement comes to nothing"
	cancels   bool      // the reservation is canceled on expiry
	set       *Set
	made      uint64
	key       string // the key of the operation
}

// aliveAt reports whether the hold has not expired.
func (h *hold) aliveAt(now uint64) bool { return h.expires > now }

// madeBy reports whether the operation may have made the hold.
func (h *hold) madeBy(op *Op) bool {
	return h.kind == op.Kind && (h.price() == op.Price() || h.kind == wire.Lease) && h.key == op.Key && h.set.Policy == op.Set.Policy
}

// ending records how a reservation or a permit ended. Leases leave no record.
type ending struct {
	of   hold
	name BucketName
	by   wire.Kind // commit, cancel or release
	cost Price     // what a commit asked for
	at   uint64

	committed, given, charged int64
}

const (
	endWindow = 5 * 60 * 1_000_000_000 // cluster time, nanoseconds

	// "Reservations that are overdue are settled as entries come, oldest first, at
	// most 4 for an entry and 2 for each operation in it, or 4096 for a tick".
	settledEntry = 4
	settledOp    = 2
	settledTick  = 4096
)

// endings remembers the possible endings of each hold, usually one. A nil ending means that it has not ended, or
// that the shard has forgotten it.
type endings map[[16]byte][]*ending

// recall returns the possible endings of a hold.
func (m endings) recall(id [16]byte, now uint64) []*ending {
	may, ok := m[id]
	if !ok {
		return []*ending{nil}
	}
	may = slices.Clone(may)
	for i, e := range may { // "for 5 minutes of cluster time"
		if e != nil && now-e.at >= endWindow {
			may[i] = nil
		}
	}
	return may
}

func (m endings) add(id [16]byte, may []*ending) {
	var distinct []*ending
	for _, e := range may {
		if !slices.ContainsFunc(distinct, func(d *ending) bool { return d == e || d != nil && e != nil && *d == *e }) {
			distinct = append(distinct, e)
		}
	}
	m[id] = distinct
}

// find returns the hold with this id, or nil.
func (b *bucket) find(id [16]byte) *hold {
	if b == nil {
		return nil
	}
	for i := range b.holds {
		if b.holds[i].id == id {
			return &b.holds[i]
		}
	}
	return nil
}

// drop removes a hold from a bucket and returns it.
func (b *bucket) drop(id [16]byte) hold {
	h := *b.find(id)
	b.holds = slices.DeleteFunc(slices.Clone(b.holds), func(h hold) bool { return h.id == id })
	return h
}

// withHolds returns a copy of the bucket with other holds, or nil if it is empty. The store updates the levels only if a
// lease has ended.
func (b *bucket) withHolds(holds []hold, at instant) *bucket {
	switch {
	case b != nil && b.set != nil:
		b = b.clone()
		if chargedLeases(b.holds) != chargedLeases(holds) {
			b.advance(at)
		}
		b.holds = holds
		return b
	case len(holds) == 0:
		return nil
	}
	return &bucket{at: at, holds: holds}
}

func chargedLeases(holds []hold) (n int) {
	for i := range holds {
		if holds[i].kind == wire.Lease && !holds[i].uncharged {
			n++
		}
	}
	return n
}

// permits returns when the current permits expire, sorted. "Expiry is exact for permits: what is overdue does not
// count."
func (b *bucket) permits() (expiries []uint64) {
	for i := range b.holds {
		if h := &b.holds[i]; (h.kind == wire.Acquire || h.kind == wire.Reserve && h.set.permits) && !h.uncharged && h.aliveAt(b.at.now) {
			expiries = append(expiries, h.expires)
		}
	}
	slices.Sort(expiries)
	return expiries
}

// untilSlot is "the time until enough permits have expired if none is renewed or
// released".
func (b *bucket) untilSlot(l *Limit) uint64 {
	p := b.permits()
	if int64(len(p)) < l.Burst {
		return 0
	}
	return p[int64(len(p))-l.Burst] - b.at.now
}

// untilSlots returns the time until all permits have expired.
func (b *bucket) untilSlots() uint64 {
	if p := b.permits(); len(p) > 0 {
		return p[len(p)-1] - b.at.now
	}
	return 0
}

// admits reports whether each limit has enough slots or tokens.
func (b *bucket) admits(cost Price) bool {
	for i := range b.set.Limits {
		if want := cost.Of(&b.set.Limits[i]); want > 0 && b.left(i) < want {
			return false
		}
	}
	return true
}

// isRetry reports whether an operation is a repetition, or uses the id of another hold. "The operation that made
// it, sent again under the same id, makes no second one", even if the hold has ended.
func isRetry(op *Op, b *bucket, e *ending) (known bool, code api.Code) {
	var made bool
	switch h := b.find(op.Hold); {
	case h != nil:
		made = h.madeBy(op)
	case e != nil:
		made = e.of.madeBy(op)
	default:
		return false, ""
	}
	if !made {
		return false, api.RequestIDReused
	}
	return true, ""
}

// decideHold applies a reserve or an acquire to a bucket.
func decideHold(op *Op, b *bucket, e *ending) (out outcome, changed bool) {
	held := func(v Verdict) outcome {
		a := b.describe(b.scarcest(), 0)
		a.Allowed, a.Hold = true, op.Hold[:]
		return outcome{verdict: v, answer: a}
	}
	enforced := !b.set.Off && !b.set.shadow
	known, code := isRetry(op, b, e)
	switch {
	case code != "":
		return fail(code), false
	case known: // "answered as a duplicate, with the bucket as it is now"
		return held(HoldRetried), false
	case op.Kind == wire.Reserve && !op.slots && b.set.permits && !b.set.Off:
		return fail(api.PermitRequired), false
	case op.Kind == wire.Acquire && !b.set.permits: // "Under a policy without a concurrency limit"
		return fail(api.InvalidRequest), false
	case enforced && op.Price().exceedsBurst(b.set):
		return fail(api.CostExceedsBurst), false
	case enforced && !b.admits(op.Price()):
		return outcome{verdict: Denied, answer: b.deny(op.Price(), 0)}, false
	}
	h := hold{
		id: op.Hold, kind: op.Kind, cost: op.Cost, costs: op.costs, expires: b.at.now + uint64(op.TTL)*1e6,
		uncharged: b.set.Off || !b.admits(op.Price()), cancels: op.CancelOnExpiry, set: b.set, made: b.at.now, key: op.Key,
	}
	if h.uncharged {
		out = held(Allowed)
		if b.set.shadow {
			if !op.Price().exceedsBurst(b.set) {
				out.answer = b.deny(op.Price(), 0)
			}
			out.answer.Allowed, out.answer.Shadowed, out.answer.Hold = true, true, op.Hold[:]
		}
		b.holds = append(slices.Clone(b.holds), h)
	} else {
		b.charge(op.Price(), 0) // "It is charged now, to all limits or none."
		b.holds = append(slices.Clone(b.holds), h)
		out = held(Allowed)
	}
	out.due = h.expires
	return out, !h.uncharged
}

// settle ends a reservation or a permit. It returns the ending, and whether the store writes the bucket. With
// warn_at, it does so even if no level changed, which matters after an edit or a clock correction.
func (b *bucket) settle(name BucketName, id [16]byte, by wire.Kind, cost Price) (e *ending, changed bool) {
	h := b.drop(id)
	e = &ending{of: h, name: name, by: by, cost: cost, at: b.at.now}
	switch {
	case h.kind == wire.Acquire, h.uncharged:
		return e, false
	case h.costs != "" || cost.Costs != "":
		return e, b.settlePerLimit(e) || h.set.warns
	case cost.Cost < h.cost:
		e.given = b.undo(&h, h.cost-cost.Cost)
	case cost.Cost > h.cost:
		e.charged = min(cost.Cost-h.cost, b.credit())
		if e.charged > 0 {
			b.charge(flat(e.charged), 0)
		}
	}
	// "what was reserved, less refunded, plus charged"
	e.committed = h.cost - e.given + e.charged
	return e, e.given > 0 || e.charged > 0 || h.set.warns
}

// settlePerLimit settles a reservation with per-limit costs, and completes e. "Limits that you leave out keep
// their estimates. The response describes the limit with the highest estimate." In a tie, it is the one
// that changed most.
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
		case l.Algorithm == wire.Concurrency: // has no tokens, yet the response can describe it
			charged = max(0, final-estimate)
		case final < estimate:
			given = b.undoLimit(&e.of, i, estimate-final)
		case final > estimate:
			charged = min(final-estimate, b.creditOf(i))
			l.spend(v, b.at, charged, 0)
		}
		changed = changed || given > 0 || charged > 0
		if estimate > highest || estimate == highest && given+charged > e.given+e.charged {
			highest, e.given, e.charged, e.committed = estimate, given, charged, estimate-given+charged
		}
	}
	return changed
}

// credit returns how much can be charged to all limits before one of them owes a whole burst.
func (b *bucket) credit() int64 {
	least := int64(api.MaxCost)
	for i := range b.set.Limits {
		if l := &b.set.Limits[i]; l.Algorithm != wire.Concurrency {
			least = min(least, b.creditOf(i))
		}
	}
	return least
}

// creditOf returns how much can be charged to limit i.
func (b *bucket) creditOf(i int) int64 {
	l := &b.set.Limits[i]
	return max(0, b.left(i)-max(-l.Burst, l.Burst-maxNumber))
}

// undo returns tokens of a hold to the bucket, and reports the most that any limit accepted. A token bucket
// accepts them up to its burst, and a window only while the window that was charged still counts. A limit
// whose algorithm has changed accepts none.
func (b *bucket) undo(h *hold, tokens int64) (most int64) {
	for i := range b.levels {
		most = max(most, b.undoLimit(h, i, tokens))
	}
	return most
}

// undoLimit returns tokens of a hold to limit i, and reports how many it accepted.
func (b *bucket) undoLimit(h *hold, i int, tokens int64) (given int64) {
	l, v := &b.set.Limits[i], b.levels[i]
	j := slices.IndexFunc(h.set.Limits, func(had Limit) bool { return had.Name == l.Name })
	if j < 0 {
		return 0
	}
	had := &h.set.Limits[j]
	switch same := l.Per == had.Per && slices.Equal(l.zone, had.zone); {
	case l.Algorithm != had.Algorithm:
	case l.Algorithm == wire.TokenBucket:
		given = l.giveBack(v, b.at, tokens)
	case l.Algorithm == wire.FixedWindow && same && l.windowOf(b.at.to(h.made).wall) == l.last(v, b.at.wall):
		given = l.giveBack(v, b.at, tokens)
	case l.Algorithm == wire.SlidingWindow && same:
		if ago := v.start - l.number(h.made); ago == 0 || ago == 1 {
			given = min(tokens, v.spent[1-ago])
			v.spent[1-ago] -= given
		}
	}
	return given - l.clamp(v, b.leased())
}

// act tries an operation on a hold with each possible state of its bucket.
func (m *model) act(op *Op) []candidate {
	switch slot := slotInID(op.Hold); {
	case slot >= slotCount, op.Cost > api.MaxCost, op.Cost != 0 && op.costs != "",
		op.renews() && (op.TTL < 1 || op.TTL > api.MaxTTL):
		return []candidate{{outcomes: []outcome{fail(api.InvalidRequest)}}}
	case !m.owned[slot]:
		return []candidate{{outcomes: []outcome{fail(api.NotLeader)}}}
	}
	homes := m.bucketsWithHold(op.Hold)
	if len(homes) == 0 {
		return m.actOn(op, BucketName{}, nil, m.instant())
	}
	var candidates []candidate
	for _, name := range homes {
		for _, stored := range m.stored(name) {
			candidates = append(candidates, m.actOn(op, name, stored, m.instant())...)
		}
	}
	return candidates[:min(len(candidates), maxPossible)]
}

// bucketsWithHold returns the buckets that may have a hold. There can be several if a request without an answer may have used an
// overflow bucket.
func (m *model) bucketsWithHold(id [16]byte) (names []BucketName) {
	for _, name := range m.where[id] {
		if slices.ContainsFunc(m.stored(name), func(b *bucket) bool { return b.find(id) != nil }) {
			names = append(names, name)
		}
	}
	return names
}

// actOn returns the possible outcomes of an operation on a hold for one state of its bucket.
func (m *model) actOn(op *Op, name BucketName, stored *bucket, at instant) (candidates []candidate) {
	h := stored.find(op.Hold)
	if h == nil { // possibly a retry of the operation that ended it
		for _, e := range m.ends.recall(op.Hold, m.now) {
			candidates = append(candidates, candidate{outcomes: []outcome{repeat(op, e)}})
		}
		return candidates
	}
	b := possible(stored, h.set, at)[0] // "A bucket with holds is not swept"
	b.adopt(h.set)
	for _, b := range m.join(b) {
		candidates = append(candidates, m.actOnHold(op, name, stored, b))
	}
	return candidates
}

// actOnHold returns the outcome of an operation on a hold of b, which is a working copy of stored.
func (m *model) actOnHold(op *Op, name BucketName, stored, b *bucket) candidate {
	h, at := b.find(op.Hold), b.at
	var out outcome
	changed := false
	switch ofPermit := op.Kind == wire.RenewPermit || op.Kind == wire.ReleasePermit; {
	case !h.aliveAt(at.now): // "one that is operated on is settled before"
		var e *ending
		e, changed = b.lapse(name, op.Hold)
		out = repeat(op, e)
		out.ended = e
		if e != nil {
			out.back = e.given
		}
	case (h.kind == wire.Acquire) != ofPermit, h.kind == wire.Lease && (op.Kind == wire.RenewReservation || op.costs != ""):
		out = fail(api.NotFound)
	case op.renews():
		b.holds = slices.Clone(b.holds)
		out = outcome{verdict: Renewed, answer: &Answer{}, due: at.now + uint64(op.TTL)*1e6}
		b.find(op.Hold).expires = out.due
	case h.kind == wire.Lease:
		out, changed = settleLease(op, b)
	case h.costs != "" && op.Cost != 0, // "If the reservation has costs, commit it with costs."
		op.Price().misnames(h.set, h.price()):
		out = fail(api.InvalidRequest)
	default:
		var e *ending
		e, changed = b.settle(name, op.Hold, op.Kind, op.Price())
		out = outcome{verdict: Settled, answer: e.answer(), ended: e, back: e.given}
	}
	after := b
	if !changed {
		after = stored.withHolds(b.holds, at)
	}
	return candidate{outcomes: []outcome{out}, buckets: map[BucketName]*bucket{name: after}}
}

// answer returns the answer to the operation that ended the hold.
func (e *ending) answer() *Answer {
	return &Answer{Committed: e.committed, Given: e.given, Charged: e.charged}
}

// repeat returns the outcome of an operation on a hold that has ended. Repeating the operation that ended it
// gets the same answer; any other fails with already-settled. Expiry counts as a commit, cancel or release.
func repeat(op *Op, e *ending) outcome {
	switch {
	case e == nil || (e.of.kind == wire.Acquire) != (op.Kind == wire.RenewPermit || op.Kind == wire.ReleasePermit):
		return fail(api.NotFound)
	case e.by != op.Kind || e.cost != op.Price():
		return fail(api.AlreadySettled)
	}
	return outcome{verdict: HoldRetried, answer: e.answer()}
}

// idUsedElsewhere reports whether another operation has made a hold with this id, but not in the bucket in, and whether that
// is certain.
func (m *model) idUsedElsewhere(op *Op, in BucketName) (may, sure bool) {
	if made, _ := m.holdInOtherBucket(op, in); made != nil {
		return false, false
	}
	for _, name := range m.bucketsWithHold(op.Hold) {
		if name == in {
			continue
		}
		all := true
		for _, b := range m.stored(name) {
			h := b.find(op.Hold)
			has := h != nil && (h.kind != wire.Lease || op.Kind != wire.Lease || h.aliveAt(m.now))
			may, all = may || has, all && has
		}
		sure = sure || all
	}
	return may, sure
}

// equalHolds compares holds in any order.
func equalHolds(a, b []hold) bool {
	order := func(x, y hold) int {
		return cmp.Or(cmp.Compare(x.expires, y.expires), bytes.Compare(x.id[:], y.id[:]))
	}
	return slices.Equal(slices.SortedFunc(slices.Values(a), order), slices.SortedFunc(slices.Values(b), order))
}
