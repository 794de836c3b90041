package fsm

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/outbox"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire/codec"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Fork divides a shard's state between it and a new shard, its child; see docs/decisions/0034.
//
// divide.go says what goes where, and package retries does for the saved answers. Both sides keep the time and the log's index.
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
func EncodeFork(timestamp uint64, f Fork) []byte {
	e := header.Begin(nil, kindFork)
	limit := uint64(min(f.MemoryLimit, MaxMemoryLimit))
	for _, n := range [...]uint64{f.Version, uint64(f.Child), uint64(f.From), uint64(f.To), limit} {
		e = binary.AppendUvarint(e, n)
	}
	for _, founder := range f.Founders {
		e = codec.AppendString(e, founder)
	}
	return header.Seal(e, timestamp)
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
	if !formats.Splits.In(m.store.Format) {
		return nil, errors.New("a fork needs format 4")
	}
	f, err := decodeFork(body)
	if err != nil || f.Version <= m.store.Owned.Version {
		return nil, err
	}
	return &Forked{f, m.fork(&f)}, nil
}

// fork divides m, and returns its child.
func (m *Machine) fork(f *Fork) *Machine {
	sides := m.plan(f)
	m.preparation = forkPreparation{}
	child := m.newChild(f)
	m.store.Owned = slotsOfSide(sides, parentSide, f.Version)
	child.store.Owned = slotsOfSide(sides, childSide, f.Version)
	done := child.store.Sets.KeepIDs(&m.store.Sets)
	to := forkHeirs{parent: &m.state, child: &child.state}
	_ = m.divide(sides, to) // moving can't fail
	to.divideAnswers()
	done()
	child.store.Sets.Upgrade(child.store.Format)
	child.store.Sets.RemoveUnused()
	child.publishStats()
	return child
}

func slotsOfSide(sides *[api.Slots]uint32, side uint32, version uint64) store.Slots {
	slots := store.Slots{Version: version}
	for slot := range uint16(api.Slots) {
		if sides[slot] == side {
			slots.Add(slot)
		}
	}
	return slots
}

// newChild returns a machine that has no records yet, but knows all that m knows about the shard as a whole.
func (m *Machine) newChild(f *Fork) *Machine {
	options := m.options
	options.Observer = nil
	child := New(f.Child, options)
	child.store.Facts, child.store.TagsOverflowed = m.store.Facts, m.store.TagsOverflowed
	child.store.MemoryLimit = f.MemoryLimit
	child.accounting.Erased, child.accounting.Inherited = m.accounting.Erased, m.accounting.Inherited
	child.restore = pendingRestore{m.restore.id, slices.Clone(m.restore.chunks)}
	child.webhook = WebhookState{Revision: m.webhook.Revision, Seed: m.webhook.Seed} // the parent reports the drops
	return child
}

// forkHeirs moves the parts of the child's side, and leaves the rest where it is.
type forkHeirs struct{ parent, child *state }

func (f forkHeirs) takeRecords(shelf store.Shelf, shardsOf func(*bucket.Set, string) []uint32) error {
	var baselines []*bucket.Bucket
	f.parent.store.Divide(shelf, f.child.store, func(s *bucket.Set, rec table.Record) table.Fate {
		sides := shardsOf(s, rec.Key())
		switch {
		case !slices.Contains(sides, childSide):
			return table.Stays
		case !slices.Contains(sides, parentSide):
			return table.Moves
		}
		b := bucket.Bucket{Key: rec.Key()}
		if f.parent.store.Unpack(&b, rec) == store.Intact {
			baselines = append(baselines, store.BaselineOf(&b))
		}
		return table.IsCopied
	})
	for _, b := range baselines {
		b.Set, _ = f.child.store.Sets.Adopt(b.Set)
		f.child.store.PutRecord(shelf, b)
	}
	return nil
}

func (f forkHeirs) takeLedger(shardOf func(ledger.Account, string) uint32) error {
	f.parent.ledger.Divide(f.child.ledger, func(a ledger.Account, key string) bool { return shardOf(a, key) == childSide })
	return nil
}

func (f forkHeirs) takeWarning(side uint32, it outbox.Item) error {
	if side == childSide {
		f.parent.outbox.Remove(it.ID())
		f.child.enqueue(it.Message)
	}
	return nil
}

func (f forkHeirs) takeHold(side uint32, h *bucket.Hold) error {
	if side != childSide {
		return nil
	}
	f.parent.store.RemoveHold(h)
	moved := *h
	moved.Set, _ = f.child.store.Sets.Adopt(h.Set)
	f.child.store.AddHold(&moved)
	f.parent.accounting.MoveHold(&moved, f.child.accounting)
	return nil
}

func (f forkHeirs) takeSettled(side uint32, h *holds.Settled) error {
	if side == childSide || !formats.DividedAnswers.In(f.parent.store.Format) {
		f.child.decider.Settled.Add(*h)
	}
	return nil
}

// divideAnswers gives the child its sessions and request ids, and frees the answers that the parent no longer needs.
func (f forkHeirs) divideAnswers() {
	from, to := f.parent.store, f.child.store
	if formats.DividedAnswers.In(from.Format) {
		f.parent.decider.Settled.DeleteAll(func(h *holds.Settled) bool { return !from.Owned.Has(slotOfSettled(h)) })
	}

	parent, child := retries.NewSide(from.Owned.Has), retries.NewSide(to.Owned.Has)
	f.parent.decider.Sessions.Divide(f.child.decider.Sessions, parent, child, from.Format)

	adopt := func(setID uint32, results int) {
		s, _ := to.Sets.Adopt(from.Sets.Get(setID))
		to.Sets.AddRefs(s, results)
	}
	release := func(setID uint32, results int) { from.Sets.AddRefs(from.Sets.Get(setID), -results) }
	f.parent.decider.RequestIDs.Divide(f.child.decider.RequestIDs, adopt, release)
}
