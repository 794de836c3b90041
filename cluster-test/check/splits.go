package check

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/wire"
)

// After a split, a key's history continues in the child, with the parent's indexes and cluster time. So the checks treat
// the parent's log up to the fork as the start of the child's.

// shard is the replay of a shard's log.
type shard struct {
	model   *oracle.Shard
	machine *fsm.Machine
	fork    position // the entry that created it; zero for one of the cluster's first shards
	history []*place // those of its ancestors up to the fork, and then its own
}

// inherits reports whether a position is in the history of a shard.
func (c *checker) inherits(id uint32, p position) bool {
	s := c.shards[id]
	return id == p.shard || s != nil && p.index <= s.fork.index && c.inherits(s.fork.shard, p)
}

// checkOneShardPerKey finds keys that two shards have decided, unless one has inherited them from the other. Each shard's
// log could be correct on its own. With and without a pool, a key has different buckets.
func (c *checker) checkOneShardPerKey() {
	type bucketName struct {
		policy, key string
		pooled      bool
	}
	byBucket := map[bucketName][]*Op{}
	for _, op := range c.History.Ops {
		if op.placed() && op.Key != "" && c.setOf(op) != nil {
			bucket := bucketName{op.Policy, op.Key, c.setOf(op).Pool > 0}
			byBucket[bucket] = append(byBucket[bucket], op)
		}
	}
	for _, ops := range byBucket {
		heir := slices.MaxFunc(ops, func(a, b *Op) int { return cmp.Compare(a.position().shard, b.position().shard) })
		for _, op := range ops {
			if !c.inherits(heir.position().shard, op.position()) {
				c.add(SplitKey, "%s was decided at %s, but %s at %s", heir, heir.position(), op, op.position())
			}
		}
	}
}

// checkChargedOnce finds request ids and numbered batches that two shards have decided. Within a shard, the oracle does
// that.
func (c *checker) checkChargedOnce() {
	last := map[oracle.RetryName]*place{}
	for _, p := range c.places {
		if !p.Verdict.Decided() || p.Op.Kind == wire.Peek {
			continue
		}
		for _, name := range p.Op.RetryNames() {
			before := last[name]
			last[name] = p
			if before != nil && before.Commit.Shard != p.Commit.Shard && !before.MayBeDecidedAnew(name, p.Commit.TimeNS) {
				c.add(DoubleCharge, "the %s repeats the %s", p, before)
			}
		}
	}
}
