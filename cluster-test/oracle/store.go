package oracle

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/rlstore/rlstore/api"
)

// This file models which buckets a shard has. The rules are in pool.go, overflow.go and sweep.go in
// package fsm.

// BucketName identifies a bucket.
type BucketName struct{ Policy, Key string }

// These keys are reserved for buckets that many keys share.
const (
	overflowPrefix = "\x00"
	poolKey        = "\x01"
)

// Pool returns the name of the bucket that all keys of the same policy share.
func (n BucketName) Pool() BucketName { return BucketName{n.Policy, poolKey} }

func (n BucketName) isOverflow() bool { return strings.HasPrefix(n.Key, overflowPrefix) }

func (n BucketName) isShared() bool { return n.isOverflow() || n.Key == poolKey }

// name returns the bucket that the operation asks for.
func (op *Op) name() BucketName { return op.Set.bucket(op.Key) }

const poolSuffix = " with a pool"

// bucket returns the name of a key's bucket. With and without a pool, a policy has different buckets.
func (s *LimitSet) bucket(key string) BucketName {
	if s.Pool > 0 {
		return BucketName{s.Policy + poolSuffix, key}
	}
	return BucketName{s.Policy, key}
}

// overflowBucket returns one of the 1,024 overflow buckets that a policy has for each list of limits.
func (s *LimitSet) overflowBucket(number uint64) BucketName {
	key := fmt.Sprint(overflowPrefix, number)
	for _, l := range s.Limits {
		key += fmt.Sprintf(" %s=%d:%d/%d/%d %q %d %t %d %d",
			l.Name, l.Algorithm, l.Rate, l.Per, l.Burst, l.unit, l.warnAt, l.Shadow, l.keep, l.startsOn)
	}
	return s.bucket(key)
}

func overflowNumber(key string) uint64 { return xxhash.Sum64String(key) % slotCount / 4 }

// slot returns the slot of a key. With a pool, all keys have the slot of the policy's name.
func (s *LimitSet) slot(key string) int {
	if s.Pool > 0 {
		return slotOf(strings.TrimSuffix(s.Policy, anonymousSuffix))
	}
	return slotOf(key)
}

// bucketFor returns the bucket that an operation must use: its key's, or an overflow bucket. inBatch has the
// buckets that its atomic batch has used so far. They count even if they are not stored yet.
func (m *model) bucketFor(op *Op, inBatch map[BucketName]*bucket) BucketName {
	own := op.name()
	if op.Set.Off || m.buckets[own] != nil || inBatch[own] != nil || m.blockedFor(op, op.Set) > 0 || m.revives(own, op.Set) {
		return own
	}
	keys, maxKeys := m.keys[own.Policy], m.share(op.Set.maxKeys)
	if op.Set.Pool > 0 || maxKeys > 0 && m.format >= 4 && m.share(slotCount) == 1 { // all keys may be in this shard
		maxKeys = int(op.Set.maxKeys)
	}
	for name := range inBatch {
		if name.Policy == own.Policy && !name.isShared() && m.buckets[name] == nil {
			keys++
		}
	}
	if op.Set.maxKeys != 0 && !op.Set.isNamed && keys >= maxKeys || m.mayLackRoom(len(inBatch)) && op.overflowed {
		return op.Set.overflowBucket(overflowNumber(op.Key))
	}
	return own
}

// mayLackRoom reports whether memory may be short, with this many buckets that are not stored yet. The model doesn't
// know how large buckets are, so it believes the machine then.
func (m *model) mayLackRoom(unstored int) bool {
	const largestBucket = 1024
	return m.memory != 0 && 2*(len(m.buckets)+len(m.blocks)+unstored+1)*largestBucket > m.share(m.memory)
}

// share returns the shard's share of a limit, which is the same as its share of the slots.
func (m *model) share(limit int64) int {
	if limit == 0 {
		return 0
	}
	owned := int64(0)
	for _, own := range m.owned {
		if own {
			owned++
		}
	}
	return int((limit*owned + slotCount - 1) / slotCount)
}

// from returns the outcome with a record of the bucket that decided it.
func (out outcome) from(b *bucket) outcome {
	out.bucket = b.name
	if out.answer != nil && b.name.isOverflow() {
		out.answer.Source = api.SourceOverflow
	}
	return out
}

// current returns a copy of a stored bucket as it is now. If there is none, it returns a full one with the limits s.
func (m *model) current(name BucketName, s *LimitSet) *bucket {
	b := fresh(s.inFormat(m.format), m.instant())
	if stored := m.buckets[name]; stored != nil {
		b = stored.clone()
		b.upgrade(m.format)
	}
	b.name, b.holds, b.format = name, m.holds.byBucket[name], m.format
	if m.buckets[name] == nil && m.unpark(b, nil) {
		b.revived, b.edited, b.renumbered = true, true, true
	}
	b.advance(m.instant())
	return b
}

// load returns the bucket that an operation with the limits s works on. It includes the levels of the pool.
func (m *model) load(name BucketName, s *LimitSet) *bucket {
	b := m.current(name, s)
	m.adopt(b, s.inFormat(m.format))
	if b.set.Pool > 0 {
		pool := m.current(name.Pool(), b.set)
		m.adopt(pool, b.set)
		b.copyPoolLevels(pool)
		b.edited, b.renumbered = b.edited || pool.edited, b.renumbered || pool.renumbered
	}
	return b
}

// copyPoolLevels sets b's levels of the pool to those in from.
func (b *bucket) copyPoolLevels(from *bucket) {
	from = from.clone()
	from.convert(b.set)
	copy(b.levels[b.set.keyLimits():], from.levels[b.set.keyLimits():])
}

// store is the inverse of load.
func (m *model) store(b *bucket) {
	m.storeWithoutPool(b)
	if b.set.Pool > 0 {
		m.storePool(b)
	}
}

// storeEdit stores a bucket that has adopted new limits but is otherwise unchanged. It adds a key only for a parked level.
func (m *model) storeEdit(b *bucket) {
	if m.format == 1 || !b.edited || b.set.Off {
		return
	}
	if m.buckets[b.name] != nil || b.revived {
		m.storeWithoutPool(b)
	}
	if b.set.Pool > 0 {
		m.storePool(b)
	}
}

func (m *model) storeWithoutPool(b *bucket) {
	m.park(b)
	m.noteLongWindows(b)
	if m.buckets[b.name] == nil && !b.name.isShared() {
		m.keys[b.name.Policy]++
	}
	m.buckets[b.name] = b.only(0, b.set.keyLimits())
}

// storePool stores b's levels of the pool. The pool keeps its newest limits.
func (m *model) storePool(b *bucket) {
	m.noteLongWindows(b)
	pool := b.only(b.set.keyLimits(), len(b.levels))
	if old := m.buckets[b.name.Pool()]; old != nil && old.set.Revision > b.set.Revision {
		pool.convert(old.set.inFormat(m.format))
	}
	m.buckets[b.name.Pool()] = pool
}

// only returns a copy of the levels from..to of b, in a bucket that is otherwise new.
func (b *bucket) only(from, to int) *bucket {
	c := fresh(b.set, b.at)
	c.turns = b.turns
	copy(c.levels[from:to], b.clone().levels[from:to])
	return c
}

func (m *model) delete(name BucketName) {
	if m.buckets[name] != nil && !name.isShared() {
		m.keys[name.Policy]--
	}
	delete(m.buckets, name)
}

// purge deletes the buckets, holds and blocks of a policy, unless it has a bucket that is newer than its deletion.
func (m *model) purge(policy string, revision uint64) {
	purged := func(name BucketName) bool {
		return strings.TrimSuffix(strings.TrimSuffix(name.Policy, poolSuffix), anonymousSuffix) == policy
	}
	for name, b := range m.buckets {
		if purged(name) && b.set.Revision > revision {
			return
		}
	}
	for name := range m.buckets {
		if purged(name) {
			m.delete(name)
		}
	}
	for _, h := range slices.Clone(m.holds.byExpiry) {
		if purged(h.bucket) {
			m.holds.remove(h)
		}
	}
	maps.DeleteFunc(m.parked, func(name BucketName, _ parkedLevels) bool { return purged(name) })
	maps.DeleteFunc(m.blocks, func(name BucketName, _ block) bool { return purged(name) })
}

// sweep deletes a bucket that the machine has deleted. It returns an error unless the bucket was like a new one.
func (m *model) sweep(name BucketName) error {
	if m.believes(name.Policy) {
		m.delete(name)
		return nil
	}
	stored := m.buckets[name]
	if stored == nil {
		return fmt.Errorf("the sweep has deleted the bucket %q, which should not exist", name)
	}
	b := m.current(name, stored.set)
	if len(b.holds) > 0 || !b.isFresh() {
		return fmt.Errorf("the sweep has deleted the bucket %q, which has %d holds and the limits %v",
			name, len(b.holds), b.peek().answer.Limits)
	}
	m.delete(name)
	return nil
}
