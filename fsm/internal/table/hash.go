package table

import (
	"math/bits"

	"github.com/rlstore/rlstore/api"
)

// HashOfPolicy returns a policy's part of [Hash].
func HashOfPolicy(name string) uint64 {
	return bits.RotateLeft64(api.Hash(name), 31) * 0x9e3779b97f4a7c15
}

// Hash returns the hash of a key's records, which decides where a table stores them and when its sweep looks at them.
// keyHash is api.Hash of the key. It needs mixing because its low bits select the slot, so they vary little within a
// shard.
func Hash(policyHash, keyHash uint64) uint64 { return Mix(keyHash^policyHash) >> (64 - HashBits) }

// Mix is the last step of MurmurHash3. It is a bijection, so it adds no collisions.
func Mix(x uint64) uint64 {
	x ^= x >> 33
	x *= 0xff51afd7ed558ccd
	x ^= x >> 33
	x *= 0xc4ceb9fe1a85ec53
	return x ^ x>>33
}
