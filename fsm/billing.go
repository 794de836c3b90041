package fsm

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/codec"
	"github.com/rlstore/rlstore/internal/wire"
)

// Usage is what a key was served, at the cost that the caller stated. The limits decide whether a take is served, but
// what they are charged doesn't matter. These are recorded for each meter of the key, from format 4 on:
//
//   - A take that is allowed, if only by shadow enforcement.
//   - A take that overdraws, even if its key is blocked. But see [wire.Op.Rejects] and [wire.Op.WantsReceipt].
//   - A sync, at the time when its tokens were spent. They were served, whatever the key's limits say by now.
//   - Reservations, permits and leases; see billing_holds.go. refund.go and reset.go take usage away.
//
// A set that is off, or whose override has an action, records no takes or holds, and ends no row.

// billing is the part of a set that says how usage is recorded.
type billing struct {
	meters     []meter // nil if nothing is recorded
	windowStep int64   // see wire.Windows
	fromMemory bool    // its mode is not strict
}

// meter is a meter of a set.
type meter struct {
	ledger.Meter
	id    uint16 // see wire.MeterID
	limit int    // the index of the limit that it follows, or -1
}

func billingOf(set *wire.LimitSet, zone *calendar.Zone, format uint8) (b billing) {
	all := set.AllMeters()
	for _, m := range all {
		limit := slices.IndexFunc(set.Limits, func(l wire.Limit) bool { return l.Name == m.Follows })
		b.meters = append(b.meters, meter{ledger.NewMeter(m, zone, format), wire.MeterID(m.Name), limit})
	}
	b.windowStep, b.fromMemory = wire.WindowStep(all), set.Mode != wire.ModeStrict
	return b
}

// costOf returns what p costs a meter. Callers may name the meter, or the key's own limit.
func (mt *meter) costOf(p price) int64 {
	if p.named == "" {
		return p.defaultCost
	}
	return p.named.Of(mt.Follows, p.of(mt.Name))
}

// meterOf returns the meter that follows limit i, or nil.
func (s *limitSet) meterOf(i int) *meter {
	if j := slices.IndexFunc(s.meters, func(mt meter) bool { return mt.limit == i }); j >= 0 {
		return &s.meters[j]
	}
	return nil
}

func (s *limitSet) hasMeter(name string) bool {
	return slices.ContainsFunc(s.meters, func(mt meter) bool { return mt.Name == name })
}

// records reports whether takes with these limits count as usage.
func (s *limitSet) records() bool { return s.meters != nil && !s.off && !s.acts }

func (s *limitSet) account() ledger.Account {
	return ledger.Account{Policy: s.policyName, Pooled: s.pooled}
}

func (s *limitSet) ledgerKey(key string) ledger.Key {
	return ledger.Key{Account: s.account(), Name: key, Hash: s.bucketHashOf(key)}
}

// accountOf returns under which key the ledger records op. A key shares the rows for overflow only if it has no bucket
// of its own, and the ledger doesn't know it. So the ledger may grow when the memory is full, but only by the kept
// windows of the keys that it has.
func (m *Machine) accountOf(op *operation, overflow bool) ledger.Key {
	k := ledger.Key{Account: op.set.account(), Name: op.Key, Hash: op.bucketHash}
	if overflow && !m.ledger.Knows(k) {
		k.Name = ""
	}
	return k
}

// currentAccountOf is like accountOf, for an operation that lowers the current rows. It first ends those that an edit has
// cut. A key without a bucket hasn't heard of the edit, and a reset of the day would otherwise erase its month.
func (m *Machine) currentAccountOf(op *operation, b *bucket, overflow bool) ledger.Key {
	k := m.accountOf(op, overflow)
	for i := range b.set.meters {
		if b.set.records() && k.Name != "" {
			m.ledger.Follow(k, &b.set.meters[i].Meter, b.at.Wall)
		}
	}
	return k
}

// recordTake records a take that has been decided on b. For an overdraw, before is what b had used.
func (m *Machine) recordTake(op *operation, b *bucket, res *result, before *perLimit) {
	m.followMeters(b)
	res.edition, res.payment = b.edition, m.pay(b, priceOf(&op.Op))
	if res.paid || before == nil || b.set.off {
		m.recordServed(op, res, nil)
		return
	}
	charged := b.used()
	for i := range b.set.limits {
		charged[i] -= before[i]
	}
	m.recordServed(op, res, &charged)
}

// recordServed records a take by its result, and gives it a receipt. charged is what an overdraw that didn't fit has
// been charged; otherwise, it is nil.
func (m *Machine) recordServed(op *operation, res *result, charged *perLimit) {
	s, p, allowed := res.set, priceOf(&op.Op), res.Status == wire.StatusAllowed
	c := wire.Charge{
		Recorded: s.records() && (allowed || op.Overdraw && !op.Rejects),
		Charged:  res.paid || charged != nil && *charged != perLimit{},
		At:       m.moment().Wall, WaitNS: int64(res.WaitUS) * 1000, Cost: op.Cost, Costs: op.Costs,
		Pooled: s.pooled, Marks: m.buffers.marks[:0], Allowance: res.payment.allowance, Draws: res.payment.draws,
	}
	if c.Recorded {
		k := m.accountOf(op, res.overflow)
		for i := range s.meters {
			mt := &s.meters[i]
			cost := mt.costOf(p)
			if !allowed && !op.WantsReceipt { // a released client can't say whether it serves the take
				cost = min(cost, mt.chargedOf(charged))
			}
			if cost > 0 {
				c.Marks = append(c.Marks, wire.Mark{Meter: mt.id, Row: m.ledger.Record(k, &mt.Meter, c.At, cost, 0).Number})
			}
		}
		c.AsOverflow, c.Recorded, m.buffers.marks = k.Name == "", len(c.Marks) > 0, c.Marks
	}
	if !op.WantsReceipt {
		return
	}
	if res.overflow {
		c.Source = wire.FromOverflow
	}
	if c.Charged && (charged != nil || res.unpaid != 0) {
		c.Unpaid = unpaidCosts(s, p, res.unpaid, charged)
	}
	res.receipt = c.Append(res.receipt[:0], s.policyName, op.Key)
	res.Receipt = wire.Receipt(codec.String(res.receipt))
	if s.fromMemory && s.meters != nil {
		res.Windows = m.windowsOf(s, c.At)
	}
}

// chargedOf returns what the limit that a meter follows was charged, or else the highest charge.
func (mt *meter) chargedOf(charged *perLimit) int64 {
	if mt.limit < 0 {
		return slices.Max(charged[:])
	}
	return charged[mt.limit]
}

// unpaidCosts returns the part of p that each limit wasn't charged; see [wire.Charge]. charged may be nil.
func unpaidCosts(s *limitSet, p price, unpaid limitMask, charged *perLimit) wire.Costs {
	costs := map[string]int64{}
	for i, name := range s.limitNames {
		switch cost := p.forLimit(s, i); {
		case unpaid.has(i):
			costs[name] = cost
		case charged != nil && charged[i] < cost:
			costs[name] = cost - max(0, charged[i])
		}
	}
	return wire.NewCosts(costs)
}

// recordSync records tokens that were spent from a soft bucket.
func (m *Machine) recordSync(op *operation, b *bucket, res *result) {
	m.followMeters(b)
	s, now := b.set, b.at.Wall
	if op.WantsReceipt {
		res.Windows = m.windowsOf(s, now)
	}
	if op.Cost == 0 {
		return
	}
	k := m.accountOf(op, res.overflow)
	for i := range s.meters {
		switch mt := &s.meters[i].Meter; {
		case op.SpentAt != 0 && op.SpentAt < now:
			m.ledger.RecordLate(k, mt, op.SpentAt, op.Cost)
		case s.records():
			m.ledger.Record(k, mt, now, op.Cost, 0)
		default:
			m.ledger.RecordLate(k, mt, now, op.Cost)
		}
	}
	m.noteSalvaged(op, k, s.meters)
}

// recordStranded records a sync that no limit can be charged for any more, because its policy was deleted, or has got a
// pool or a concurrency limit. It reports whether it did. The result has no limits, so the sender stops spending.
func (m *Machine) recordStranded(op *operation, res *result) bool {
	s := op.set
	if op.SpentAt == 0 || op.Cost == 0 || op.RequestID != "" || s.err.code != api.UnknownPolicy && !s.needsPermit && !s.pooled {
		return false
	}
	place := m.findRecord(s, op.Key, op.bucketHash)
	if s.err.code == api.UnknownPolicy && place.Found {
		s = cmp.Or(m.sets.get(m.table.Get(place).SetID()), s).current()
	}
	if s.meters == nil || s.err.failed() {
		return false
	}
	k := m.accountOf(op, !place.Found && !m.hasRoom(s, op.Key))
	for i := range s.meters {
		m.ledger.RecordLate(k, &s.meters[i].Meter, min(op.SpentAt, m.moment().Wall), op.Cost)
	}
	m.noteSalvaged(op, k, s.meters)
	res.Status = wire.StatusReset
	return true
}

// windowsOf tells a caller when the windows that contain a time of day end.
func (m *Machine) windowsOf(s *limitSet, wall int64) wire.Windows {
	w := wire.Windows{Now: m.moment().Wall, End: calendar.MaxTime, Step: s.windowStep, Restore: m.restore.lastFinished}
	for i := range s.meters {
		w.End = min(w.End, s.meters[i].WindowAt(wall).End)
	}
	w.End = max(w.End, w.Now)
	return w
}

// followMeters applies an edit to the current rows of b's key. Call it before b's record gets the new limits, and
// before anything is recorded under them.
func (m *Machine) followMeters(b *bucket) {
	if !b.metersEdited {
		return
	}
	switch b.metersEdited = false; {
	case m.format < 4:
		m.switchTallies(b)
	case b.set.records() && !isOverflowKey(b.key) && b.key != poolKey:
		k := b.set.ledgerKey(b.key)
		for i := range b.set.meters {
			mt := &b.set.meters[i]
			m.ledger.Follow(k, &mt.Meter, b.at.Wall)
			if balance := m.openingBalance(b, mt); balance > 0 {
				m.ledger.Record(k, &mt.Meter, b.at.Wall, balance, 0)
			}
		}
	}
}

// openingBalance returns what a meter starts with if an edit has just given keep to a limit that b's record has. Until
// then, the key's usage was what its level had used. But rows from an earlier keep may have some of those tokens, and a level with a
// longer period has those of other windows. It changes nothing in m.
func (m *Machine) openingBalance(b *bucket, mt *meter) int64 {
	place := m.findRecord(b.set, b.key, b.place.Hash)
	if mt.limit < 0 || !place.Found {
		return 0
	}
	old := m.sets.get(m.table.Get(place).SetID())
	if old == nil {
		return 0
	}
	old = old.current()
	if j := old.indexOf(mt.Follows); j < 0 || old.meterOf(j) != nil || old.hasMeter(mt.Name) {
		return 0
	}
	stored := new(bucket) // b without the charges of this operation
	m.viewBucket(stored, b.edition, b.key, b.place.Hash)
	l := &b.set.limits[mt.limit]
	if !l.Algorithm.Traits().Calendar || int64(l.Per) != mt.PerNS {
		return 0
	}
	recorded := m.ledger.UsedSince(b.set.ledgerKey(b.key), mt.Name, l.Calendar().Start(b.at.Wall))
	return max(0, stored.usedOf(mt.limit)-recorded)
}
