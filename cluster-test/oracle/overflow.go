package oracle

import (
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models overflow buckets. The rules are in fsm/overflow.go. The model doesn't know how many buckets
// the store has, because it doesn't know which full ones were dropped. So it believes an answer that there was room or not,
// unless the key certainly had a bucket, or the buckets that the store may have or must have decide it.

// name returns the bucket that the operation asks for.
func (op *Op) name() BucketName { return op.Set.bucket(op.Key) }

// overflowName returns the overflow bucket of a key. "A policy has 1,024 overflow buckets for each different list of
// limits [...]. The hash of a key decides which one it uses."
func overflowName(s *Set, key string) BucketName {
	name := fmt.Sprintf("\x00%d", xxhash.Sum64String(key)%slotCount/4)
	for i := range s.Limits {
		l := &s.Limits[i]
		name += fmt.Sprintf(" %s=%d:%d/%d/%d %q %d", l.Name, l.Algorithm, l.Rate, l.Per, l.Burst, l.unit, l.warnAt)
	}
	return s.bucket(name)
}

// names returns the buckets that an operation may use. others is how many buckets its atomic group may already have created.
func (m *model) names(op *Op, others int) []BucketName {
	own := op.name()
	if op.Kind == wire.Reset || op.Set.Off || m.hasRoom(op, others) || m.mustExist(own) {
		return []BucketName{own}
	}
	shared := overflowName(op.Set, op.Key)
	switch op.source {
	case api.SourceStore:
		if m.isFull(own, op.Set) {
			return []BucketName{shared}
		}
		return []BucketName{own}
	case api.SourceOverflow:
		return []BucketName{shared}
	}
	return []BucketName{own, shared}
}

// share returns the shard's part of a limit: "A shard has the same share of them as of the slots."
func (m *model) share(limit int64) int {
	owned := int64(0)
	for _, own := range m.owned {
		if own {
			owned++
		}
	}
	return int((limit*owned + slotCount - 1) / slotCount)
}

// maxKeys returns the shard's part of max_keys: "If a policy has a pool, all its keys are in one shard, which may have all
// of MaxKeys".
func (m *model) maxKeys(s *Set) int {
	if s.Pool > 0 {
		return int(s.maxKeys)
	}
	return m.share(s.maxKeys)
}

// hasRoom reports whether there certainly was room for a new bucket.
func (m *model) hasRoom(op *Op, others int) bool {
	largest := (len(m.buckets) + others + 1) * 1024 // more than any bucket needs
	return (op.Set.maxKeys == 0 || m.keys[op.name().Policy]+others < m.maxKeys(op.Set)) &&
		(m.memory == 0 || 2*largest <= m.share(m.memory))
}

// isFull reports whether a key certainly had no bucket, and its policy had too many keys to get one.
func (m *model) isFull(name BucketName, s *Set) bool {
	if s.maxKeys == 0 || m.buckets[name] != nil || m.keys[name.Policy] < m.maxKeys(s) {
		return false
	}
	kept := 0
	for other := range m.buckets {
		if other.Policy == name.Policy && other.Key[0] != 0 && m.mustExist(other) {
			kept++
		}
	}
	return kept >= m.maxKeys(s)
}

// mustExist reports whether the store must have a bucket: "Buckets that exist stay".
func (m *model) mustExist(name BucketName) bool {
	return !slices.ContainsFunc(m.stored(name), func(b *bucket) bool {
		if b == nil || b.set == nil {
			return true
		}
		b = b.clone()
		b.advance(m.instant())
		return b.full()
	})
}

// use records which bucket the outcome is about.
func (out *outcome) use(name BucketName) {
	if name.Key == "" || name.Key[0] != 0 {
		return
	}
	out.in = name
	if out.answer != nil {
		out.answer.Source = api.SourceOverflow
	}
}

// holdInOtherBucket returns the hold that the same operation may have made in a bucket other than in, or nil, and whether that is
// certain.
func (m *model) holdInOtherBucket(op *Op, in BucketName) (made *hold, sure bool) {
	for _, name := range m.bucketsWithHold(op.Hold) {
		if name == in {
			continue
		}
		all := true
		for _, b := range m.stored(name) {
			if h := b.find(op.Hold); h != nil && h.madeBy(op) && (h.kind != wire.Lease || h.aliveAt(m.now)) {
				made = h
			} else {
				all = false
			}
		}
		sure = sure || all
	}
	return made, sure
}
