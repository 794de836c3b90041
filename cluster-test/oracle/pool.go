package oracle

import (
	"slices"
	"strings"
)

// This file models pools. The rules are at poolKey in package fsm. "An operation works on one bucket with all limits":
// model.join adds the levels of the pool to the bucket of a key, and model.set separates them.

const poolKey = "\x00pool"

// keyLimits returns how many limits are for single keys.
func (s *Set) keyLimits() int { return len(s.Limits) - s.Pool }

// bucket returns the name of a key's bucket. "With and without a pool, a policy has different buckets."
func (s *Set) bucket(key string) BucketName {
	if s.Pool > 0 {
		return BucketName{s.Policy + " with a pool", key}
	}
	return BucketName{s.Policy, key}
}

// Pool returns the name of the bucket that all keys of the same policy share.
func (n BucketName) Pool() BucketName { return BucketName{n.Policy, poolKey} }

// slot returns the slot of a key. "All keys are in the shard of the policy's name."
func (s *Set) slot(key string) int {
	if s.Pool > 0 {
		return slotOf(strings.TrimSuffix(s.Policy, anonymousSuffix))
	}
	return slotOf(key)
}

// join returns b with each possible state of its pool.
func (m *model) join(b *bucket) (all []*bucket) {
	if b.set.Pool == 0 {
		return []*bucket{b}
	}
	for _, pool := range m.stored(b.set.bucket(poolKey)) {
		all = append(all, b.withPool(pool))
		if pool != nil && pool.set.Revision > b.set.Revision {
			pool = pool.clone()
			pool.advance(b.at)
			if pool.fullIn(pool.set.keyLimits(), len(pool.levels)) { // the store may have dropped it, see possible
				all = append(all, b.withPool(nil))
			}
		}
	}
	return all
}

// withPool returns a copy of b with the levels of a stored pool, which can be nil.
func (b *bucket) withPool(stored *bucket) *bucket {
	if stored == nil {
		stored = fresh(b.set, b.at)
	}
	now := stored.clone()
	now.advance(b.at)
	b = b.withPoolLevels(now)
	b.pool = stored
	return b
}

// withPoolLevels returns a copy of b with the levels of the pool as they are in from.
func (b *bucket) withPoolLevels(from *bucket) *bucket {
	b, from = b.clone(), from.clone()
	from.convert(b.set)
	copy(b.levels[b.set.keyLimits():], from.levels[b.set.keyLimits():])
	return b
}

// only returns a copy of b in which only the levels from..to are not fresh.
func (b *bucket) only(from, to int) *bucket {
	b = b.clone()
	b.pool = nil
	for i := range b.levels {
		if i < from || i >= to {
			b.levels[i] = b.set.Limits[i].fresh(b.at)
		}
	}
	return b
}

// keyPart and poolPart return what the store keeps of a joined bucket in each of its two buckets.
func (b *bucket) keyPart() *bucket { return b.only(0, b.set.keyLimits()) }

func (b *bucket) poolPart() *bucket {
	pool := b.only(b.set.keyLimits(), len(b.levels))
	pool.holds = nil
	if b.pool.set.Revision > b.set.Revision { // "The newest limits of the pool stay with its bucket"
		pool.convert(b.pool.set)
	}
	return pool
}

// split separates the pools of joined states, and stores them.
func (m *model) split(states []*bucket) []*bucket {
	i := slices.IndexFunc(states, func(b *bucket) bool { return b != nil && b.pool != nil })
	if i < 0 {
		return states
	}
	name := states[i].set.bucket(poolKey)
	var keys, pools []*bucket
	for _, b := range states {
		if b == nil || b.pool == nil { // the operation changed nothing
			keys = addState(keys, b)
			for _, pool := range m.stored(name) {
				pools = addState(pools, pool)
			}
			continue
		}
		keys = addState(keys, b.keyPart())
		pools = addState(pools, b.poolPart())
	}
	m.set(name, pools[:min(len(pools), maxPossible)])
	return keys
}
