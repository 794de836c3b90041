package fsm

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/decide"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// Replay decides past takes like a shard that owns all slots, and whose cluster time is the time of day. It skips the
// encoding of entries and replies, which would take most of the time if each take has a time of its own. It is not safe
// for concurrent use.
type Replay struct {
	m         *Machine
	sets      map[*policy.Set]bucket.Edition
	described map[describedSet]*wire.LimitSet
}

type describedSet struct {
	bucket.Edition
	variant bucket.Variant
}

// NewReplay returns a replay without buckets.
func NewReplay() *Replay {
	m := New(1, Options{})
	m.store.Format = header.Newest
	_ = m.store.Owned.AddRange(0, api.Slots-1, true) // these slots exist
	return &Replay{m: m, sets: map[*policy.Set]bucket.Edition{}, described: map[describedSet]*wire.LimitSet{}}
}

// Take decides a take at a time of day. The result is valid until the next call. Unless it is an error, the set
// describes it.
func (r *Replay) Take(now uint64, limits *policy.Set, key string, cost int64) (*wire.Result, *wire.LimitSet) {
	m, st, e := r.m, r.m.store, r.intern(limits)
	// Deleting full buckets only matters if it makes room for other keys, or if rows would pile up.
	sweeps := e.Set.MaxKeys != 0 || e.Set.Meters != nil
	if idle := now - min(now, st.Timestamp); sweeps && idle >= TickAfter {
		st.Timestamp = now - idle%TickAfter
		_ = m.applyTick(nil) // it has no body
	}
	st.Timestamp, st.NewBuckets, m.events = max(st.Timestamp, now), 0, nil
	res, problem := m.decider.Take(e, key, cost)
	if sweeps {
		m.sweepAfter(1, 0)
	}
	st.Sets.RemoveUnused()
	if problem != nil {
		res.Result = decide.ResultOf(problem)
		return &res.Result, nil
	}
	id := describedSet{res.Edition, res.Variant()}
	set := r.described[id]
	if set == nil {
		decoded, _, _ := wire.CutLimitSet(id.EncodeForReply(id.variant)) // it was just encoded
		set, r.described[id] = &decoded, &decoded
	}
	return &res.Result, set
}

func (r *Replay) intern(limits *policy.Set) bucket.Edition {
	e := r.sets[limits]
	if e.Set == nil {
		st := r.m.store
		e = st.Sets.MustIntern(string(limits.Encoded), st.Format)
		st.Sets.Ref(e.Set)
		r.sets[limits] = e
	}
	return e
}
