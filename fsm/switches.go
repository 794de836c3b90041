package fsm

import (
	"iter"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// A shard learns of an edit only from the operations that carry the new limits. An idle bucket would keep refilling
// at its old rate, and its next take would show it. So after each change of the catalog, the leader peeks at the
// buckets whose numbers have changed, which switches them. That covers overrides that begin or end, too.

// A batch of switches has at most this many peeks and sets, so that it delays takes by about one commit.
const (
	maxSwitchOps  = 400
	maxSwitchSets = 16
)

// Edit says whose limits may have changed.
type Edit = policy.Edit

// Switches returns batches that switch buckets to the catalog's limits, each with the sets for [EntryWriter.Add].
// limitsOf returns the limits of a policy in the catalog. If edits is nil, any key's limits may have changed.
//
// Switches changes nothing, and may run in any goroutine. It delays Apply only while it reads 1/256 of the buckets, and
// reads them only if an edit doesn't name its keys.
func (m *Machine) Switches(limitsOf func(name string) (*policy.Set, bool),
	edits []Edit) iter.Seq2[*wire.Batch, []*policy.Set] {
	return func(yield func(*wire.Batch, []*policy.Set) bool) {
		if !formats.IdleEdits.In(m.Stats().Format) { // a peek would change nothing
			return
		}
		finder := switchFinder{m: m, limitsOf: limitsOf, needed: map[setChange]bool{}}
		b, sets := new(wire.Batch), []*policy.Set(nil)
		for s := range finder.all(edits) {
			if !slices.Contains(sets, s.to) {
				sets = append(sets, s.to)
			}
			b.Add(wire.Op{Kind: wire.Peek, Key: s.key, PolicyIndex: slices.Index(sets, s.to)})
			if b.N == maxSwitchOps || len(sets) == maxSwitchSets {
				if !yield(b, sets) {
					return
				}
				b, sets = new(wire.Batch), nil
			}
		}
		if b.N > 0 {
			yield(b, sets)
		}
	}
}

// switchFinder holds the state of one call to [Machine.Switches].
type switchFinder struct {
	m        *Machine
	limitsOf func(name string) (*policy.Set, bool)
	needed   map[setChange]bool // caches bucket.Set.ChangesNumbersOf

	lastDecoded *policy.Set // most keys have the same limits
	decoded     *bucket.Set
}

type setChange struct {
	from *bucket.Set
	to   *policy.Set
}

// keySwitch is a key whose bucket must switch to other limits.
type keySwitch struct {
	key string
	to  *policy.Set
}

// all iterates over the switches. It holds no lock while it yields.
func (f *switchFinder) all(edits []Edit) iter.Seq[keySwitch] {
	return func(yield func(keySwitch) bool) {
		yieldAll := func(found []keySwitch) bool {
			return !slices.ContainsFunc(found, func(s keySwitch) bool { return !yield(s) })
		}
		whole := map[string]bool{}
		for _, e := range edits {
			if e.Keys == nil {
				whole[e.Policy] = true
			}
			for keys := range slices.Chunk(e.Keys, maxSwitchOps) {
				if !yieldAll(f.ofKeys(e.Policy, keys)) || !yieldAll(f.ofKeys(api.Anonymous(e.Policy), keys)) {
					return
				}
			}
		}
		if edits != nil && len(whole) == 0 {
			return
		}
		edited := func(s *bucket.Set) bool { return edits == nil || whole[bucket.PolicyOf(s.Keyspace)] }
		suspects := f.suspects(edited)
		for stripe := range table.Stripes {
			if len(suspects) > 0 && !yieldAll(f.inStripe(stripe, suspects)) {
				return
			}
			if !yieldAll(f.parkedInStripe(stripe, edited)) || !yieldAll(f.debtorsInStripe(stripe, edited)) {
				return
			}
		}
	}
}

// newest returns the catalog's limits for the policy of s, or nil if its buckets can't switch to them. With a new pool,
// or without the old one, a key has another bucket. A policy that is off stores nothing.
func (f *switchFinder) newest(s *bucket.Set) *policy.Set {
	p, ok := f.limitsOf(s.Policy)
	if !ok || p.Policy != s.Policy {
		return nil
	}
	if (p.PoolLimits > 0) != s.Pooled || p.Enforcement == wire.EnforceOff {
		return nil
	}
	return p
}

// suspects maps the edited sets whose buckets may have to switch to the catalog's limits of their policies.
func (f *switchFinder) suspects(edited func(*bucket.Set) bool) map[*bucket.Set]*policy.Set {
	f.m.mu.RLock()
	defer f.m.mu.RUnlock()
	suspects := map[*bucket.Set]*policy.Set{}
	for _, s := range f.m.store.Sets.ByID() {
		if s == nil || !edited(s) {
			continue
		}
		p := f.newest(s)
		if p == nil || p.Revision <= s.OwnRevision {
			continue
		}
		if p.Overrides != nil || f.isNeeded(setChange{s.Current(), p}) {
			suspects[s] = p
		}
	}
	return suspects
}

// inStripe returns the switches for one stripe of the buckets.
func (f *switchFinder) inStripe(stripe int, suspects map[*bucket.Set]*policy.Set) (found []keySwitch) {
	f.m.mu.RLock()
	defer f.m.mu.RUnlock()
	for from, rec := range f.m.store.InStripe(store.Buckets, stripe) {
		if newest := suspects[from]; newest != nil {
			found = f.appendIfNeeded(found, rec, from, newest)
		}
	}
	return found
}

// parkedInStripe returns the switches for one stripe of the parked levels.
func (f *switchFinder) parkedInStripe(stripe int, edited func(*bucket.Set) bool) (found []keySwitch) {
	f.m.mu.RLock()
	defer f.m.mu.RUnlock()
	for s, rec := range f.m.store.InStripe(store.Parked, stripe) {
		if !edited(s) {
			continue
		}
		if to := f.reviving(s, rec.Key()); to != nil {
			found = append(found, keySwitch{rec.Key(), to})
		}
	}
	return found
}

// debtorsInStripe returns the switches that give debtors the buckets back that format 4 has swept. Without one, an edit can't
// change what their idle windows pay.
func (f *switchFinder) debtorsInStripe(stripe int, edited func(*bucket.Set) bool) (found []keySwitch) {
	f.m.mu.RLock()
	defer f.m.mu.RUnlock()
	if !formats.Postings.In(f.m.store.Format) {
		return nil
	}
	for _, k := range f.m.ledger.Debtors(stripe) {
		s := bucket.Probe(k.Policy, k.Pooled)
		s.Policy, s.Pooled = k.Policy, k.Pooled
		if !edited(s) || f.m.store.Find(s, k.Name, k.Hash).Found {
			continue
		}
		if p := f.newest(s); p != nil {
			found = append(found, keySwitch{k.Name, p.ForKey(k.Name)})
		}
	}
	return found
}

// reviving returns a key's limits if it has no bucket, and they include that of its parked level. Otherwise, it returns
// nil.
func (f *switchFinder) reviving(parked *bucket.Set, key string) *policy.Set {
	p := f.newest(parked)
	if p == nil || f.m.store.Find(parked, key, parked.BucketHashOf(key)).Found {
		return nil
	}
	p = p.ForKey(key)
	if to := f.decode(p); to == nil || to.Problem != nil || !to.HasLimitOf(parked, 0) {
		return nil
	}
	return p
}

// ofKeys returns the switches for some keys of a policy.
func (f *switchFinder) ofKeys(name string, keys []string) (found []keySwitch) {
	p, ok := f.limitsOf(name)
	if !ok || p.Policy != name {
		return nil
	}
	probe := bucket.Probe(name, p.PoolLimits > 0)
	f.m.mu.RLock()
	defer f.m.mu.RUnlock()
	st := f.m.store
	for _, key := range keys {
		place := st.Find(probe, key, probe.BucketHashOf(key))
		from := st.SetAt(place)
		revives := func(s *bucket.Set) bool { return f.reviving(s, key) != nil }
		switch {
		case from != nil && f.newest(from) != nil:
			found = f.appendIfNeeded(found, st.Record(place), from, p)
		case !place.Found && st.FindParked(probe, key, place.Hash, revives).Found:
			found = append(found, keySwitch{key, p.ForKey(key)})
		}
	}
	return found
}

// appendIfNeeded appends the switch for a record with the set from, if it needs one.
func (f *switchFinder) appendIfNeeded(dst []keySwitch, rec table.Record, from *bucket.Set, newest *policy.Set) []keySwitch {
	key := rec.Key()
	if store.IsOverflowKey(key) { // other limits have other overflow buckets
		return dst
	}
	if store.RevisionIn(from, rec.Words()) >= newest.Revision {
		return dst
	}
	if key == bucket.PoolKey {
		key = bucket.KeyInSlotOfPool(from.Policy) // any key of the policy reaches its pool
	}
	if change := (setChange{from.Current(), newest.ForKey(key)}); f.isNeeded(change) {
		dst = append(dst, keySwitch{key, change.to})
	}
	return dst
}

func (f *switchFinder) isNeeded(c setChange) bool {
	needed, known := f.needed[c]
	if !known {
		to := f.decode(c.to)
		needed = to != nil && to.ChangesNumbersOf(c.from)
		f.needed[c] = needed
	}
	return needed
}

// decode returns nil if p is malformed.
func (f *switchFinder) decode(p *policy.Set) *bucket.Set {
	if p != f.lastDecoded {
		st := f.m.store
		e, _ := st.Sets.Decode(p.Encoded, st.Format)
		f.lastDecoded, f.decoded = p, e.Set
	}
	return f.decoded
}
