package fsm

import (
	"encoding/binary"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
)

// A record is the packed form of a bucket in the table. Integers are little-endian:
//
//	 0  u32  id of the set, only on this replica
//	 4  u64  stamp of the last change
//	12  u16  length of the key
//	14  u8   number of words after the key; bit 7 is set if the record is dead
//	15       key
//	         for each limit: i64 tokens, u64 extra, and for a sliding window
//	         u64 next; see [algorithm.Level]
const (
	// Offsets within a record.
	offStamp   = 4
	offKeyLen  = 12
	offWords   = 14
	recordHead = 15 // where the key begins

	wordSize   = 8
	recordDead = 0x80
)

func recordSetID(r []byte) uint32 { return binary.LittleEndian.Uint32(r) }
func recordKeyLen(r []byte) int   { return int(binary.LittleEndian.Uint16(r[offKeyLen:])) }

// recordKey returns the key, or nil if the record is too short.
func recordKey(r []byte) []byte {
	if n := recordKeyLen(r); recordHead+n <= len(r) {
		return r[recordHead : recordHead+n]
	}
	return nil
}

func recordSize(keyLen, words int) int { return recordHead + keyLen + words*wordSize }

// sizeOf returns the size of the record at the start of r.
func sizeOf(r []byte) int {
	return recordSize(recordKeyLen(r), int(r[offWords]&^recordDead))
}

// load unpacks a record into b. If the record is corrupt, it returns why, and b is invalid.
func (b *bucket) load(r []byte, sets *setStore, now uint64) Corruption {
	s := sets.get(recordSetID(r))
	if s == nil || s.err.failed() || s.words != int(r[offWords]) {
		return badSet
	}
	b.set, b.leases, b.leasedTokens, b.at.Now = s, nil, 0, binary.LittleEndian.Uint64(r[offStamp:])
	if b.at.Now > now {
		return futureStamp
	}
	levels := recordHead + recordKeyLen(r)
	if levels+s.words*wordSize > len(r) {
		return badSet
	}
	r = r[levels:]
	for i := range s.limits {
		l, v := &s.limits[i], &b.levels[i]
		*v = algorithm.Level{Tokens: int64(binary.LittleEndian.Uint64(r)), Extra: binary.LittleEndian.Uint64(r[wordSize:])}
		r = r[2*wordSize:]
		if l.Algorithm == api.SlidingWindow {
			v.Next = binary.LittleEndian.Uint64(r)
			r = r[wordSize:]
		}
		if err := l.Check(*v); err == algorithm.ErrTokens {
			return badTokens
		} else if err != nil {
			return badFraction
		}
	}
	return Intact
}

// pack writes b to a record, except for the key.
func (b *bucket) pack(r []byte, keyLen int) {
	binary.LittleEndian.PutUint32(r, b.set.id)
	binary.LittleEndian.PutUint64(r[offStamp:], b.at.Now)
	binary.LittleEndian.PutUint16(r[offKeyLen:], uint16(keyLen))
	r[offWords] = uint8(b.set.words)
	r = r[recordHead+keyLen:]
	for i := range b.set.limits {
		v := &b.levels[i]
		binary.LittleEndian.PutUint64(r, uint64(v.Tokens))
		binary.LittleEndian.PutUint64(r[wordSize:], v.Extra)
		r = r[2*wordSize:]
		if b.set.limits[i].Algorithm == api.SlidingWindow {
			binary.LittleEndian.PutUint64(r, v.Next)
			r = r[wordSize:]
		}
	}
}
