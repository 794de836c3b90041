package fsm

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// Replay decides past takes like a shard that owns all slots, and whose cluster time is the time of day. It skips the
// encoding of entries and replies, which would take most of the time if each take has a time of its own. It is not safe
// for concurrent use.
type Replay struct {
	m         *Machine
	sets      map[*policy.Set]edition
	described map[describedSet]*wire.LimitSet
	b         bucket
	res       result
}

type describedSet struct {
	edition
	variant byte
}

// TickAfter is how long a shard is idle before its leader proposes a tick, in nanoseconds.
const TickAfter = uint64(5000 * millisecond)

// NewReplay returns a replay without buckets.
func NewReplay() *Replay {
	m := New(1, Options{})
	m.format = header.Newest
	_ = m.owned.add(0, api.Slots-1, true) // these slots exist
	return &Replay{m: m, sets: map[*policy.Set]edition{}, described: map[describedSet]*wire.LimitSet{}}
}

// Take decides a take at a time of day. The result is valid until the next call. Unless it is an error, the set
// describes it.
func (r *Replay) Take(now uint64, limits *policy.Set, key string, cost int64) (*wire.Result, *wire.LimitSet) {
	m := r.m
	op := operation{Op: wire.Op{Kind: wire.Take, Key: key, Cost: cost}}
	op.locate(r.intern(limits))
	// Deleting full buckets only matters if it makes room for other keys, or if rows would pile up.
	sweeps := op.set.maxKeys != 0 || op.set.meters != nil
	if idle := now - min(now, m.stamp); sweeps && idle >= TickAfter {
		m.stamp = now - idle%TickAfter
		_ = m.applyTick(nil) // it has no body
	}
	m.stamp, m.effects = max(m.stamp, now), effects{}
	r.res.reset()
	e := m.applyOp(&op, &r.b, &r.res)
	if sweeps {
		m.sweep(sweepPerEntry + m.effects.newBuckets*sweepPerNewBucket)
		m.ledger.Sweep(m.moment(), sweepPerEntry)
	}
	m.sets.removeUnused()
	if e.failed() {
		r.res.Result = e.result()
		return &r.res.Result, nil
	}
	id := describedSet{r.res.edition, r.res.variant()}
	set := r.described[id]
	if set == nil {
		decoded, _, _ := wire.CutLimitSet(id.replyVariant(id.variant)) // it was just encoded
		set, r.described[id] = &decoded, &decoded
	}
	return &r.res.Result, set
}

func (r *Replay) intern(limits *policy.Set) edition {
	e := r.sets[limits]
	if e.set == nil {
		e = r.m.sets.mustIntern(string(limits.Encoded), r.m.format)
		e.set.refs++
		r.sets[limits] = e
	}
	return e
}
