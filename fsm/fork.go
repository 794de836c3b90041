package fsm

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/codec"
)

// Fork divides a shard's state between it and a new shard, its child; see docs/decisions/0034.
//
//   - Buckets, parked levels, holds and the ledger's records follow their slots. A pool has a single slot.
//   - Both sides keep the time, the log's index, the saved answers, the settled holds and the overflow buckets.
//
// A fork has no effect if the shard has that version of the slot map already.
type Fork struct {
	Version     uint64 // of the slot map that has the child
	Child       uint32
	From, To    uint16   // the child gets the shard's slots in this range, inclusive
	MemoryLimit int64    // the child's; see [EncodeMemoryLimit]
	Founders    []string // the child's first voters. The machine only passes them on
}

// Forked is a fork that a shard has applied.
type Forked struct {
	Fork
	Machine *Machine // the child's. It shares nothing that changes with its parent, and has no Observer
}

// EncodeFork returns the entry for a fork. It needs format 4.
func EncodeFork(stamp uint64, f Fork) []byte {
	e := header.Begin(nil, kindFork)
	limit := uint64(min(f.MemoryLimit, MaxMemoryLimit))
	for _, n := range [...]uint64{f.Version, uint64(f.Child), uint64(f.From), uint64(f.To), limit} {
		e = binary.AppendUvarint(e, n)
	}
	for _, founder := range f.Founders {
		e = codec.AppendString(e, founder)
	}
	return header.Seal(e, stamp)
}

func decodeFork(body []byte) (f Fork, err error) {
	r := codec.NewReader(body)
	f.Version, f.Child = r.Uvarint(), uint32(r.Number(1, api.MaxShards))
	f.From, f.To = uint16(r.Number(0, api.Slots-1)), uint16(r.Number(0, api.Slots-1))
	f.MemoryLimit = r.Number(0, MaxMemoryLimit)
	for r.Len() > 0 && r.Err() == nil {
		f.Founders = append(f.Founders, string(r.Bytes(r.Uvarint())))
	}
	return f, r.End()
}

func (m *Machine) applyFork(body []byte) (*Forked, error) {
	f, err := decodeFork(body)
	switch {
	case m.format < 4:
		return nil, errors.New("a fork needs format 4")
	case err != nil || f.Version <= m.owned.version:
		return nil, err
	}
	child := New(f.Child, m.options)
	child.options.Observer = nil
	child.metadata, child.erased = m.metadata, m.erased
	child.memoryLimit, child.restore.chunks = f.MemoryLimit, slices.Clone(m.restore.chunks)
	m.divideSlots(child, &f)

	sets := make([]*limitSet, len(m.sets.byID)) // the child's, by the parent's ids
	for id, s := range m.sets.byID {
		if s != nil {
			sets[id] = child.sets.mustIntern(string(s.encoded), s.format).set
		}
	}
	m.divideBuckets(child, sets, false)
	m.divideBuckets(child, sets, true)
	m.ledger.Divide(child.ledger, func(a ledger.Account, key string) bool { return child.owned.has(slotIn(a, key)) })
	for _, h := range sortedByID(m.holds.All()) {
		if child.owned.has(h.ID.Slot()) {
			m.moveHold(child, h, sets[h.set.id])
		}
	}

	settled := m.settled.Capture()
	for h := range settled.All {
		child.settled.Add(*h)
	}
	m.sessions.CopyTo(child.sessions)
	m.requestIDs.CopyTo(child.requestIDs, func(setID uint32) uint32 {
		sets[setID].refs++
		return sets[setID].id
	})
	child.sets.upgrade(child.format)
	child.sets.removeUnused()
	child.publishStats()
	return &Forked{f, child}, nil
}

func (m *Machine) divideSlots(child *Machine, f *Fork) {
	before := m.owned
	m.owned, child.owned = ownedSlots{version: f.Version}, ownedSlots{version: f.Version}
	m.copies.madeAt, child.copies.madeAt = m.stamp, m.stamp
	for slot := range uint16(api.Slots) {
		heir, other := m, child
		if before.has(slot) && f.From <= slot && slot <= f.To {
			heir, other = child, m
		}
		_ = heir.owned.add(uint64(slot), uint64(slot), before.has(slot))
		if slot%slotsPerOverflowBucket == 0 {
			other.copies.add(slot / slotsPerOverflowBucket)
		}
	}
}

func (m *Machine) divideBuckets(child *Machine, sets []*limitSet, parked bool) {
	m.tableOf(parked).Divide(child.tableOf(parked), func(rec table.Record) (setID uint32, fate table.Fate) {
		s, key := m.sets.get(rec.SetID()), rec.Key()
		if s == nil {
			return 0, table.Stays // it is corrupt
		}
		if _, slot := s.keyHashAndSlot(key); isOverflowKey(key) && !s.pooled {
			fate = table.IsCopied
		} else if child.owned.has(slot) {
			fate = table.Moves
			m.releaseRecord(rec, parked)
		} else {
			return 0, table.Stays
		}
		s = sets[s.id]
		s.refs++
		child.countBucket(s, key, parked, 1)
		return s.id, fate
	})
}

// moveHold gives a hold to the child, whose copy of its set is s.
func (m *Machine) moveHold(child *Machine, h *hold, s *limitSet) {
	m.removeHold(h)
	moved := *h
	moved.set = s
	child.addHold(&moved)
	if u := h.usage; u != nil && u.unconfirmed && u.key == "" && !s.pooled { // its shared row has stayed
		for i := range s.meters {
			mt, tokens := &s.meters[i].Meter, s.meters[i].costOf(h.price())
			m.ledger.Settle(s.ledgerKey(""), mt, u.at, u.marks[i], 0, -tokens)
			child.ledger.Settle(s.ledgerKey(""), mt, u.at, u.marks[i], 0, tokens)
		}
	}
}

// overflowCopies says which overflow buckets another shard lists, because a fork has given them to both.
type overflowCopies struct {
	madeAt  uint64                                       // the stamp of the last fork, or 0
	numbers [api.Slots / slotsPerOverflowBucket / 8]byte // a bitmap
}

func (c *overflowCopies) add(number uint16) { c.numbers[number/8] |= 1 << (number % 8) }

// has reports whether the record of an overflow bucket is a copy that no key has used since.
func (c *overflowCopies) has(rec table.Record) bool {
	key := rec.Key()
	if rec.Stamp() > c.madeAt || len(key) < 3 {
		return false
	}
	number := int(key[1])<<8 | int(key[2])
	return c.numbers[number/8%len(c.numbers)]>>(number%8)&1 != 0
}

// Slots returns the slots that the shard owns.
func (m *Machine) Slots() []api.SlotRange {
	m.statsMu.Lock()
	defer m.statsMu.Unlock()
	return m.published.ranges(m.shard)
}

// Owns reports whether the shard owns a slot.
func (m *Machine) Owns(slot uint16) bool {
	m.statsMu.Lock()
	defer m.statsMu.Unlock()
	return m.published.has(slot)
}
