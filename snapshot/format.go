package snapshot

import (
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"io"
)

const (
	magic         = "RLSNAP\r\n"
	formatVersion = 1

	headerSize     = 40
	recordHeadSize = 8
	footerSize     = 8 + sha256.Size // without the head
	footerType     = 0

	bufferSize = 256 << 10
)

// MaxRecord is the largest payload of a record, in bytes.
const MaxRecord = 1<<24 - 1

// Kinds of state in a file.
const (
	KindBuckets uint8 = 1 // one shard's buckets
	KindCatalog uint8 = 2 // policies and slot map
	KindBackup  uint8 = 3 // the snapshots of all groups, see [ReadBackup]
)

// Header describes the state in a file.
type Header struct {
	Kind    uint8
	Version uint16 // of the content; each kind has its own
	Group   uint32 // number of the Raft group
	Index   uint64 // last Raft index in this state
	TimeNS  uint64 // last cluster time in this state, nanoseconds
}

// Check returns an error unless h matches want's kind and group, and its version is no newer than want's.
func (h Header) Check(want Header) error {
	switch {
	case h.Kind != want.Kind:
		return fmt.Errorf("snapshot: the file has a state of kind %d, not %d", h.Kind, want.Kind)
	case h.Version < 1 || h.Version > want.Version:
		return fmt.Errorf("snapshot: kind %d has content version %d, and this build reads only versions up to %d",
			h.Kind, h.Version, want.Version)
	case h.Group != want.Group:
		return fmt.Errorf("snapshot: the file has the state of shard %d, not %d", h.Group, want.Group)
	}
	return nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// headerCRC skips the four bytes of the CRC itself.
func headerCRC(h *[headerSize]byte) uint32 {
	return crc32.Update(crc32.Checksum(h[:20], castagnoli), castagnoli, h[24:])
}

func recordCRC(head, payload []byte) uint32 {
	return crc32.Update(crc32.Checksum(head, castagnoli), castagnoli, payload)
}

// Capture is the state of a group at one index. It can be written while the group applies more
// entries.
type Capture interface {
	io.WriterTo
	Release()
}
