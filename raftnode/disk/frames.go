package disk

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"iter"
)

// A raft-wal log file has a 32-byte header, then frames, then zeros. A frame has an 8-byte header, with its
// kind and a number, and a payload that is padded to a multiple of 8:
//
//	1  an entry; the number is its length
//	2  the index of a file that is full; the number is its length
//	3  the end of a batch; the number is the CRC-32C of everything since the previous batch
const (
	fileHeaderSize  = 32
	frameHeaderSize = 8

	frameEntry = 1
	frameIndex = 2
	frameEnd   = 3
)

type frame struct {
	kind    byte // 0 if there is no frame
	number  uint32
	payload int // where its payload begins in the file
	next    int // where the next frame begins
}

// frameAt reads the header of a frame.
func frameAt(b []byte, at int) frame {
	f := frame{kind: b[at], number: binary.LittleEndian.Uint32(b[at+4:]), payload: at + frameHeaderSize}
	f.next = f.payload
	if b[at+1]|b[at+2]|b[at+3] != 0 || f.kind > frameEnd {
		f.kind = 0
	}
	if f.kind != frameEnd {
		f.next += (int(f.number) + 7) &^ 7
	}
	return f
}

// frames yields the frames of a log file, and stops at the first invalid one.
func frames(b []byte) iter.Seq[frame] {
	return func(yield func(frame) bool) {
		for at := fileHeaderSize; at+frameHeaderSize <= len(b); {
			f := frameAt(b, at)
			if f.kind == 0 || f.next > len(b) || !yield(f) {
				return
			}
			at = f.next
		}
	}
}

// intactPrefix describes a log file up to the end of its last intact batch.
type intactPrefix struct {
	end         int    // offset just past that batch
	entries     uint64 // number of entries
	indexOffset uint64 // offset of the index's payload if the file is full, else 0
}

func readIntactPrefix(b []byte) (intact intactPrefix) {
	next := intactPrefix{}
	for f := range frames(b) {
		switch f.kind {
		case frameEntry:
			next.entries++
		case frameIndex:
			next.indexOffset = uint64(f.payload)
		case frameEnd:
			if crc32.Checksum(b[intact.end:f.payload-frameHeaderSize], castagnoli) != f.number {
				return intact
			}
			next.end = f.next
			intact = next
		}
	}
	return intact
}

// isTorn reports whether rest, the bytes after a log file's last intact batch, is an unfinished write
// rather than damage. An unfinished write was never confirmed, so it is safe to drop. offset is where
// rest starts in the file.
//
// The file had only zeros there, and disks write whole sectors, in any order. So an unfinished
// write lacks its last frame, or has a sector of zeros. Take a batch of three sectors:
//
//	entries | entries | zeros     unfinished
//	entries | zeros   | end       unfinished
//	entries | garbage | end       damage
//
// If an intact batch follows, it is damage, because a write starts only when the one before is on disk. With holes,
// that wasn't so, and only the sector of zeros decides.
//
// A damaged length could hide an end frame, so isTorn looks for one everywhere, even inside entries. If an
// unfinished write happens to stop at data that looks like one, it counts as damage. That is the safe
// mistake: the node copies the shard from its leader.
func isTorn(rest []byte, offset int, holes bool) bool {
	last := 0 // offset just past the last end frame
	for at := 0; at+frameHeaderSize <= len(rest); at += frameHeaderSize {
		if f := frameAt(rest, at); f.kind == frameEnd {
			if last > 0 && crc32.Checksum(rest[last:at], castagnoli) == f.number {
				return holes && hasZeroSector(rest[:last], offset)
			}
			last = f.next
		}
	}
	return last == 0 || !isZero(rest[last:]) || hasZeroSector(rest[:last], offset)
}

// hasZeroSector reports whether b, which starts at offset in its file, has only zeros in one of its sectors.
func hasZeroSector(b []byte, offset int) bool {
	const sector = 512
	for from := 0; from < len(b); {
		to := min(from+sector-(offset+from)%sector, len(b))
		if isZero(b[from:to]) {
			return true
		}
		from = to
	}
	return false
}

// isZero sees the unused megabytes of each log when a node starts. Count reads many bytes at a time.
func isZero(b []byte) bool { return bytes.Count(b, []byte{0}) == len(b) }
