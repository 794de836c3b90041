package decide

import (
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
)

// draft is a request's working copy of a bucket, with the charges of its steps so far.
type draft struct {
	bucket.Bucket
	draftState
	before bucket.Bucket // without these charges; only in a group
}

// draftState is the part of a draft that starts as 0.
type draftState struct {
	blockedFor, pausedFor uint64 // see bucket.View

	chargedBy *step // the last step that commit has paid for, until it has saved the draft

	spent int64      // the sum of the costs of a group's takes that don't overdraw
	pool  *poolDraft // only in an atomic batch, if the policy has a pool

	isRestarted bool // see commitOnOverflow

	// A new bucket is counted under these limits while its group runs, so that a single batch can't exceed the key
	// and memory limits.
	reservedUnder *bucket.Set
}

// poolDraft passes the levels of a pool from one take of an atomic batch to the next.
type poolDraft struct {
	bucket.Bucket
	spent int64
}

// drafts holds the drafts of a request. The zero value is empty.
type drafts struct {
	list   []*draft                // in the order of their first use; earlier requests leave theirs in its capacity
	byName map[holds.Bucket]*draft // only those after the first wire.MaxBudgets, which are faster to search
	pools  map[string]*poolDraft   // by keyspace
}

// spare returns the memory for another draft.
func (ds *drafts) spare() *draft {
	if rest := ds.list[len(ds.list):cap(ds.list)]; len(rest) > 0 && rest[0] != nil {
		return rest[0]
	}
	return new(draft)
}

func (ds *drafts) add(d *draft) { ds.list = append(ds.list, d) }

// addToGroup adds a draft that was just loaded with the limits e. If it is of an overflow bucket that an earlier step has
// loaded too, it returns that draft instead.
func (ds *drafts) addToGroup(st *store.Store, d *draft, e bucket.Edition) *draft {
	if store.IsOverflowKey(d.Key) {
		if shared := ds.find(st, e, d.Key); shared != nil {
			return shared
		}
	}
	if !d.Place.Found {
		d.reservedUnder = e.Set
		st.Reserve(e.Set, d.Key)
	}
	d.before.CopyFrom(&d.Bucket)
	ds.add(d)
	if len(ds.list) > wire.MaxBudgets {
		if ds.byName == nil {
			ds.byName = map[holds.Bucket]*draft{}
		}
		ds.byName[e.Set.NameOf(d.Key)] = d
	}
	return d
}

// find returns the draft of a bucket, or nil if there is none yet. The draft adopts e if that is newer.
func (ds *drafts) find(st *store.Store, e bucket.Edition, key string) *draft {
	d := ds.byName[e.Set.NameOf(key)]
	for _, early := range ds.list[:min(len(ds.list), wire.MaxBudgets)] {
		if early.Key == key && early.Set.Keyspace == e.Set.Keyspace {
			d = early
		}
	}
	if d != nil {
		st.Adopt(&d.Bucket, e)
		st.Adopt(&d.before, e)
	}
	return d
}

// joinPool gives a draft the levels that earlier steps have left in its pool, if it has one.
func (ds *drafts) joinPool(d *draft) {
	if !d.Set.Pooled {
		return
	}
	if ds.pools == nil {
		ds.pools = map[string]*poolDraft{}
	}
	if ds.pools[d.Set.Keyspace] == nil {
		ds.pools[d.Set.Keyspace] = &poolDraft{Bucket: d.Bucket}
	}
	d.pool = ds.pools[d.Set.Keyspace]
	d.JoinPool(&d.pool.Bucket)
}

// release empties ds, and frees the room that was reserved for new buckets.
func (ds *drafts) release(st *store.Store) {
	for _, d := range ds.list {
		if d.reservedUnder != nil {
			st.Unreserve(d.reservedUnder, d.Key)
		}
		d.Key, d.before.Key = "", "" // so that the entry can be freed
		d.draftState = draftState{}
	}
	ds.list, ds.byName, ds.pools = ds.list[:0], nil, nil
}

// addSpent records that d was charged for a take.
func (d *draft) addSpent(cost int64) {
	d.spent += cost
	if d.pool != nil {
		d.pool.CopyFrom(&d.Bucket)
		d.pool.spent += cost
	}
}

// change returns what commit has just saved. atOnce says that it was for all takes of a group.
func (d *draft) change(atOnce bool) *bucket.Change {
	switch s := d.chargedBy; {
	case atOnce:
		return &bucket.Change{Price: bucket.Uniform(d.spent)}
	case s.op.Kind == wire.Sync, s.op.Kind == wire.Refund:
		return &bucket.Change{Levels: &s.moved}
	case s.Verdict.Outcome == bucket.Overdrawn:
		return &bucket.Change{Levels: &s.Charged}
	default:
		return &bucket.Change{Price: s.Verdict.Price}
	}
}

// spentInPool returns the sum of what the takes so far have cost d's pool.
func (d *draft) spentInPool() int64 {
	if d.pool == nil {
		return 0
	}
	return d.pool.spent
}
