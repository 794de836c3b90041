package table

import "github.com/rlstore/rlstore/fsm/internal/hashindex"

// Fate says what [Table.Divide] does with a record.
type Fate uint8

// The values of [Fate].
const (
	Stays Fate = iota
	Moves
	IsCopied
)

// Divide moves or copies records to an empty table, where they have the set ids that decide returns. The order of the
// calls differs between replicas.
//
// Takes wait for it, so it leaves the records that stay where they are. The next sweeps close the gaps.
func (t *Table) Divide(to *Table, decide func(Record) (setID uint32, _ Fate)) {
	type leaver struct {
		hashindex.Entry
		setID uint32
		fate  Fate
	}
	var leavers []leaver
	for i := range t.stripes {
		from := &t.stripes[i]
		from.prefetch()
		t.swept, leavers = from.index.Drain(t.swept[:0]), leavers[:0]
		stayers := t.swept[:0]
		for _, e := range t.swept {
			setID, fate := decide(from.record(e.Value()))
			if fate != Moves {
				stayers = append(stayers, e)
			}
			if fate != Stays {
				leavers = append(leavers, leaver{e, setID, fate})
			}
		}
		from.index.AddAll(stayers)
		to.stripes[i].index.Expect(len(leavers))
		// They are almost in order. With the rest done by insertion, a snapshot has nothing to sort.
		for n := range leavers {
			for ; n > 0 && leavers[n].Entry < leavers[n-1].Entry; n-- {
				leavers[n], leavers[n-1] = leavers[n-1], leavers[n]
			}
		}
		for _, l := range leavers {
			r, hash := from.record(l.Value()), uint64(i)<<32|uint64(l.Tag())
			added := to.add(hash, min(r.size(), len(r)), (*hashindex.Index).Stage) // its size may be corrupt
			copy(added, r)
			added.PutHeader(l.setID, r.Timestamp())
			if l.fate == Moves {
				t.markDead(from, l.Value())
			}
		}
	}
	to.Flush()
	t.untidy = stripes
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
