package table

import (
	"encoding/binary"
	"unsafe"
)

// Record is the packed form of a bucket. It aliases a page, and may extend to the end of it. Integers are
// little-endian:
//
//	 0  u32  id of the set of limits, only on this replica
//	 4  u64  stamp of the last change
//	12  u16  length of the key
//	14  u8   number of 64-bit words after the key; bit 7 is set if the record is dead
//	15       key, then the words
type Record []byte

const (
	offStamp  = 4
	offKeyLen = 12
	offWords  = 14
	offKey    = 15

	deadFlag = 0x80
)

// WordSize is the size of a word in bytes.
const WordSize = 8

// MaxPayload is how many bytes the key and the words of a record may have together.
const MaxPayload = pageSize - offKey

// RecordSize returns the size of a record in bytes.
func RecordSize(keyLen, words int) int { return offKey + keyLen + words*WordSize }

// head returns the fields before the key. As an array, they need only one bounds check.
func (r Record) head() *[offKey]byte { return (*[offKey]byte)(r) }

func (r Record) keyLen() int { return int(binary.LittleEndian.Uint16(r.head()[offKeyLen:])) }
func (r Record) size() int   { return RecordSize(r.keyLen(), int(r[offWords]&^deadFlag)) }

// SetID returns the id of the bucket's limits.
func (r Record) SetID() uint32 { return binary.LittleEndian.Uint32(r.head()[:]) }

// Stamp returns the time of the last change.
func (r Record) Stamp() uint64 { return binary.LittleEndian.Uint64(r.head()[offStamp:]) }

// PutHeader changes what SetID and Stamp return.
func (r Record) PutHeader(setID uint32, stamp uint64) {
	binary.LittleEndian.PutUint32(r.head()[:], setID)
	binary.LittleEndian.PutUint64(r.head()[offStamp:], stamp)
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
	start := offKey + r.keyLen()
	end := start + int(r[offWords])*WordSize
	if end > len(r) {
		return nil
	}
	return r[start:end]
}
