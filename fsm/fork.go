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
//   - Buckets, parked levels, holds, warnings and the ledger's records follow their slots. A pool has a single slot.
//   - Both sides keep the time, the log's index, the saved answers and the settled holds.
//   - An overflow bucket goes to each side whose keys may have used it; see [bucket.baseline].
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
	child.metadata, child.erased, child.tagsOverflowed = m.metadata, m.erased, m.tagsOverflowed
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
	m.divideOutbox(child)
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
	for slot := range uint16(api.Slots) {
		heir := m
		if f.From <= slot && slot <= f.To {
			heir = child
		}
		_ = heir.owned.add(uint64(slot), uint64(slot), before.has(slot))
	}
}

func (m *Machine) divideBuckets(child *Machine, sets []*limitSet, parked bool) {
	var baselines []bucket
	m.tableOf(parked).Divide(child.tableOf(parked), func(rec table.Record) (setID uint32, fate table.Fate) {
		s, key := m.sets.get(rec.SetID()), rec.Key()
		if s == nil || isBaseline(key) { // without a set, it is corrupt
			return 0, table.Stays
		}
		_, slot := s.keyHashAndSlot(key)
		first, last := slot, slot
		if isOverflowKey(key) && !s.pooled {
			first, last = m.overflowSlots(key)
		}
		switch {
		case !child.owned.hasAny(first, last):
			return 0, table.Stays
		case m.owned.hasAny(first, last):
			fate = table.IsCopied
			if b := (bucket{key: key}); b.unpack(rec, &m.sets, m.stamp) == Intact {
				b.set = sets[s.id]
				baselines = append(baselines, b.baseline())
			}
		default:
			fate = table.Moves
			m.releaseRecord(rec, parked)
		}
		s = sets[s.id]
		s.refs++
		child.countBucket(s, key, parked, 1)
		return s.id, fate
	})
	for i := range baselines {
		child.putRecord(&baselines[i])
	}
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
