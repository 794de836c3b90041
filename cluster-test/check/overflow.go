package check

import (
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/rlstore/rlstore/api"
)

// This file models overflow buckets. The rules are in fsm/overflow.go. The model doesn't know how many buckets
// the store has, because it doesn't know which full ones were dropped. So it believes an answer that there was room or not,
// unless the key certainly had a bucket, or the buckets that the store may have or must have decide it.

// name returns the bucket that the operation asks for.
func (op *logOp) name() bucketName { return op.set.bucket(op.key) }

// overflowed reports whether an overflow bucket has decided.
func (op *Op) overflowed() bool { return op.Answer != nil && op.Answer.Source == api.SourceOverflow }

// sourceOf returns whether an answer is from an overflow bucket or another one.
func sourceOf(a *Answer) string {
	if a != nil && a.Source == api.SourceOverflow {
		return api.SourceOverflow
	}
	return api.SourceStore
}

// overflowName returns the overflow bucket of a key. "A policy has 1,024 overflow buckets for each different list of
// limits [...]. The hash of a key decides which one it uses."
func overflowName(s *limitSet, key string) bucketName {
	name := fmt.Sprintf("\x00%d", xxhash.Sum64String(key)%slotCount/4)
	for i := range s.limits {
		l := &s.limits[i]
		name += fmt.Sprintf(" %s=%d:%d/%d/%d %q %d", l.name, l.algorithm, l.rate, l.per, l.burst, l.unit, l.warnAt)
	}
	return s.bucket(name)
}

// names returns the buckets that an operation may use. others is how many buckets its atomic group may already have created.
func (o *oracle) names(op *logOp, others int) []bucketName {
	own := op.name()
	if op.kind == Reset || op.set.off || o.hasRoom(op, others) || o.mustExist(own) {
		return []bucketName{own}
	}
	shared := overflowName(op.set, op.key)
	switch op.source {
	case api.SourceStore:
		if o.isFull(own, op.set) {
			return []bucketName{shared}
		}
		return []bucketName{own}
	case api.SourceOverflow:
		return []bucketName{shared}
	}
	return []bucketName{own, shared}
}

// share returns the shard's part of a limit: "A shard has the same share of them as of the slots."
func (o *oracle) share(limit int64) int {
	owned := int64(0)
	for _, own := range o.owned {
		if own {
			owned++
		}
	}
	return int((limit*owned + slotCount - 1) / slotCount)
}

// maxKeys returns the shard's part of max_keys: "If a policy has a pool, all its keys are in one shard, which may have all
// of MaxKeys".
func (o *oracle) maxKeys(s *limitSet) int {
	if s.pool > 0 {
		return int(s.maxKeys)
	}
	return o.share(s.maxKeys)
}

// hasRoom reports whether there certainly was room for a new bucket.
func (o *oracle) hasRoom(op *logOp, others int) bool {
	largest := (len(o.buckets) + others + 1) * 1024 // more than any bucket needs
	return (op.set.maxKeys == 0 || o.keys[op.name().policy]+others < o.maxKeys(op.set)) &&
		(o.memory == 0 || 2*largest <= o.share(o.memory))
}

// isFull reports whether a key certainly had no bucket, and its policy had too many keys to get one.
func (o *oracle) isFull(name bucketName, s *limitSet) bool {
	if s.maxKeys == 0 || o.buckets[name] != nil || o.keys[name.policy] < o.maxKeys(s) {
		return false
	}
	kept := 0
	for other := range o.buckets {
		if other.policy == name.policy && other.key[0] != 0 && o.mustExist(other) {
			kept++
		}
	}
	return kept >= o.maxKeys(s)
}

// mustExist reports whether the store must have a bucket: "Buckets that exist stay".
func (o *oracle) mustExist(name bucketName) bool {
	return !slices.ContainsFunc(o.stored(name), func(b *bucket) bool {
		if b == nil || b.set == nil {
			return true
		}
		b = b.clone()
		b.advance(o.instant())
		return b.full()
	})
}

// use records which bucket the outcome is about.
func (out *outcome) use(name bucketName) {
	if name.key == "" || name.key[0] != 0 {
		return
	}
	out.in = name
	if out.answer != nil {
		out.answer.Source = api.SourceOverflow
	}
}

// holdInOtherBucket returns the hold that the same operation may have made in a bucket other than in, or nil, and whether that is
// certain.
func (o *oracle) holdInOtherBucket(op *logOp, in bucketName) (made *hold, sure bool) {
	for _, name := range o.bucketsWithHold(op.hold) {
		if name == in {
			continue
		}
		all := true
		for _, b := range o.stored(name) {
			if h := b.find(op.hold); h != nil && h.madeBy(op) && (h.kind != Lease || h.aliveAt(o.now)) {
				made = h
			} else {
				all = false
			}
		}
		sure = sure || all
	}
	return made, sure
}
