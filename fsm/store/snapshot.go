package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// A snapshot numbers its sets from 0, sorted by their bytes and their format. A bucket or a parked level in it:
//
//	uvarint  number of its set
//	uvarint  age: the timestamp of the header minus the bucket's timestamp
//	uvarint  length of the key, and its bytes
//	for each limit:
//	           the words of algorithm.Limit.Pack, the first as a varint and the others as uvarints
//	  uvarint  excess, unless the set has the rules of formats 1 and 2
//	  uvarint  for a month, from format 5 on: the length of algorithm.Level.AppendMoves, and its bytes; 0 without moves
//	  u8       for a long sliding window: 1 if algorithm.Limit.AppendLog follows, or else 0
//	uvarint  revision, if the set is shared

// Capture is a store as of one entry. It shares memory with the store. Until Release, the store copies what it changes.
// Another goroutine may write it meanwhile.
type Capture struct {
	Facts
	TagsOverflowed bool

	sets    []*bucket.Set // by id
	numbers []uint32      // in the snapshot, by id
	tables  [shelves]*table.Capture
	holds   []*bucket.Hold
}

// Capture returns the current state. It copies a pointer for each 4 KiB of buckets, each set and each hold.
func (st *Store) Capture() *Capture {
	c := &Capture{Facts: st.Facts, TagsOverflowed: st.TagsOverflowed, sets: slices.Clone(st.Sets.byID), holds: st.Holds.All()}
	for _, shelf := range Shelves {
		c.tables[shelf] = st.tables[shelf].Capture()
	}
	return c
}

// Release stops sharing memory with the store. It changes the store, so it needs the same lock.
func (c *Capture) Release() {
	for _, t := range c.tables {
		t.Release()
	}
}

// NumberSets returns the sets in the order of their numbers. Call it before the methods that write something.
func (c *Capture) NumberSets() []*bucket.Set {
	sorted := slices.DeleteFunc(slices.Clone(c.sets), func(s *bucket.Set) bool { return s == nil })
	slices.SortFunc(sorted, func(a, b *bucket.Set) int {
		return cmp.Or(bytes.Compare(a.Encoded, b.Encoded), cmp.Compare(a.Format, b.Format))
	})
	c.numbers = make([]uint32, len(c.sets))
	for i, s := range sorted {
		c.numbers[s.ID] = uint32(i)
	}
	return sorted
}

// AppendEdition appends a reference to a set: u32 its number, and uvarint the revision if the set is shared.
func (c *Capture) AppendEdition(dst []byte, setID uint32, revision uint64) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, c.numbers[setID])
	return appendRevision(dst, bucket.Edition{Set: c.sets[setID], Revision: revision})
}

func appendRevision(dst []byte, e bucket.Edition) []byte {
	if e.Set.IsShared() {
		return binary.AppendUvarint(dst, e.Revision)
	}
	return dst
}

// capturedRecord is an intact record with what it is sorted by.
type capturedRecord struct {
	hash uint64
	set  *bucket.Set
	rec  table.Record
}

func compareRecords(x, y capturedRecord) int {
	if x.hash != y.hash {
		return cmp.Compare(x.hash, y.hash)
	}
	return cmp.Or(
		cmp.Compare(x.set.Keyspace, y.set.Keyspace),
		cmp.Compare(x.rec.Key(), y.rec.Key()),
		bytes.Compare(x.set.Encoded, y.set.Encoded), // a key may have several parked levels
	)
}

// WriteRecords passes each record of a shelf to write, sorted by hash, policy and key. The bytes are valid only during
// the call. It fails if any record is corrupt.
func (c *Capture) WriteRecords(shelf Shelf, write func(item []byte)) error {
	var records []capturedRecord
	var b bucket.Bucket
	var buf []byte
	sets, intact := Sets{byID: c.sets}, 0
	for _, stripe := range c.tables[shelf].Stripes {
		records = records[:0]
		for rec := range stripe.Records {
			if unpack(&b, rec, sets.Get(rec.SetID()), c.Timestamp) == Intact {
				records = append(records, capturedRecord{b.Set.BucketHashOf(rec.Key()), b.Set, rec})
			}
		}
		slices.SortFunc(records, compareRecords)
		intact += len(records)
		for _, r := range records {
			unpack(&b, r.rec, r.set, c.Timestamp)
			buf = c.appendRecord(buf[:0], &b, r.rec)
			write(buf)
		}
	}
	if total := c.tables[shelf].Len; intact != total {
		return fmt.Errorf("fsm: %d of %d buckets are damaged, so no snapshot was written", total-intact, total)
	}
	return nil
}

// appendRecord appends a record that was unpacked into b.
func (c *Capture) appendRecord(dst []byte, b *bucket.Bucket, rec table.Record) []byte {
	dst = binary.AppendUvarint(dst, uint64(c.numbers[b.Set.ID]))
	dst = binary.AppendUvarint(dst, c.Timestamp-b.At.Timestamp)
	dst = codec.AppendString(dst, rec.Key())
	words := rec.Words()
	for i := range b.Set.Limits {
		l := &b.Set.Limits[i]
		dst = binary.AppendVarint(dst, int64(binary.LittleEndian.Uint64(words)))
		for w := 1; w < l.Words(); w++ {
			dst = binary.AppendUvarint(dst, binary.LittleEndian.Uint64(words[w*wordSize:]))
		}
		words = words[l.Words()*wordSize:]
		if !l.Legacy {
			dst = binary.AppendUvarint(dst, uint64(b.Levels[i].Excess))
		}
		if l.IsMovable() {
			dst = appendMoves(dst, &b.Levels[i])
		}
		if l.IsLong() && b.Levels[i].HasLog() {
			dst = l.AppendLog(append(dst, 1), &b.Levels[i], b.At.Timestamp)
		} else if l.IsLong() {
			dst = append(dst, 0)
		}
	}
	return appendRevision(dst, b.Edition)
}

func appendMoves(dst []byte, level *algorithm.Level) []byte {
	var words []byte
	if level.HasMoves() {
		words = level.AppendMoves(nil)
	}
	return append(binary.AppendUvarint(dst, uint64(len(words))), words...)
}

func readMoves(r *codec.Reader, level *algorithm.Level) {
	if words := r.Bytes(r.Uvarint()); len(words) > 0 {
		if rest, ok := level.CutMoves(words); !ok || len(rest) > 0 {
			r.Fail(codec.ErrMalformed)
		}
	}
}

// Reader fills a store from one snapshot. A backup can be forged, so it rejects what the tables can't store. Its methods
// report malformed input to their [codec.Reader].
type Reader struct {
	Store *Store
	sets  []*bucket.Set // by number
}

// ReadSet adds the set with the next number.
func (sr *Reader) ReadSet(encoded []byte, format uint8) error {
	e, err := sr.Store.Sets.Intern(string(encoded), format)
	sr.sets = append(sr.sets, e.Set)
	return err
}

// set returns the set with number n, or nil if there is none.
func (sr *Reader) set(n uint64) *bucket.Set {
	if n >= uint64(len(sr.sets)) {
		return nil
	}
	return sr.sets[n]
}

// ReadEdition is the inverse of [Capture.AppendEdition]. The set is nil if the input is malformed.
func (sr *Reader) ReadEdition(r *codec.Reader) bucket.Edition {
	s := sr.set(r.Fixed(4))
	if s == nil {
		r.Fail(codec.ErrMalformed)
		return bucket.Edition{}
	}
	return readRevision(r, s)
}

func readRevision(r *codec.Reader, s *bucket.Set) bucket.Edition {
	if s.IsShared() {
		return bucket.Edition{Set: s, Revision: r.Uvarint()}
	}
	return bucket.Edition{Set: s, Revision: s.OwnRevision}
}

// ReadRecord reads what [Capture.WriteRecords] has written into b, and reports whether it is valid. The caller stores it.
func (sr *Reader) ReadRecord(r *codec.Reader, shelf Shelf, b *bucket.Bucket) (ok bool) {
	s, timestamp, key := sr.set(r.Uvarint()), sr.Store.Timestamp-r.Uvarint(), r.Text()
	if !isStorable(s, key) || shelf == Parked && IsOverflowKey(key) {
		r.Fail(codec.ErrMalformed)
		return false
	}
	var buf [algorithm.MaxWords * wordSize]byte
	for i := range s.Limits {
		l, level := &s.Limits[i], &b.Levels[i]
		words := binary.LittleEndian.AppendUint64(buf[:0], uint64(r.Varint()))
		for range l.Words() - 1 {
			words = binary.LittleEndian.AppendUint64(words, r.Uvarint())
		}
		l.Unpack(level, timestamp, words)
		if !l.Legacy {
			level.Excess = r.Number(0, algorithm.MaxBurst)
		}
		if l.IsMovable() {
			readMoves(r, level)
		}
		if l.IsLong() && r.Number(0, 1) == 1 {
			l.ReadLog(r, level, timestamp)
		}
	}
	b.Begin(readRevision(r, s), timestamp)
	b.Key, b.Place = key, table.Place{Hash: s.BucketHashOf(key)}
	return r.Err() == nil
}

// isStorable reports whether the table can store a bucket with this set and key.
func isStorable(s *bucket.Set, key string) bool {
	if s == nil || s.Problem != nil || !validKeyLen(key) {
		return false
	}
	return !s.Pooled || s.Warnings == nil || validKeyLen(bucket.KeyInSlotOfPool(s.Policy))
}

func validKeyLen(key string) bool { return 1 <= len(key) && len(key) <= api.MaxKey }
