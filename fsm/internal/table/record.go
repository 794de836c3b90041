package table

import (
	"encoding/binary"
	"unsafe"
)

// Record is the packed form of a bucket. It aliases a page, and may extend to the end of it. Integers are
// little-endian:
//
//	 0  u32  id of the set of limits, only on this replica
//	 4  u64  timestamp of the last change
//	12  u24  bits 0-11: length of the key; bits 12-22: number of 64-bit words after it; bit 23: the record is dead
//	15       key, then the words
type Record []byte

const (
	offTimestamp = 4
	offLengths   = 12
	offDead      = 14
	offKey       = 15

	deadFlag = 0x80
)

// WordSize is the size of a word in bytes.
const WordSize = 8

// MaxPayload is how many bytes the key and the words of a record may have together.
const MaxPayload = pageSize - offKey

// Record.Words takes the flag of a dead record for 2,048 words. If those fitted into a page, this wouldn't compile.
const _ = uint(1<<11*WordSize - pageSize)

// RecordSize returns the size of a record in bytes.
func RecordSize(keyLen, words int) int { return offKey + keyLen + words*WordSize }

// head returns the fields before the key. As an array, they need only one bounds check.
func (r Record) head() *[offKey]byte { return (*[offKey]byte)(r) }

func (r Record) keyLen() int {
	return int(binary.LittleEndian.Uint16(r.head()[offLengths:]) % (1 << 12))
}

func (r Record) size() int {
	words := binary.LittleEndian.Uint16(r.head()[offLengths+1:]) >> 4 % (1 << 11)
	return RecordSize(r.keyLen(), int(words))
}

func (r Record) withKey(key string, words int) Record {
	binary.LittleEndian.PutUint16(r[offLengths:], uint16(len(key)|words<<12))
	r[offLengths+2] = uint8(words >> 4)
	copy(r[offKey:], key)
	return r
}

// SetID returns the id of the bucket's limits.
func (r Record) SetID() uint32 { return binary.LittleEndian.Uint32(r.head()[:]) }

// Timestamp returns the time of the last change.
func (r Record) Timestamp() uint64 { return binary.LittleEndian.Uint64(r.head()[offTimestamp:]) }

// PutHeader changes what SetID and Timestamp return.
func (r Record) PutHeader(setID uint32, timestamp uint64) {
	binary.LittleEndian.PutUint32(r.head()[:], setID)
	binary.LittleEndian.PutUint64(r.head()[offTimestamp:], timestamp)
}

// Key returns the key, or "" if its length is corrupt. It needs no copy, because the table never overwrites a key.
func (r Record) Key() string {
	if offKey+r.keyLen() > len(r) {
		return ""
	}
	return unsafe.String(&r[offKey], r.keyLen())
}

// Words returns the bytes after the key, or nil if their length is corrupt.
func (r Record) Words() []byte {
	lengths := int(binary.LittleEndian.Uint32(r.head()[offLengths-1:]) >> 8) // in one read, so that this is inlined
	start := offKey + lengths%(1<<12)
	end := start + lengths>>12*WordSize // with the flag of a dead record, that is beyond any page
	if end > len(r) {
		return nil
	}
	return r[start:end]
}
