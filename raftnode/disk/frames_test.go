package disk

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"testing"
)

func TestAWriteIsTornOnlyIfItCannotHaveBeenConfirmed(t *testing.T) {
	const sector = 512
	header := func(kind byte, number uint32) []byte {
		return binary.LittleEndian.AppendUint32([]byte{kind, 0, 0, 0}, number)
	}
	const payload = 3*sector - 2*frameHeaderSize
	entry := slices.Concat(header(frameEntry, payload), bytes.Repeat([]byte{0xAA}, payload))
	batch := slices.Concat(entry, header(frameEnd, crc32.Checksum(entry, castagnoli))) // three sectors
	with := func(b []byte, at int, change []byte) []byte { return slices.Concat(b[:at], change, b[at+len(change):]) }
	zeros := make([]byte, sector)

	for _, c := range []struct {
		name string
		rest []byte
		torn bool
	}{
		{"the last sector is missing", with(batch, 2*sector, zeros), true},
		{"the middle sector is missing", with(batch, sector, zeros), true},
		{"a sector is missing, but an intact batch follows", slices.Concat(with(batch, sector, zeros), batch), false},
		{"a byte of the entry has changed", with(batch, sector, []byte{0xAB}), false},
		{"a damaged length hides the end frame", with(batch, 0, header(frameEntry, 4*sector)), false},
		// This is a torn write, but it looks just like the previous case.
		{"the write stops at data that looks like an end frame",
			with(batch, 2*sector-frameHeaderSize, append(header(frameEnd, 7), zeros...)), false},
	} {
		if got := isTorn(slices.Concat(c.rest, zeros, zeros), 0, false); got != c.torn {
			t.Errorf("%s: isTorn = %v, want %v", c.name, got, c.torn)
		}
	}
}
