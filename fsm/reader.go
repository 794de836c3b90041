package fsm

import (
	"encoding/binary"
	"errors"

	"github.com/rlstore/rlstore/api"
)

var errShort = errors.New("it is too short, or a number is out of range")

// reader decodes fields from the start of b. After an invalid field, bad is true and all further reads
// return zero values.
type reader struct {
	b   []byte
	bad bool
}

func (r *reader) fail() { r.b, r.bad = nil, true }

// end returns an error unless all of b was read.
func (r *reader) end() error {
	if r.bad || len(r.b) > 0 {
		return errShort
	}
	return nil
}

// bytes returns the next n bytes, which alias b.
func (r *reader) bytes(n uint64) []byte {
	if n > uint64(len(r.b)) {
		r.fail()
		return nil
	}
	v := r.b[:n]
	r.b = r.b[n:]
	return v
}

// fixed reads a little-endian integer of n bytes.
func (r *reader) fixed(n uint64) (v uint64) {
	for i, b := range r.bytes(n) {
		v |= uint64(b) << (8 * i)
	}
	return v
}

func (r *reader) uvarint() uint64 {
	v, rest, err := api.CutUvarint(r.b)
	if err != nil {
		r.fail()
		return 0
	}
	r.b = rest
	return v
}

func (r *reader) varint() int64 {
	v, n := binary.Varint(r.b)
	if n <= 0 {
		r.fail()
		return 0
	}
	r.b = r.b[n:]
	return v
}

// text reads a length-prefixed string, which aliases b.
func (r *reader) text() string {
	s, rest, err := api.CutString(r.b)
	if err != nil {
		r.fail()
		return ""
	}
	r.b = rest
	return s
}
