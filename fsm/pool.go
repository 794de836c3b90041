package fsm

import (
	"github.com/rlstore/rlstore/api"
)

// A pool is a list of limits that all keys of a policy share. They come last in its set, so
// an operation works on one bucket with all limits, and charges all or none.
//
//   - All keys live in the shard that the policy's name hashes to.
//   - The pool's levels are stored separately. The key's record and the pool's record both
//     have a level for every limit, but each stores only its own levels and leaves the rest fresh. viewBucket joins
//     the levels, and storeBucket separates them.
//   - The newest limits of the pool stay with its bucket. If an operation uses older ones, they apply only
//     to that operation. This happens when a reservation from before an edit is settled.
//   - A reset doesn't change the pool.
//   - Adding or removing the pool gives all keys new buckets. Otherwise, the keys that happen to stay in
//     the same shard would keep their state, while all others lose it. See [poolMark].

// poolKey is the key of a pool's bucket. No caller can use it, because it is a control character.
const poolKey = "\x01"

// poolMark is added to the name of a policy with a pool to make its keyspace. No name contains it.
const poolMark = " with a pool"

var poolKeyHash = api.Hash(poolKey)

func (s *limitSet) poolHash() uint64 { return s.bucketHash(poolKeyHash) }

// joinPool copies the pool's levels into b from another bucket of the same policy and moment.
func (b *bucket) joinPool(from *bucket) {
	if b.set == from.set {
		copy(b.levels[b.set.numKeyLimits:], from.levels[b.set.numKeyLimits:len(b.set.limits)])
		return
	}
	for i := b.set.numKeyLimits; i < len(b.set.limits); i++ {
		b.levels[i] = from.convertedLevel(b.set, i)
	}
}

// storePool stores b's pool levels.
func (m *Machine) storePool(b *bucket) {
	var pool bucket
	m.loadBucket(&pool, b.edition, poolKey, b.set.poolHash())
	pool.joinPool(b)
	m.putRecord(&pool)
}
