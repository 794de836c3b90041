package snapshot

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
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
	KindArchive uint8 = 3 // the snapshots of all groups, see [ReadArchive]
)

// Header describes the state in a file.
type Header struct {
	Kind    uint8
	Version uint16 // of the content; each kind has its own
	Shard   uint32 // number of the Raft group
	Index   uint64 // last Raft index in this state
	TimeNS  uint64 // last cluster time in this state, nanoseconds
}

// Check returns an error unless h has the kind and shard of want, and its content version or an older one.
func (h Header) Check(want Header) error {
	switch {
	case h.Kind != want.Kind:
		return fmt.Errorf("snapshot: the file has a state of kind %d, not %d", h.Kind, want.Kind)
	case h.Version < 1 || h.Version > want.Version:
		return fmt.Errorf("%w: kind %d has content version %d, and this build reads only versions up to %d", ErrVersion, h.Kind, h.Version, want.Version)
	case h.Shard != want.Shard:
		return fmt.Errorf("snapshot: the file has the state of shard %d, not %d", h.Shard, want.Shard)
	}
	return nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// headerCRC skips the four bytes of the CRC itself.
func headerCRC(h *[headerSize]byte) uint32 {
	return crc32.Update(crc32.Checksum(h[:20], castagnoli), castagnoli, h[24:])
}

// Writer writes one file from start to end. After an error, all later calls return the same one, so
// a caller may check only that of Close.
type Writer struct {
	w      io.Writer
	buf    *bufio.Writer // to w and digest
	digest hash.Hash     // of all bytes flushed from buf
	count  uint64        // records written
	size   int64         // bytes written, with those in buf
	err    error
}

var errClosed = errors.New("snapshot: the writer is closed")

// NewWriter starts a file with the header h.
func NewWriter(w io.Writer, h Header) *Writer {
	var b [headerSize]byte
	copy(b[:], magic)
	binary.LittleEndian.PutUint16(b[8:], formatVersion)
	b[10] = h.Kind
	binary.LittleEndian.PutUint16(b[12:], h.Version)
	binary.LittleEndian.PutUint32(b[16:], h.Shard)
	binary.LittleEndian.PutUint64(b[24:], h.Index)
	binary.LittleEndian.PutUint64(b[32:], h.TimeNS)
	binary.LittleEndian.PutUint32(b[20:], headerCRC(&b))

	sw := &Writer{w: w, digest: sha256.New(), size: headerSize}
	sw.buf = bufio.NewWriterSize(io.MultiWriter(w, sw.digest), bufferSize)
	_, sw.err = sw.buf.Write(b[:])
	return sw
}

// Record writes one record. typ is 1 to 255, and payload has at most [MaxRecord] bytes. Record
// doesn't keep payload.
func (w *Writer) Record(typ uint8, payload []byte) error {
	if w.err != nil {
		return w.err
	}
	switch {
	case typ == footerType:
		w.err = errors.New("snapshot: record type 0 is reserved for the footer")
	case len(payload) > MaxRecord:
		w.err = fmt.Errorf("snapshot: a record has %d bytes, but may have only %d", len(payload), MaxRecord)
	default:
		w.err = w.write(typ, payload)
		w.count++
	}
	return w.err
}

// Close writes the footer and flushes everything to the underlying writer, which stays open.
// Without a successful Close, the file is corrupt.
func (w *Writer) Close() error {
	if w.err != nil {
		return w.err
	}
	if w.err = w.buf.Flush(); w.err != nil {
		return w.err
	}
	footer := binary.LittleEndian.AppendUint64(nil, w.count)
	footer = w.digest.Sum(footer)
	w.buf.Reset(w.w) // the digest does not cover the footer
	if w.err = w.write(footerType, footer); w.err != nil {
		return w.err
	}
	if w.err = w.buf.Flush(); w.err != nil {
		return w.err
	}
	w.buf, w.err = nil, errClosed
	return nil
}

// Size returns the size of the file so far, including what is still in the buffer.
func (w *Writer) Size() int64 { return w.size }

func (w *Writer) write(typ uint8, payload []byte) error {
	var h [recordHeadSize]byte
	binary.LittleEndian.PutUint32(h[:], uint32(typ)|uint32(len(payload))<<8)
	binary.LittleEndian.PutUint32(h[4:], recordCRC(h[:4], payload))
	w.size += int64(len(h) + len(payload))
	if _, err := w.buf.Write(h[:]); err != nil {
		return err
	}
	_, err := w.buf.Write(payload)
	return err
}

func recordCRC(head, payload []byte) uint32 {
	return crc32.Update(crc32.Checksum(head, castagnoli), castagnoli, payload)
}
