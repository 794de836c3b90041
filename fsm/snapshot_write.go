package fsm

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/snapshot"
)

// A snapshot of a bucket shard uses the snapshot package's file format. Its header has
// the index and the stamp of the last entry. Equal states have equal snapshots. The records, in
// this order:
//
//	1 meta, once:
//	    uvarint sweep cursor; uvarint slot map version;
//	    uvarint number of owned ranges, each u16 first slot, u16 last slot;
//	    varint offset of the time of day;
//	    uvarint limit of the bucket memory, if there is one
//	2 sets, one per record, sorted by their bytes and numbered from 0:
//	    the bytes of api.AppendSetInfo
//	3 buckets, many per record, sorted by hash, policy and key; each:
//	    uvarint number of the set; uvarint age: the stamp of the header minus
//	    that of the bucket; uvarint length, key; for each limit: varint tokens,
//	    uvarint extra, and for a sliding window uvarint next, see level
//	4 request ids, many per record, oldest first: see dedup.go
//	5 sessions, one per record, least recently used first:
//	    16 bytes id; uvarint stamp of the last use; uvarint acked;
//	    u64 caller, if there is one
//	6 answers, one per record, after their session, sorted by sequence number:
//	    uvarint sequence number; the reply
//	7 holds, many per record, sorted by id: see hold_snapshot.go
//	8 settled holds, many per record, oldest first: see hold_snapshot.go
//	9 restores, once if there was one: uvarint id of the last one that ended;
//	    uvarint id of the one in progress, or 0
//	10 a part of the restore in progress
const (
	recMeta    = 1
	recSet     = 2
	recBuckets = 3
	recDedup   = 4
	recSession = 5
	recAnswer  = 6
	recHolds   = 7
	recSettled = 8
	recLoading = 9
	recPart    = 10

	recordFill = 32 << 10 // bytes after which a record with many items ends
)

// Capture is the state as of one entry. It shares memory with the machine. Until Release, the
// machine copies what it changes.
type Capture struct {
	m      *Buckets
	st     state // without tables
	broken error

	sets         []*set
	pages        [][]*page
	buckets      int
	chunks       [][]byte
	dedupFrom    uint32 // offset of the first record in chunks[0]
	dedupIDs     int
	sessions     []*session
	holds        []*hold
	settled      [][]settledHold
	settledFrom  int // index of the oldest settled hold in ends[0]
	settledCount int
	cow          *cow
}

// Capture returns the current state, for [Capture.WriteTo]. Call it on the goroutine that applies.
// It copies a pointer for each KiB of buckets, each session and each hold.
func (m *Buckets) Capture() *Capture {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := &Capture{
		m:            m,
		st:           state{format: m.format, index: m.index, stamp: m.stamp, cursor: m.cursor, owned: m.owned, offset: m.offset, maxMemory: m.maxMemory, loading: m.loading},
		broken:       m.broken,
		sets:         slices.Clone(m.sets.byID),
		pages:        m.table.pageList(),
		buckets:      m.table.n,
		chunks:       slices.Clone(m.dedup.chunks),
		dedupIDs:     m.dedup.n,
		sessions:     m.sessions.list(),
		holds:        m.holds.list(),
		settled:      slices.Clone(m.holds.settled.chunks),
		settledFrom:  int(m.holds.settled.head % settledChunk),
		settledCount: m.holds.settled.len(),
		cow:          m.table.cow,
	}
	if m.dedup.n > 0 {
		c.dedupFrom = m.dedup.ring[m.dedup.head].off
	}
	c.cow.capture()
	return c
}

// Release ends the sharing of memory. Call it once, from any goroutine.
func (c *Capture) Release() {
	c.m.mu.Lock()
	defer c.m.mu.Unlock()
	c.cow.release()
	c.pages, c.chunks, c.sessions, c.holds, c.settled = nil, nil, nil, nil, nil
}

// WriteTo writes the snapshot. It may run while the machine applies.
func (c *Capture) WriteTo(w io.Writer) (int64, error) {
	sw := snapshot.NewWriter(w, snapshot.Header{
		Kind: snapshot.KindBuckets, Version: uint16(c.st.format),
		Shard: c.m.shard, Index: c.st.index, TimeNS: c.st.stamp,
	})
	err := c.write(sw)
	return sw.Size(), err
}

// write writes all records. w keeps its first error, so only Close needs a check.
func (c *Capture) write(w *snapshot.Writer) error {
	if c.broken != nil {
		return fmt.Errorf("fsm: there is no snapshot of a machine that has failed: %w", c.broken)
	}
	sorted := slices.DeleteFunc(slices.Clone(c.sets), func(s *set) bool { return s == nil })
	slices.SortFunc(sorted, func(a, b *set) int { return bytes.Compare(a.encoded, b.encoded) })
	number := make([]uint32, len(c.sets)) // by id
	for i, s := range sorted {
		number[s.id] = uint32(i)
	}

	owned := c.st.owned.ranges(c.m.shard)
	meta := binary.AppendUvarint(nil, c.st.cursor)
	meta = binary.AppendUvarint(meta, c.st.owned.version)
	meta = binary.AppendUvarint(meta, uint64(len(owned)))
	for _, r := range owned {
		meta = binary.LittleEndian.AppendUint16(meta, r.From)
		meta = binary.LittleEndian.AppendUint16(meta, r.To)
	}
	meta = binary.AppendVarint(meta, c.st.offset)
	if c.st.maxMemory != 0 {
		meta = binary.AppendUvarint(meta, uint64(c.st.maxMemory))
	}
	w.Record(recMeta, meta)
	for _, s := range sorted {
		w.Record(recSet, s.encoded)
	}
	if err := c.bucketRecords(number, &itemWriter{typ: recBuckets, w: w}); err != nil {
		return err
	}
	if err := c.dedupRecords(number, &itemWriter{typ: recDedup, w: w}); err != nil {
		return err
	}
	c.sessionRecords(w)
	c.holdRecords(number, &itemWriter{typ: recHolds, w: w})
	c.settledRecords(&itemWriter{typ: recSettled, w: w})
	c.loadingRecords(w)
	return w.Close()
}

// itemWriter puts many small items into each record.
type itemWriter struct {
	typ uint8
	buf []byte
	w   *snapshot.Writer
}

func (f *itemWriter) endItem() {
	if len(f.buf) >= recordFill {
		f.flush()
	}
}

func (f *itemWriter) flush() {
	if len(f.buf) > 0 {
		f.w.Record(f.typ, f.buf)
		f.buf = f.buf[:0]
	}
}

func (c *Capture) bucketRecords(number []uint32, f *itemWriter) error {
	type item struct {
		hash uint64
		set  *set
		rec  []byte
	}
	var items []item
	view := sets{byID: c.sets}
	var b bucket
	n := 0
	for _, pages := range c.pages {
		items = items[:0]
		for _, p := range pages {
			for r := range p.records {
				if b.load(r, &view, c.st.stamp) == ResetNone {
					items = append(items, item{b.set.bucketHash(api.Hash(string(recordKey(r)))), b.set, r})
				}
			}
		}
		slices.SortFunc(items, func(x, y item) int {
			return cmp.Or(cmp.Compare(x.hash, y.hash), cmp.Compare(x.set.keyspace, y.set.keyspace),
				bytes.Compare(recordKey(x.rec), recordKey(y.rec)))
		})
		n += len(items)
		for _, it := range items {
			b.load(it.rec, &view, c.st.stamp)
			f.buf = binary.AppendUvarint(f.buf, uint64(number[it.set.id]))
			f.buf = binary.AppendUvarint(f.buf, c.st.stamp-b.at.now)
			f.buf = api.AppendBytes(f.buf, recordKey(it.rec))
			for i := range it.set.limits {
				f.buf = binary.AppendVarint(f.buf, b.levels[i].tokens)
				f.buf = binary.AppendUvarint(f.buf, b.levels[i].extra)
				if it.set.limits[i].algorithm == api.SlidingWindow {
					f.buf = binary.AppendUvarint(f.buf, b.levels[i].next)
				}
			}
			f.endItem()
		}
	}
	if n != c.buckets {
		return fmt.Errorf("fsm: %d of %d buckets are damaged, so there is no snapshot", c.buckets-n, c.buckets)
	}
	f.flush()
	return nil
}

func (c *Capture) dedupRecords(number []uint32, f *itemWriter) error {
	var res api.Result
	left := c.dedupIDs
	from := c.dedupFrom
	for _, chunk := range c.chunks {
		for rest := chunk[from:]; left > 0 && len(rest) > 0; left-- {
			size := decodeRemembered(rest, &res)
			if size == 0 {
				return errors.New("fsm: a stored request id is damaged")
			}
			f.buf = binary.LittleEndian.AppendUint32(f.buf, number[binary.LittleEndian.Uint32(rest)])
			f.buf = append(f.buf, rest[4:size]...)
			rest = rest[size:]
			f.endItem()
		}
		from = 0
	}
	f.flush()
	return nil
}

func (c *Capture) sessionRecords(w *snapshot.Writer) {
	var buf []byte
	for _, s := range c.sessions {
		buf = append(buf[:0], s.id[:]...)
		buf = binary.AppendUvarint(buf, s.last)
		buf = binary.AppendUvarint(buf, s.acked)
		if s.caller != 0 {
			buf = binary.LittleEndian.AppendUint64(buf, s.caller)
		}
		w.Record(recSession, buf)
		for _, r := range s.replies {
			buf = binary.AppendUvarint(buf[:0], r.seq)
			buf = append(buf, r.reply...)
			w.Record(recAnswer, buf)
		}
	}
}
