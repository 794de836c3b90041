package fsm

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/accounting"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/legacy"
	"github.com/rlstore/rlstore/fsm/outbox"
	"github.com/rlstore/rlstore/fsm/store"
)

// A fork and a restore both divide a shard by its slots. This file says which part goes where. They differ only in how they
// hand the parts over: a fork moves them into its child while takes wait, and a restore copies them into chunks.
//
//   - Buckets, parked levels, live and settled holds, warnings and the ledger's records follow their slots. A pool has
//     a single slot.
//   - An overflow bucket goes to every shard whose keys may have used it; see [store.BaselineOf].

// heirs takes the parts of a shard that is being divided.
type heirs interface {
	// takeRecords takes the records of a shelf. The result of shardsOf is valid until its next call, and may be empty.
	takeRecords(shelf store.Shelf, shardsOf func(s *bucket.Set, key string) []uint32) error
	// takeLedger takes the records of the ledger. The key of the rows that many keys share is "".
	takeLedger(shardOf func(a ledger.Account, key string) uint32) error
	takeWarning(shard uint32, it outbox.Item) error
	takeHold(shard uint32, h *bucket.Hold) error
	takeSettled(shard uint32, h *holds.Settled) error
}

// divide offers each part of st to its heirs. routes maps each slot to a shard.
func (st *state) divide(routes *[api.Slots]uint32, to heirs) error {
	records := newRecordRouter(st.store, routes)
	for _, shelf := range store.Shelves {
		if err := to.takeRecords(shelf, records.shardsOf); err != nil {
			return err
		}
	}
	shardOf := func(a ledger.Account, key string) uint32 { return routes[accounting.SlotOf(a, key)] }
	if err := to.takeLedger(shardOf); err != nil {
		return err
	}
	for _, it := range st.outbox.All() {
		if err := to.takeWarning(routes[it.Slot()], it); err != nil {
			return err
		}
	}
	for _, h := range store.SortedByID(st.store.Holds.All()) {
		if err := to.takeHold(routes[h.ID.Slot()], h); err != nil {
			return err
		}
	}
	settled := st.decider.Settled.Capture()
	for h := range settled.All {
		if err := to.takeSettled(routes[slotOfSettled(h)], h); err != nil {
			return err
		}
	}
	return nil
}

func slotOfSettled(h *holds.Settled) uint16 { return h.ID.Slot() % api.Slots } // a backup can be forged

// recordRouter finds the shards for the records of a store.
type recordRouter struct {
	store  *store.Store
	routes *[api.Slots]uint32
	hidden []*ledger.Account // by the id of a set: whose records they are, if they are hidden buckets of formats 1 to 3
	all    []uint32          // the shards of all slots
	found  []uint32          // memory for shardsOf
}

func newRecordRouter(st *store.Store, routes *[api.Slots]uint32) *recordRouter {
	r := &recordRouter{store: st, routes: routes, all: appendDistinct(nil, routes[:])}
	r.hidden = make([]*ledger.Account, len(st.Sets.ByID()))
	for id, s := range st.Sets.ByID() {
		if s == nil {
			continue
		}
		if account, isHidden := legacy.HiddenAccount(st, s); isHidden {
			r.hidden[id] = &account
		}
	}
	return r
}

// shardsOf returns the shards that get a record, in the order of their slots. A baseline goes nowhere, because it only
// concerns the listing of its own shard.
func (r *recordRouter) shardsOf(s *bucket.Set, key string) []uint32 {
	isShared := store.IsOverflowKey(key) && !s.Pooled && !s.IsTally // tallies are added up, so one shard must get them
	switch {
	case store.IsBaseline(key):
		return nil
	case isShared:
		return r.shardsOfOverflow(key)
	}
	_, slot := s.KeyHashAndSlot(key)
	if int(s.ID) < len(r.hidden) && r.hidden[s.ID] != nil { // see [Machine.Footprints] for newer sets
		slot = accounting.SlotOf(*r.hidden[s.ID], key)
	}
	return r.routes[slot : slot+1]
}

func (r *recordRouter) shardsOfOverflow(key string) []uint32 {
	first, last := r.store.OverflowSlots(key)
	if first == 0 && last == api.Slots-1 {
		return r.all
	}
	r.found = appendDistinct(r.found[:0], r.routes[first:last+1])
	return r.found
}

func appendDistinct(dst, shards []uint32) []uint32 {
	for _, shard := range shards {
		if !slices.Contains(dst, shard) {
			dst = append(dst, shard)
		}
	}
	return dst
}
