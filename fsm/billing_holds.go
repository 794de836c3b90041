package fsm

import (
	"strings"

	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/wire"
)

// A hold's usage belongs to the window in which it was made.
//
//   - A reservation counts with its estimate while it is open, and then with its whole final cost.
//   - A permit counts with its cost.
//   - A lease counts as unconfirmed until it is reported, and then with what was spent. If it is never reported, it stays
//     unconfirmed.
//   - The lease of a released client counts like a reservation, because that client may spend it in a later window, and
//     doesn't report it once it has expired.

// holdUsage says where the ledger has recorded a hold. It never changes.
type holdUsage struct {
	key         string        // see ledger.Key.Name
	at          int64         // time of day
	marks       []ledger.Mark // one for each meter of the hold's set
	unconfirmed bool
}

// bytes returns how much of its caller's quota u uses. u may be nil.
func (u *holdUsage) bytes() int {
	if u == nil {
		return 0
	}
	return 64 + len(u.key) + 8*len(u.marks)
}

// recordHold records a hold that is about to be added.
func (m *Machine) recordHold(op *operation, b *bucket, h *hold, res *result) {
	s := b.set
	if !s.records() {
		return
	}
	m.followMeters(b)
	k := m.accountOf(op, res.overflow)
	u := &holdUsage{key: strings.Clone(k.Name), at: b.at.Wall, unconfirmed: h.kind == wire.Lease && op.WantsReceipt}
	for i := range s.meters {
		used, unconfirmed := s.meters[i].costOf(h.price()), int64(0)
		if u.unconfirmed {
			used, unconfirmed = 0, used
		}
		u.marks = append(u.marks, m.ledger.Record(k, &s.meters[i].Meter, u.at, used, unconfirmed))
	}
	if h.usage = u; u.unconfirmed {
		// It must be over before the next window begins, which would otherwise leave room for it.
		left := m.windowsOf(s, u.at).End - u.at
		h.Expires = min(h.Expires, m.stamp+uint64(max(1, left-1)))
	}
}

// describeLease tells a holder when its lease's window ends, and gives it a receipt as a pattern for those of its takes.
func (m *Machine) describeLease(op *operation, h *hold, res *result) {
	u := h.usage
	if !op.WantsReceipt || u == nil || !u.unconfirmed {
		return
	}
	c := wire.Charge{
		Source: wire.FromLease, Charged: !h.uncharged && !isOverflowKey(h.Key), Recorded: true, AsOverflow: u.key == "",
		At: u.at, Cost: h.Cost,
	}
	for i, mark := range u.marks {
		c.Marks = append(c.Marks, wire.Mark{Meter: h.set.meters[i].id, Row: mark.Number})
	}
	res.Receipt, res.Windows = c.Receipt(h.set.policyName, op.Key), m.windowsOf(h.set, u.at)
}

// recordSettled records the final price of a reservation or a lease that has been removed, after its bucket was stored.
// If that is usage, ended reports the whole cost as committed.
func (m *Machine) recordSettled(h *hold, final price, ended *holds.Settled) {
	if m.format < 4 {
		return
	}
	if u := h.usage; u != nil {
		k := h.set.ledgerKey(u.key)
		for i := range h.set.meters {
			mt := &h.set.meters[i]
			estimate := mt.costOf(h.price())
			used, unconfirmed := mt.finalCost(final, estimate)-estimate, int64(0)
			if u.unconfirmed {
				used, unconfirmed = used+estimate, -estimate
			}
			m.ledger.Settle(k, &mt.Meter, u.at, u.marks[i], used, unconfirmed)
		}
	}
	if recordedLater := m.settleUnmarked(h, final); recordedLater || h.isBilled() {
		ended.Committed = h.statedCost(final)
	}
}

// isBilled reports whether the whole final cost of h is usage, or may spend credits.
func (h *hold) isBilled() bool {
	return h.usage != nil || h.set.creditLimit >= 0 && (!h.uncharged || h.wasReset)
}

func (mt *meter) finalCost(final price, estimate int64) int64 {
	return final.instead(mt.Follows, final.instead(mt.Name, estimate))
}

// settleUnmarked is the part of recordSettled for the meters that got a hold's estimate without a mark: from a tally
// of format 3, or as part of an opening balance. It reports whether there are any.
func (m *Machine) settleUnmarked(h *hold, final price) (found bool) {
	if h.uncharged && !h.wasReset {
		return false
	}
	s, k := h.set.current(), h.set.ledgerKey(h.Key)
	if isOverflowKey(h.Key) {
		k.Name = ""
	}
	if place := m.findRecord(s, h.Key, k.Hash); place.Found {
		if stored := m.sets.get(m.table.Get(place).SetID()); stored != nil && stored.current().meters != nil {
			s = stored.current()
		}
	}
	for i := range s.meters {
		if mt := &s.meters[i]; h.set.indexOf(mt.Follows) >= 0 && !h.isMarkedFor(mt) {
			estimate := mt.costOf(h.price())
			at := m.moment().ShiftTo(h.createdAt).Wall
			m.ledger.Settle(k, &mt.Meter, at, ledger.Mark{}, mt.finalCost(final, estimate)-estimate, 0)
			found = true
		}
	}
	return found
}

// isMarkedFor reports whether h was recorded for a meter, or for the limit that it follows.
func (h *hold) isMarkedFor(mt *meter) bool {
	return h.usage != nil && (h.set.hasMeter(mt.Name) || h.set.meterOf(h.set.indexOf(mt.Follows)) != nil)
}

// statedCost returns the final cost of a hold as one number. With costs per limit, it is that of the limit with the
// highest estimate, and in a tie the one that changes most.
func (h *hold) statedCost(final price) (stated int64) {
	highest, change := int64(-1), int64(0)
	for i, name := range h.set.limitNames {
		if h.set.isShadow(i) || h.set.limits[i].CountsPermits() && h.set.hasTokens {
			continue
		}
		estimate := h.price().of(name)
		cost := final.instead(name, estimate)
		if diff := max(cost-estimate, estimate-cost); estimate > highest || estimate == highest && diff > change {
			highest, change, stated = estimate, diff, cost
		}
	}
	return stated
}
