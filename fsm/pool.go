package fsm

import "github.com/rlstore/rlstore/api"

// A policy can have a pool: limits that all its keys share. They come last in its set, so
// an operation works on one bucket with all limits, and charges all or none.
//
//   - All keys are in the shard of the policy's name.
//   - Only the levels of the pool are stored elsewhere, in a bucket with the key poolKey. Both records have
//     a level for each limit. Those that belong to the other record are always fresh. view joins the levels,
//     and store separates them.
//   - The newest limits of the pool stay with its bucket. If an operation uses older ones, they decide only
//     this operation. This happens when a reservation from before an edit is settled.
//   - A reset doesn't change the pool.
//   - A policy uses different buckets when it has a pool. Otherwise, only the keys of this shard would
//     keep theirs after an edit that adds or removes the pool.

const (
	poolKey  = "\x01"         // callers can't use control characters
	poolMark = " with a pool" // no name contains this
)

var poolKeyHash = api.Hash(poolKey)

func (s *set) poolHash() uint64 { return s.bucketHash(poolKeyHash) }

// join sets b's pool levels to those of from, another bucket of the policy as of the same moment.
func (b *bucket) join(from *bucket) {
	if b.set == from.set {
		copy(b.levels[b.set.keyLimits:], from.levels[b.set.keyLimits:len(b.set.limits)])
		return
	}
	for i := b.set.keyLimits; i < len(b.set.limits); i++ {
		b.levels[i] = from.edited(b.set, i)
	}
}

// storePool stores b's pool levels.
func (m *Buckets) storePool(b *bucket) {
	hash := b.set.poolHash()
	where := m.fetch(&m.pool, hash, poolKey, b.set)
	m.pool.join(b)
	m.table.put(hash, where, poolKey, &m.pool, &m.sets)
}
