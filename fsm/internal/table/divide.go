package table

import (
	"maps"

	"github.com/rlstore/rlstore/fsm/internal/hashindex"
)

// Takes wait for [Table.Divide], so [Table.Prepare] does most of its work in advance, one stripe at a time. Once a table
// has a plan, each stripe has three parts with their own pages and indexes: the records that stay, those that move, and
// the undecided ones, which include all new records. Divide decides the last part and hands over the second.
//
// The parts are only a layout in memory, so each replica may prepare at any time, for any plan, or never.

// Fate says what [Table.Divide] does with a record. The first three values also name the parts of a stripe.
type Fate uint8

// The values of [Fate].
const (
	Stays Fate = iota
	Moves
	Undecided // only in a [Plan]
	IsCopied  // only in [Table.Divide]
)

// Plan describes the next [Table.Divide].
type Plan struct {
	FateOf func(Record) Fate // once it has decided a record, it must not change its mind
	SizeOf func(Record) int  // for [Tally.Bytes]; it must not change while the record exists
}

// Tally adds up the moving records that have one set id.
type Tally struct{ Records, Bytes int }

// division is the state of a table that has a plan.
type division struct {
	Plan
	parts    [Undecided][stripes]stripe // for Moves and Undecided; the table has the part that stays
	isSifted [stripes]bool              // the parts that stay and move follow the current plan
	tallies  map[uint32]Tally           // by set id
}

// parts returns how many parts each stripe has.
func (t *Table) parts() Fate {
	if t.division == nil {
		return 1
	}
	return Undecided + 1
}

func (t *Table) part(part Fate, stripe int) *stripe {
	if part == Stays {
		return &t.stripes[stripe]
	}
	return &t.division.parts[part-1][stripe]
}

// tally counts a record that enters (delta 1) or leaves (delta -1) a part.
func (t *Table) tally(part Fate, r Record, delta int) {
	if part != Moves {
		return
	}
	d := t.division
	sum := d.tallies[r.SetID()]
	sum.Records += delta
	sum.Bytes += delta * d.SizeOf(r)
	d.tallies[r.SetID()] = sum
	if sum.Records == 0 {
		delete(d.tallies, r.SetID())
	}
}

// ChangeSet gives a record that was found another set id, which must not change its fate or its size in a [Plan].
func (t *Table) ChangeSet(at Place, setID uint32) {
	r := t.Edit(at)
	t.tally(at.part, r, -1)
	r.PutHeader(setID, r.Timestamp())
	t.tally(at.part, r, 1)
}

// SetPlan sets or replaces the plan. A table with a plan can't [Table.Stage] records.
func (t *Table) SetPlan(p Plan) {
	if t.division == nil {
		t.division = &division{tallies: map[uint32]Tally{}}
	}
	t.division.Plan = p
	clear(t.division.isSifted[:])
}

// Prepare applies the plan to one of the [Stripes]. Further calls read only the undecided records.
func (t *Table) Prepare(stripe int) {
	d := t.division
	if !d.isSifted[stripe] {
		t.sift(stripe, Moves, d.FateOf) // an earlier plan may have filled it
		t.sift(stripe, Stays, d.FateOf)
		d.isSifted[stripe] = true
	}
	t.sift(stripe, Undecided, d.FateOf)
}

// Divide carries out the plan. It moves or copies records to an empty table, where they keep their set ids. It calls
// decide for the undecided ones, in an order that differs between replicas, and returns the tallies of all others.
func (t *Table) Divide(to *Table, decide func(Record) Fate) (planned map[uint32]Tally) {
	for i := range stripes {
		t.Prepare(i)
	}
	planned = maps.Clone(t.division.tallies)
	for i := range stripes {
		t.sift(i, Undecided, decide)
		moving := t.part(Moves, i)
		to.stripes[i] = *moving
		to.records += moving.index.Len()
		to.bytes += moving.bytes
		t.bytes -= t.part(Undecided, i).bytes // they are all dead
	}
	t.records -= to.records
	t.bytes -= to.bytes
	t.division = nil
	to.epoch = t.epoch
	to.frozen, to.borrowed = t.frozen, t.frozen
	return planned
}

// sift passes each record in one part of a stripe to the part that fateOf names. Records that stay in their part aren't
// copied.
func (t *Table) sift(stripe int, from Fate, fateOf func(Record) Fate) {
	s := t.part(from, stripe)
	if s.index.Len() == 0 {
		return
	}
	copyTo := func(part Fate, tag uint32, r Record) {
		size := min(r.size(), len(r)) // it may be corrupt
		copy(t.add(t.part(part, stripe), tag, size, (*hashindex.Index).Stage), r)
		t.tally(part, r, 1)
	}
	s.prefetch()
	t.swept = s.index.Drain(t.swept[:0])
	kept := t.swept[:0]
	for _, e := range t.swept {
		r := s.record(e.Value())
		switch fate := fateOf(r); fate {
		case from:
			kept = append(kept, e)
			continue
		case IsCopied:
			copyTo(Stays, e.Tag(), r)
			copyTo(Moves, e.Tag(), r)
		default:
			copyTo(fate, e.Tag(), r)
		}
		t.markDead(from, s, e.Value())
	}
	s.index.AddAll(kept)
	s.index.Shrink()
	for part := range t.parts() {
		t.part(part, stripe).index.Flush()
	}
	t.compact(s)
}

// prefetch reads a stripe's pages in order, which is much faster than the first random accesses. See [Table.Prefetch].
//
//go:noinline
func (s *stripe) prefetch() (sum byte) {
	for _, p := range s.pages {
		for i := 0; i < pageSize; i += 64 {
			sum += p.buf[i]
		}
	}
	return sum
}
