package api

import (
	"encoding/binary"
	"math/bits"
)

const (
	prime1 uint64 = 11400714785074694791
	prime2 uint64 = 14029467366897019727
	prime3 uint64 = 1609587929392839161
	prime4 uint64 = 9650029242287828579
	prime5 uint64 = 2870177450012600261
)

// Hash is xxHash64 with seed 0.
//
// It follows https://github.com/Cyan4973/xxHash/blob/dev/doc/xxhash_spec.md. Using a library would add a
// dependency to the client. A test compares the results with cespare/xxhash.
func Hash(s string) uint64 {
	n := uint64(len(s))
	var h uint64
	if len(s) >= 32 {
		var v1, v2, v3, v4 uint64 = prime1, prime2, 0, 0
		v1 += prime2
		v4 -= prime1
		for len(s) >= 32 {
			v1 = xxRound(v1, le64(s))
			v2 = xxRound(v2, le64(s[8:]))
			v3 = xxRound(v3, le64(s[16:]))
			v4 = xxRound(v4, le64(s[24:]))
			s = s[32:]
		}
		h = bits.RotateLeft64(v1, 1) + bits.RotateLeft64(v2, 7) +
			bits.RotateLeft64(v3, 12) + bits.RotateLeft64(v4, 18)
		h = xxMerge(h, v1)
		h = xxMerge(h, v2)
		h = xxMerge(h, v3)
		h = xxMerge(h, v4)
	} else {
		h = prime5
	}
	h += n
	for ; len(s) >= 8; s = s[8:] {
		h ^= xxRound(0, le64(s))
		h = bits.RotateLeft64(h, 27)*prime1 + prime4
	}
	if len(s) >= 4 {
		h ^= uint64(le32(s)) * prime1
		h = bits.RotateLeft64(h, 23)*prime2 + prime3
		s = s[4:]
	}
	for i := range len(s) {
		h ^= uint64(s[i]) * prime5
		h = bits.RotateLeft64(h, 11) * prime1
	}
	h ^= h >> 33
	h *= prime2
	h ^= h >> 29
	h *= prime3
	h ^= h >> 32
	return h
}

func xxRound(acc, input uint64) uint64 {
	return bits.RotateLeft64(acc+input*prime2, 31) * prime1
}

func xxMerge(acc, v uint64) uint64 { return (acc^xxRound(0, v))*prime1 + prime4 }

func le64(s string) uint64 {
	var b [8]byte
	copy(b[:], s[:8])
	return binary.LittleEndian.Uint64(b[:])
}

func le32(s string) uint32 {
	var b [4]byte
	copy(b[:], s[:4])
	return binary.LittleEndian.Uint32(b[:])
}
