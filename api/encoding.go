package api

import (
	"encoding/binary"
	"errors"
	"math/bits"
	"unsafe"
)

var errMalformed = errors.New("unexpected end, or a number is out of range")

// maxNumber is the largest number that is decoded into an int64.
const maxNumber = 1 << 62

// CutUvarint decodes the uvarint at the start of b.
func CutUvarint(b []byte) (v uint64, rest []byte, err error) {
	v, n := uvarint(b)
	if n <= 0 {
		return 0, nil, errMalformed
	}
	return v, b[n:], nil
}

// CutString decodes the string at the start of b, encoded by [AppendString]. The string shares b's
// memory, so b must not change while the string is in use.
func CutString(b []byte) (s string, rest []byte, err error) {
	v, n := uvarint(b)
	if n <= 0 || v > uint64(len(b)-n) {
		return "", nil, errMalformed
	}
	b = b[n:]
	return unsafe.String(unsafe.SliceData(b), int(v)), b[v:], nil
}

// reader decodes the binary formats. After the first error it returns zeros, so callers can check
// err once, at the end. Operations and results are decoded without it, which is 25% faster.
type reader struct {
	b   []byte
	err error
}

func (r *reader) fail(err error) {
	if r.err == nil {
		r.err, r.b = err, nil
	}
}

func (r *reader) byte() byte {
	if len(r.b) == 0 {
		r.fail(errMalformed)
		return 0
	}
	v := r.b[0]
	r.b = r.b[1:]
	return v
}

func (r *reader) uvarint() uint64 {
	v, rest, err := CutUvarint(r.b)
	r.b = rest
	if err != nil {
		r.fail(err)
	}
	return v
}

// number decodes a uvarint between low and high, inclusive. high must not exceed maxNumber.
func (r *reader) number(low, high uint64) int64 {
	v := r.uvarint()
	if v < low || v > high {
		r.fail(errMalformed)
		return 0
	}
	return int64(v)
}

// string decodes what [AppendString] wrote. The result shares b's memory.
func (r *reader) string() string {
	s, rest, err := CutString(r.b)
	r.b = rest
	if err != nil {
		r.fail(err)
	}
	return s
}

// fixed copies the next len(dst) bytes to dst.
func (r *reader) fixed(dst []byte) {
	if len(r.b) < len(dst) {
		r.fail(errMalformed)
		return
	}
	r.b = r.b[copy(dst, r.b):]
}

// uvarint is a faster [binary.Uvarint]: it reads up to 8 bytes at once. The first byte whose
// highest bit is 0 ends the number. Three shifts then join the lower 7 bits of each byte.
func uvarint(b []byte) (uint64, int) {
	if len(b) > 0 && b[0] < 0x80 {
		return uint64(b[0]), 1
	}
	if len(b) >= 8 {
		x := binary.LittleEndian.Uint64(b)
		if stop := ^x & 0x8080808080808080; stop != 0 {
			x &= (stop ^ (stop - 1)) & 0x7f7f7f7f7f7f7f7f
			x = x&0x007f007f007f007f | x&0x7f007f007f007f00>>1
			x = x&0x00003fff00003fff | x&0x3fff00003fff0000>>2
			x = x&0x000000000fffffff | x&0x0fffffff00000000>>4
			return x, bits.TrailingZeros64(stop)/8 + 1
		}
	}
	return binary.Uvarint(b)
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
