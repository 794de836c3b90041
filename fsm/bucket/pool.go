package bucket

import (
	"strings"

	"github.com/rlstore/rlstore/api"
)

// A pool is a list of limits that all keys of a policy share. They come last in its set, so
// an operation works on one bucket with all limits, and charges all or none.
//
//   - All keys live in the shard that the policy's name hashes to.
//   - The pool's levels are stored separately. The key's record and the pool's record both
//     have a level for every limit, but each stores only its own levels and leaves the rest fresh. The store joins
//     and separates them.
//   - The newest limits of the pool stay with its bucket. If an operation uses older ones, they apply only
//     to that operation. This happens when a reservation from before an edit is settled.
//   - A reset doesn't change the pool.
//   - Adding or removing the pool gives all keys new buckets. Otherwise, the keys that happen to stay in
//     the same shard would keep their state, while all others lose it. See [PoolMark].

// PoolKey is the key of a pool's bucket. No caller can use it, because it is a control character.
const PoolKey = "\x01"

// PoolMark is added to the name of a policy with a pool to make its keyspace. No name contains it.
const PoolMark = " with a pool"

// PolicyOf returns the catalog's name for the policy of a keyspace.
func PolicyOf(keyspace string) string {
	policy, _ := api.CutAnonymous(strings.TrimSuffix(keyspace, PoolMark))
	return policy
}

// KeyInSlotOfPool returns an ordinary key that hashes to the slot of a policy's pool. The pool's warnings have that key.
func KeyInSlotOfPool(policy string) string {
	key, _ := api.CutAnonymous(policy)
	return key
}

// JoinPool copies the pool's levels into b from another bucket of the same policy and moment.
func (b *Bucket) JoinPool(from *Bucket) {
	s := b.Set
	if s == from.Set {
		copy(b.Levels[s.KeyLimits:], from.Levels[s.KeyLimits:len(s.Limits)])
		return
	}
	for i := s.KeyLimits; i < len(s.Limits); i++ {
		b.Levels[i] = from.ConvertedLevel(s, i, s.Format) // later formats differ only for a plan's limits
	}
}
