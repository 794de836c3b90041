package snapshot

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
)

// Writer writes one file from start to end. After an error, all later calls return that error, so it is
// enough to check the result of Close.
type Writer struct {
	buf    *bufio.Writer // writes to the file and the digest; after an error, every call returns that error
	digest hash.Hash     // of all bytes flushed from buf
	count  uint64        // records written
	size   int64         // bytes written, including those still in buf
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
	binary.LittleEndian.PutUint32(b[16:], h.Group)
	binary.LittleEndian.PutUint64(b[24:], h.Index)
	binary.LittleEndian.PutUint64(b[32:], h.TimeNS)
	binary.LittleEndian.PutUint32(b[20:], headerCRC(&b))

	sw := &Writer{digest: sha256.New(), size: headerSize}
	sw.buf = bufio.NewWriterSize(io.MultiWriter(w, sw.digest), bufferSize)
	_, sw.err = sw.buf.Write(b[:])
	return sw
}

// Record writes one record. typ is 1 to 255, and payload has at most [MaxRecord] bytes. Record
// doesn't keep payload.
func (w *Writer) Record(typ uint8, payload []byte) error {
	switch {
	case w.err != nil:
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
	w.buf.Flush() // completes the digest
	w.write(footerType, w.digest.Sum(binary.LittleEndian.AppendUint64(nil, w.count)))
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
	w.buf.Write(h[:])
	_, err := w.buf.Write(payload)
	return err
}
