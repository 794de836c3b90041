package wire

import (
	"encoding/binary"
)

// maxNumber is the largest number that is decoded into an int64.
const maxNumber = 1 << 62

// CutString decodes the string at the start of b, encoded by [AppendString]. The string shares b's
// memory, so b must not change while the string is in use.
func CutString(b []byte) (s string, rest []byte, err error) {
	r := NewReader(b)
	s = r.Text()
	return s, r.Rest(), r.Err()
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
