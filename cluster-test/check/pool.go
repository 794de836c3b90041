package check

import (
	"slices"
	"strings"
)

// This file models pools. The rules are in fsm/pool.go. "An operation works on one bucket with all limits":
// oracle.join adds the levels of the pool to the bucket of a key, and oracle.set separates them.

const poolKey = "\x00pool"

// keyLimits returns how many limits are for single keys.
func (s *limitSet) keyLimits() int { return len(s.limits) - s.pool }

// bucket returns the name of a key's bucket. "With and without a pool, a policy has different buckets."
func (s *limitSet) bucket(key string) bucketName {
	if s.pool > 0 {
		return bucketName{s.policy + " with a pool", key}
	}
	return bucketName{s.policy, key}
}

// slot returns the slot of a key. "All keys are in the shard of the policy's name."
func (s *limitSet) slot(key string) int {
	if s.pool > 0 {
		return slotOf(strings.TrimSuffix(s.policy, anonymousSuffix))
	}
	return slotOf(key)
}

// join returns b with each possible state of its pool.
func (o *oracle) join(b *bucket) (all []*bucket) {
	if b.set.pool == 0 {
		return []*bucket{b}
	}
	for _, pool := range o.stored(b.set.bucket(poolKey)) {
		all = append(all, b.withPool(pool))
		if pool != nil && pool.set.revision > b.set.revision {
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
			b.levels[i] = b.set.limits[i].fresh(b.at)
		}
	}
	return b
}

// keyPart and poolPart return what the store keeps of a joined bucket in each of its two buckets.
func (b *bucket) keyPart() *bucket { return b.only(0, b.set.keyLimits()) }

func (b *bucket) poolPart() *bucket {
	pool := b.only(b.set.keyLimits(), len(b.levels))
	pool.holds = nil
	if b.pool.set.revision > b.set.revision { // "The newest limits of the pool stay with its bucket"
		pool.convert(b.pool.set)
	}
	return pool
}

// split separates the pools of joined states, and stores them.
func (o *oracle) split(states []*bucket) []*bucket {
	i := slices.IndexFunc(states, func(b *bucket) bool { return b != nil && b.pool != nil })
	if i < 0 {
		return states
	}
	name := states[i].set.bucket(poolKey)
	var keys, pools []*bucket
	for _, b := range states {
		if b == nil || b.pool == nil { // the operation changed nothing
			keys = addState(keys, b)
			for _, pool := range o.stored(name) {
				pools = addState(pools, pool)
			}
			continue
		}
		keys = addState(keys, b.keyPart())
		pools = addState(pools, b.poolPart())
	}
	o.set(name, pools[:min(len(pools), maxPossible)])
	return keys
}
