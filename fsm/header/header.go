// Package header encodes the first 16 bytes of every log entry:
//
//	off  size  field (little-endian)
//	  0     1  format, 1 to [Newest]
//	  1     1  kind: below 64 for bucket shards, from 64 on for the catalog
//	  2     2  0
//	  4     4  CRC-32C of the rest of the entry
//	  8     8  timestamp: cluster time, nanoseconds
//	 16        body; its layout depends on the kind
//
// If a state machine encounters an unknown format, an unknown kind or a wrong checksum, its replica stops. It must
// never skip an entry, because it would then diverge from the other replicas.
package header

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Size is the length of a header in bytes.
const Size = 16

// Newest is the latest format that this build knows for entries, snapshots and messages between nodes. The
// build also reads all older formats. docs/decisions/0021-formats.md says how to add one. Only tests change
// this variable.
var Newest uint8 = 13

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Begin appends a header to dst, which must be empty. Call [Seal] when the entry is complete.
//
// Every entry starts in format 1, because its writer doesn't know which format the cluster uses. The replica that
// proposes the entry sets the real format with [SetFormat].
func Begin(dst []byte, kind uint8) []byte {
	return append(dst, formats.First, kind, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0)
}

// Seal writes the timestamp and the checksum to the header, and returns the entry. From then on, only [SetFormat]
// may change it.
func Seal(entry []byte, timestamp uint64) []byte {
	binary.LittleEndian.PutUint64(entry[8:], timestamp)
	binary.LittleEndian.PutUint32(entry[4:], checksum(entry))
	return entry
}

// Format returns the format of an entry.
func Format(entry []byte) uint8 { return entry[0] }

// Kind returns the kind of an entry without checking it, or 0 if the entry is too short.
func Kind(entry []byte) uint8 {
	if len(entry) < Size {
		return 0
	}
	return entry[1]
}

// SetFormat changes the format of a sealed entry.
func SetFormat(entry []byte, format uint8) {
	if entry[0] != format {
		entry[0] = format
		binary.LittleEndian.PutUint32(entry[4:], checksum(entry))
	}
}

// CheckFormat returns an error if this build doesn't know a format.
func CheckFormat(format uint8) error {
	if format < formats.First || format > Newest {
		return fmt.Errorf("fsm: the data has format %d, and this build knows only formats up to %d: "+
			"it was written by a newer rlstore", format, Newest)
	}
	return nil
}

// Open checks the format and the checksum of an entry, but not its kind. body aliases entry.
func Open(entry []byte) (kind uint8, timestamp uint64, body []byte, err error) {
	if len(entry) < Size {
		return 0, 0, nil, fmt.Errorf("fsm: the entry has only %d bytes, fewer than a header", len(entry))
	}
	if got, want := binary.LittleEndian.Uint32(entry[4:]), checksum(entry); got != want {
		return 0, 0, nil, fmt.Errorf("fsm: the entry's checksum is %08x, its bytes give %08x", got, want)
	}
	if err := CheckFormat(Format(entry)); err != nil {
		return 0, 0, nil, err
	}
	if entry[2] != 0 || entry[3] != 0 {
		return 0, 0, nil, fmt.Errorf("fsm: reserved bytes of the entry are %#02x %#02x, not 0", entry[2], entry[3])
	}
	return entry[1], binary.LittleEndian.Uint64(entry[8:]), entry[Size:], nil
}

// checksum skips the four bytes of the checksum itself.
func checksum(entry []byte) uint32 {
	return crc32.Update(crc32.Checksum(entry[:4], castagnoli), castagnoli, entry[8:])
}
