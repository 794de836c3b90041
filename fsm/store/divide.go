package store

import (
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/internal/table"
)

// Plan says which slots the next [Store.Divide] will move. Records that follow other rules than their key's slot stay
// undecided: those that many keys share, and those with the limits of formats 1 to 3.
func (st *Store) Plan(moves func(slot uint16) bool) {
	fateOf := func(rec table.Record) table.Fate {
		s, key := st.Sets.Get(rec.SetID()), rec.Key()
		if s == nil || s.Private != nil || !CountsAsKey(Buckets, s, key) {
			return table.Undecided
		}
		if _, slot := s.KeyHashAndSlot(key); moves(slot) {
			return table.Moves
		}
		return table.Stays
	}
	sizeOf := func(rec table.Record) int {
		if s := st.Sets.Get(rec.SetID()); s != nil {
			return RecordBytes(s, rec)
		}
		return 0
	}
	for _, shelf := range Shelves {
		st.tables[shelf].SetPlan(table.Plan{FateOf: fateOf, SizeOf: sizeOf})
	}
}

// Prepare is [table.Table.Prepare] for all shelves.
func (st *Store) Prepare(stripe int) {
	for _, shelf := range Shelves {
		st.tables[shelf].Prepare(stripe)
	}
}

// Divide moves or copies the records of a shelf to a store that has none, as the plan or else fateOf says. It skips
// those whose set is unknown. The sets must keep their ids; see [Sets.KeepIDs].
func (st *Store) Divide(shelf Shelf, to *Store, fateOf func(*bucket.Set, table.Record) table.Fate) {
	planned := st.tables[shelf].Divide(&to.tables[shelf], func(rec table.Record) table.Fate {
		s := st.Sets.Get(rec.SetID())
		if s == nil {
			return table.Stays
		}
		fate := fateOf(s, rec)
		if fate == table.Moves {
			st.release(shelf, rec)
		}
		if fate != table.Stays {
			adopted, _ := to.Sets.Adopt(s)
			to.Sets.Ref(adopted)
			to.count(shelf, adopted, rec.Key(), RecordBytes(s, rec), 1)
		}
		return fate
	})
	for id, t := range planned { // order-free: sums
		if s := st.Sets.Get(id); s != nil {
			adopted, _ := to.Sets.Adopt(s)
			to.countKeys(shelf, adopted, t.Records, t.Bytes)
			st.countKeys(shelf, s, -t.Records, -t.Bytes)
		}
	}
}

// countKeys is [Store.count] and [Sets.Ref] for many records of ordinary keys. Negative numbers remove them.
func (st *Store) countKeys(shelf Shelf, s *bucket.Set, records, bytes int) {
	memory := st.Sets.uses[s.ID].memory
	memory.bytes += bytes
	st.bucketMemory += bytes
	if shelf == Buckets {
		memory.keys += records
	}
	st.Sets.AddRefs(s, records)
}
