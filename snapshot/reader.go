package snapshot

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"io"
)

// Reader reads one file from start to end. After an error, Next keeps returning that error.
//
// The file as a whole is verified only when Next returns io.EOF. Don't use any of its records
// before that.
type Reader struct {
	r      *bufio.Reader
	digest hash.Hash // covers all bytes before offset
	header Header
	offset int64        // offset of the next unread byte
	count  uint64       // records returned
	buf    bytes.Buffer // the current record with its head
	err    error
}

// NewReader reads and checks the header.
func NewReader(r io.Reader) (*Reader, error) {
	sr := &Reader{r: bufio.NewReaderSize(r, bufferSize), digest: sha256.New()}
	if err := sr.readHeader(); err != nil {
		return nil, err
	}
	return sr, nil
}

func (r *Reader) readHeader() error {
	var b [headerSize]byte
	if n, err := io.ReadFull(r.r, b[:]); err != nil {
		return r.readError(err, int64(n))
	}
	r.digest.Write(b[:])
	r.offset = headerSize

	le := binary.LittleEndian
	if string(b[:8]) != magic {
		return corrupt(0, "this is not an rlstore snapshot: its first bytes are %q", b[:8])
	}
	if got, want := le.Uint32(b[20:]), headerCRC(&b); got != want {
		return corrupt(0, "the header's checksum is %08x, its bytes give %08x", got, want)
	}
	if v := le.Uint16(b[8:]); v != formatVersion {
		return fmt.Errorf("snapshot: the file has format version %d, and this build reads only %d", v, formatVersion)
	}
	if b[11] != 0 || le.Uint16(b[14:]) != 0 {
		return corrupt(0, "reserved bytes of the header are not zero")
	}
	r.header = Header{
		Kind:    b[10],
		Version: le.Uint16(b[12:]),
		Group:   le.Uint32(b[16:]),
		Index:   le.Uint64(b[24:]),
		TimeNS:  le.Uint64(b[32:]),
	}
	return nil
}

// Header returns the header of the file.
func (r *Reader) Header() Header { return r.header }

// Next returns the next record. payload is valid until the next call. At the end of a file that is
// complete and undamaged, Next returns io.EOF.
func (r *Reader) Next() (typ uint8, payload []byte, err error) {
	if r.err != nil {
		return 0, nil, r.err
	}
	typ, payload, r.err = r.next()
	return typ, payload, r.err
}

// Each calls fn with all remaining records, and stops at the first error. It returns nil only if the file is
// complete and undamaged.
func (r *Reader) Each(fn func(typ uint8, payload []byte) error) error {
	for {
		typ, payload, err := r.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if err := fn(typ, payload); err != nil {
			return fmt.Errorf("snapshot of shard %d: record %d of type %d: %w", r.header.Group, r.count, typ, err)
		}
	}
}

func (r *Reader) next() (uint8, []byte, error) {
	r.buf.Reset()
	if err := r.fill(recordHeadSize); err != nil {
		return 0, nil, err
	}
	word := binary.LittleEndian.Uint32(r.buf.Bytes())
	typ, size := uint8(word), int(word>>8)
	if typ == footerType && size != footerSize {
		return 0, nil, corrupt(r.offset, "the footer has %d bytes, not %d", size, footerSize)
	}
	if err := r.fill(size); err != nil {
		return 0, nil, err
	}
	record := r.buf.Bytes()
	payload := record[recordHeadSize:]
	if got, want := binary.LittleEndian.Uint32(record[4:]), recordCRC(record[:4], payload); got != want {
		return 0, nil, corrupt(r.offset, "the record's checksum is %08x, its bytes give %08x", got, want)
	}
	if typ == footerType {
		return 0, nil, r.checkFooter(payload)
	}
	r.digest.Write(record)
	r.offset += int64(len(record))
	r.count++
	return typ, payload, nil
}

// fill appends the next n bytes to buf. buf grows only as they arrive, so a wrong length costs little memory.
func (r *Reader) fill(n int) error {
	if _, err := io.CopyN(&r.buf, r.r, int64(n)); err != nil {
		return r.readError(err, r.offset+int64(r.buf.Len()))
	}
	return nil
}

// checkFooter returns io.EOF if the footer matches the file and nothing follows it.
func (r *Reader) checkFooter(footer []byte) error {
	if n := binary.LittleEndian.Uint64(footer); n != r.count {
		return corrupt(r.offset, "the footer counts %d records; the file has %d", n, r.count)
	}
	if sum := r.digest.Sum(nil); !bytes.Equal(sum, footer[8:]) {
		return corrupt(r.offset, "the footer's digest is %x, the file's bytes give %x", footer[8:], sum)
	}
	r.offset += recordHeadSize + footerSize
	switch _, err := r.r.ReadByte(); err {
	case io.EOF:
		return io.EOF
	case nil:
		return corrupt(r.offset, "there are bytes after the footer")
	default:
		return fmt.Errorf("snapshot: read at byte %d: %w", r.offset, err)
	}
}

// readError wraps an error that occurred at byte end. A premature end of file counts as corruption.
func (r *Reader) readError(err error, end int64) error {
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return corrupt(r.offset, "the file ends too early, at byte %d", end)
	}
	return fmt.Errorf("snapshot: read at byte %d: %w", end, err)
}

// CorruptError says where a file is damaged. If Offset is 0, it may not be a snapshot at all. Unknown
// versions and errors from the underlying reader don't count as damage.
type CorruptError struct {
	Offset int64
	reason string
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("snapshot: corrupt at byte %d: %s", e.Offset, e.reason)
}

func corrupt(off int64, format string, args ...any) error {
	return &CorruptError{off, fmt.Sprintf(format, args...)}
}
