package fsm

import (
	"encoding/binary"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/codec"
	"github.com/rlstore/rlstore/internal/wire"
)

// reset fills a key's limits, including the parked ones, ends its block, and removes its holds. It also sets its
// current rows to 0. The credits of its reservations return. Spent credits and debts stay.
//
// With KeepUsage, it only fills the limits. The block and the rows stay, and so do reservations, because their commits
// are still usage. They no longer count against any limit. In both cases, a lease may lapse; see [Machine.endLease].
func (m *Machine) reset(op *operation, b *bucket) {
	m.followMeters(b)
	m.payCredits(b, b.at.Wall)
	holds := m.holds.Of(op.set.nameOf(op.Key))
	if !op.KeepUsage {
		for _, h := range sortedByID(holds) {
			if h.budget.Count == 0 {
				m.undoHoldPayment(b, h, price{})
			}
		}
	}
	if b.credits.spent > 0 {
		w := m.openWallet(b)
		w.AllowanceUsed = 0
		m.ledger.CloseWallet(w)
	}
	m.deleteRecord(b)
	m.forgetParked(b, func(*limitSet) bool { return true })
	if !op.KeepUsage {
		m.endBlock(op.set, op.Key)
		m.clearTallies(b)
		m.resetRows(op, b)
		m.carryLeases(sortedByID(holds))
	}
	for _, h := range holds {
		switch {
		case h.lapsed:
		case h.kind == wire.Lease && (!op.KeepUsage || h.usage == nil || h.usage.unconfirmed):
			m.endLease(h)
		case h.kind != wire.Acquire && (op.KeepUsage || h.budget.Count != 0):
			m.replaceHold(h, func(h *hold) { h.wasReset, h.uncharged = h.wasReset || !h.uncharged, true })
		default:
			m.removeHold(h)
		}
	}
	if b.credits.debt > 0 { // the new allowance pays it now, because the key may not return in this window
		m.loadBucket(b, b.edition, b.key, b.place.Hash)
		m.storeBucket(b)
	}
}

// resetRows sets a key's current rows to 0. If there is room, it adds the missing ones, because they also replace what
// another shard has counted before a pool was added or removed.
func (m *Machine) resetRows(op *operation, b *bucket) {
	k := m.currentAccountOf(op, b, false)
	for i := range b.set.meters {
		if !b.set.acts && m.hasMemory(b.set, ledger.RecordBytes(k.Name)) {
			m.ledger.RecordLate(k, &b.set.meters[i].Meter, b.at.Wall, 0)
		}
	}
	m.ledger.Reset(k, b.at.Wall)
}

// carryLeases keeps the takes of unreported leases refundable, because they will count despite a reset.
func (m *Machine) carryLeases(holds []*hold) {
	for _, h := range holds {
		if u := h.usage; u != nil && u.unconfirmed {
			for i, mark := range u.marks {
				m.ledger.Carry(h.set.ledgerKey(u.key), h.set.meters[i].Name, u.at, mark)
			}
		}
	}
}

// EncodePurge returns an entry that deletes the buckets, the holds and the ledger of a deleted policy, including its
// anonymous part. revision is one at which the catalog didn't have the policy. If a bucket has a newer one, the policy
// was created again, and the entry has no effect. It needs format 4.
func EncodePurge(stamp uint64, policy string, revision uint64) []byte {
	e := codec.AppendString(header.Begin(nil, kindPurge), policy)
	return header.Seal(binary.AppendUvarint(e, revision), stamp)
}

func (m *Machine) applyPurge(body []byte) error {
	policy, revision, err := decodePurge(body)
	if err != nil {
		return err
	}
	anonymous := api.Anonymous(policy)
	isPurged := func(s *limitSet) bool { return s != nil && (s.policyName == policy || s.policyName == anonymous) }
	if slices.ContainsFunc(m.sets.byID, isPurged) {
		if m.newestRevision(isPurged) > revision {
			return nil
		}
		m.purgeBuckets(isPurged)
	}
	m.ledger.Purge(policy)
	m.ledger.Purge(anonymous)
	return nil
}

func (m *Machine) purgeBuckets(isPurged func(*limitSet) bool) {
	for _, parked := range [...]bool{false, true} {
		t := m.tableOf(parked)
		t.Sweep(0, t.Len()+1, func(rec table.Record) bool {
			drop := isPurged(m.sets.get(rec.SetID()))
			if drop {
				m.releaseRecord(rec, parked)
			}
			return drop
		})
	}
	for _, h := range m.holds.All() {
		if isPurged(h.set) {
			m.removeHold(h)
		}
	}
}
