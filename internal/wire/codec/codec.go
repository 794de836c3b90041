// Package codec reads and writes the fields that batches, log entries and snapshots are made of.
package codec

import (
	"encoding/binary"
	"errors"
	"unsafe"
)

// ErrMalformed is the error for a field that can't be decoded.
var ErrMalformed = errors.New("unexpected end, or a number is out of range")

// Reader decodes fields in order. After the first error it has no bytes left and returns zeros, so callers
// can check Err once, at the end. The slices and strings that it returns share the input's memory.
type Reader struct {
	rest []byte
	err  error
}

// NewReader returns a reader of b.
func NewReader(b []byte) *Reader { return &Reader{rest: b} }

// Len returns the number of unread bytes.
func (r *Reader) Len() int { return len(r.rest) }

// Rest returns the unread bytes, without consuming them.
func (r *Reader) Rest() []byte { return r.rest }

// Fail stops the reader with err, unless it has failed already.
func (r *Reader) Fail(err error) {
	if r.err == nil {
		r.err, r.rest = err, nil
	}
}

// Err returns the first error.
func (r *Reader) Err() error { return r.err }

// End is like Err, but unread bytes are an error, too.
func (r *Reader) End() error {
	if r.Len() > 0 {
		return ErrMalformed
	}
	return r.err
}

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if len(r.rest) == 0 {
		r.Fail(ErrMalformed)
		return 0
	}
	b := r.rest[0]
	r.rest = r.rest[1:]
	return b
}

// Bytes reads n bytes.
func (r *Reader) Bytes(n uint64) []byte {
	if n > uint64(r.Len()) {
		r.Fail(ErrMalformed)
		return nil
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

// Text reads what [AppendString] or [AppendBytes] wrote.
func (r *Reader) Text() string {
	return String(r.Bytes(r.Uvarint()))
}

// String returns a string that shares b's memory. It is valid until b changes.
func String(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// Bytes returns a slice that shares s's memory. It must not be changed.
func Bytes(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

// Fixed reads a little-endian integer of size bytes.
func (r *Reader) Fixed(size uint64) uint64 {
	var b [8]byte
	copy(b[:], r.Bytes(size))
	return binary.LittleEndian.Uint64(b[:])
}

// Uvarint reads a number in the encoding of [binary.AppendUvarint].
func (r *Reader) Uvarint() uint64 { return uint64(r.Number(0, 1<<64-1)) }

// Varint reads a number in the encoding of [binary.AppendVarint].
func (r *Reader) Varint() int64 {
	zigzag := r.Uvarint()
	return int64(zigzag>>1) ^ -int64(zigzag&1)
}

// Number reads a uvarint between low and high, inclusive.
func (r *Reader) Number(low, high uint64) int64 {
	v, size := uint64(0), 1
	if len(r.rest) > 0 && r.rest[0] < 0x80 { // most numbers are this small
		v = uint64(r.rest[0])
	} else {
		v, size = binary.Uvarint(r.rest)
	}
	if size <= 0 || v < low || v > high {
		r.Fail(ErrMalformed)
		return 0
	}
	r.rest = r.rest[size:]
	return int64(v)
}

// AppendString appends the length of s as a uvarint, then s.
func AppendString(dst []byte, s string) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(s)))
	return append(dst, s...)
}

// AppendBytes appends the length of s as a uvarint, then s.
func AppendBytes(dst, s []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(s)))
	return append(dst, s...)
}

// AppendUnlessZero appends a little-endian u64, or nothing for 0. A flag or the length of the record must tell the reader
// whether it is there.
func AppendUnlessZero(dst []byte, v uint64) []byte {
	if v == 0 {
		return dst
	}
	return binary.LittleEndian.AppendUint64(dst, v)
}

// FlagIf returns flag if on is true, and 0 otherwise.
func FlagIf(on bool, flag byte) byte {
	if on {
		return flag
	}
	return 0
}
