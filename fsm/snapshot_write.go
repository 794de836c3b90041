package fsm

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/fsm/internal/queue"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/outbox"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/internal/codec"
	"github.com/rlstore/rlstore/snapshot"
)

// A snapshot of a bucket shard uses the snapshot package's file format. Its header holds
// the index and the stamp of the last entry. Equal states have equal snapshots. The records, in
// this order:
//
//	1 meta, once:
//	    uvarint sweep cursor; uvarint slot map version;
//	    uvarint number of owned ranges, each u16 first slot, u16 last slot;
//	    varint offset of the time of day;
//	    uvarint limit of the bucket memory, if there is one
//	2, 11, 12 sets, one per record, sorted by their bytes and type, and numbered from 0:
//	    the bytes of wire.AppendLimitSet. Type 2 has the rules of formats 1 and 2, type 11
//	    those of format 3, and type 12 those of format 4 and the revision 0
//	3 buckets, many per record, sorted by hash, policy and key; each:
//	    uvarint number of the set; uvarint age: the stamp of the header minus
//	    the bucket's stamp; uvarint length, key; for each limit, the words of
//	    algorithm.Limit.Pack, the first as a varint and the others as uvarints,
//	    and unless the set has type 2, uvarint excess; if it has type 12, uvarint revision
//	4 request ids, many per record, oldest first; each:
//	    u32 number of the set; if it has type 12, uvarint revision; the bytes of [retries.IDs]
//	5 sessions, one per record, least recently used first: see [retries.Session.Append]
//	6 replies, one per record, after their session, sorted by sequence number:
//	    uvarint sequence number; the reply, which continues in the next record if it doesn't fit
//	7 holds, many per record, sorted by id: see hold_snapshot.go
//	8 settled holds, many per record, oldest first: see [holds.Settled.Append]
//	9 restores, at most once: uvarint id of the last one that replaced the buckets;
//	    uvarint id of the one in progress, or 0
//	10 a chunk of the restore in progress
//
// From format 4 on:
//
//	13 the sweep cursor of the parked levels, once: uvarint
//	14 parked levels, many per record: like buckets
//	15 the ledger, many items per record: see package ledger
//	16 the erased spans, if there are any; each: uvarint first slot, last slot, from, until
//	17 empty, if a key with a tag may have used an overflow bucket
//	18 the [WebhookState], unless it is zero: uvarint revision, seed, dropped warnings, stamp of the last drop
//	19 the outbox, many per record, in its order; each: uvarint length, [outbox.Message]
const (
	recMeta           = 1
	recLegacySet      = 2
	recBuckets        = 3
	recRequestIDs     = 4
	recSession        = 5
	recReply          = 6
	recHolds          = 7
	recSettled        = 8
	recRestore        = 9
	recChunk          = 10
	recFormat3Set     = 11
	recSet            = 12
	recParkedCursor   = 13
	recParked         = 14
	recLedger         = 15
	recErased         = 16
	recTagsOverflowed = 17
	recWebhook        = 18
	recOutbox         = 19

	flushRecordAt = 32 << 10 // size at which a multi-item record is flushed
)

// Capture is the state as of one entry. It shares memory with the machine. Until Release, the
// machine copies what it changes.
type Capture struct {
	metadata
	m      *Machine
	broken error

	sets       []*limitSet
	buckets    *table.Capture
	parked     *table.Capture
	ledger     *ledger.Capture
	outbox     []outbox.Item
	requestIDs []queue.Queue[retries.Saved]
	sessions   []*retries.Session
	holds      []*hold
	settled    queue.Queue[holds.Settled]
	erased     erasedSpans

	tagsOverflowed bool
}

// Capture returns the current state, for [Capture.WriteTo]. It may be called from any goroutine.
// It copies a pointer for each 4 KiB of buckets, each session, each hold and each warning.
func (m *Machine) Capture() *Capture {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &Capture{
		m:          m,
		metadata:   m.metadata,
		broken:     m.broken,
		sets:       slices.Clone(m.sets.byID),
		buckets:    m.table.Capture(),
		parked:     m.parked.Capture(),
		ledger:     m.ledger.Capture(),
		outbox:     m.outbox.All(),
		requestIDs: m.requestIDs.Capture(),
		sessions:   m.sessions.Capture(),
		holds:      m.holds.All(),
		settled:    m.settled.Capture(),
		erased:     m.erased,

		tagsOverflowed: m.tagsOverflowed,
	}
}

// Release stops sharing memory with the machine. Call it once, from any goroutine.
func (c *Capture) Release() {
	c.m.mu.Lock()
	defer c.m.mu.Unlock()
	c.buckets.Release()
	c.parked.Release()
	c.ledger.Release()
	*c = Capture{}
}

// WriteTo writes the snapshot. It may run concurrently with [Machine.Apply].
func (c *Capture) WriteTo(w io.Writer) (int64, error) {
	sw := snapshot.NewWriter(w, snapshot.Header{
		Kind: snapshot.KindBuckets, Version: uint16(c.format),
		Group: c.m.shard, Index: c.index, TimeNS: c.stamp,
	})
	err := c.write(sw)
	return sw.Size(), err
}

// write writes all records. w keeps its first error, so only Close needs a check.
func (c *Capture) write(w *snapshot.Writer) error {
	if c.broken != nil {
		return fmt.Errorf("fsm: cannot take a snapshot after a failure: %w", c.broken)
	}
	sorted := slices.DeleteFunc(slices.Clone(c.sets), func(s *limitSet) bool { return s == nil })
	slices.SortFunc(sorted, func(a, b *limitSet) int {
		return cmp.Or(bytes.Compare(a.encoded, b.encoded), cmp.Compare(a.format, b.format))
	})
	numberOfSet := make([]uint32, len(c.sets)) // by id
	for i, s := range sorted {
		numberOfSet[s.id] = uint32(i)
	}

	c.writeMeta(w)
	for _, s := range sorted {
		w.Record(setRecords[s.format], s.encoded)
	}
	if err := c.writeBuckets(c.buckets, numberOfSet, &itemWriter{typ: recBuckets, w: w}); err != nil {
		return err
	}
	c.writeRequestIDs(numberOfSet, &itemWriter{typ: recRequestIDs, w: w})
	c.writeSessions(w)
	c.writeHolds(numberOfSet, &itemWriter{typ: recHolds, w: w})
	c.writeSettledHolds(&itemWriter{typ: recSettled, w: w})
	c.writeRestore(w)
	if c.format >= 4 {
		if err := c.writeFormat4(numberOfSet, w); err != nil {
			return err
		}
	}
	return w.Close()
}

// setRecords has the type of a set's record, by its format.
var setRecords = [...]uint8{1: recLegacySet, 3: recFormat3Set, 4: recSet}

func (c *Capture) writeFormat4(numberOfSet []uint32, w *snapshot.Writer) error {
	w.Record(recParkedCursor, binary.AppendUvarint(nil, c.parkedCursor))
	if err := c.writeBuckets(c.parked, numberOfSet, &itemWriter{typ: recParked, w: w}); err != nil {
		return err
	}
	out := &itemWriter{typ: recLedger, w: w}
	err := c.ledger.Write(c.stamp, func(item []byte) {
		out.buf = append(out.buf, item...)
		out.endItem()
	})
	if out.flush(); len(c.erased) > 0 {
		w.Record(recErased, c.erased.append(nil))
	}
	if c.tagsOverflowed {
		w.Record(recTagsOverflowed, nil)
	}
	c.writeOutbox(w)
	return err
}

func (c *Capture) writeMeta(w *snapshot.Writer) {
	owned := c.owned.ranges(c.m.shard)
	meta := binary.AppendUvarint(nil, c.sweepCursor)
	meta = binary.AppendUvarint(meta, c.owned.version)
	meta = binary.AppendUvarint(meta, uint64(len(owned)))
	for _, r := range owned {
		meta = binary.LittleEndian.AppendUint16(meta, r.From)
		meta = binary.LittleEndian.AppendUint16(meta, r.To)
	}
	meta = binary.AppendVarint(meta, c.wallOffset)
	if c.memoryLimit != 0 {
		meta = binary.AppendUvarint(meta, uint64(c.memoryLimit))
	}
	w.Record(recMeta, meta)
}

// itemWriter packs many small items into each record.
type itemWriter struct {
	typ uint8
	buf []byte
	w   *snapshot.Writer
}

func (out *itemWriter) endItem() {
	if len(out.buf) >= flushRecordAt {
		out.flush()
	}
}

func (out *itemWriter) flush() {
	if len(out.buf) > 0 {
		out.w.Record(out.typ, out.buf)
		out.buf = out.buf[:0]
	}
}

func (c *Capture) writeBuckets(buckets *table.Capture, numberOfSet []uint32, out *itemWriter) error {
	type item struct {
		hash uint64
		set  *limitSet
		rec  table.Record
	}
	var items []item
	view := internedSets{byID: c.sets}
	var b bucket
	intact := 0
	for _, stripe := range buckets.Stripes {
		items = items[:0]
		for rec := range stripe.Records {
			if b.unpack(rec, &view, c.stamp) == Intact {
				items = append(items, item{b.set.bucketHashOf(rec.Key()), b.set, rec})
			}
		}
		slices.SortFunc(items, func(x, y item) int {
			if x.hash != y.hash {
				return cmp.Compare(x.hash, y.hash)
			}
			return cmp.Or(cmp.Compare(x.set.keyspace, y.set.keyspace), cmp.Compare(x.rec.Key(), y.rec.Key()),
				bytes.Compare(x.set.encoded, y.set.encoded)) // a key may have several parked levels
		})
		intact += len(items)
		for _, it := range items {
			b.unpack(it.rec, &view, c.stamp)
			out.buf = binary.AppendUvarint(out.buf, uint64(numberOfSet[it.set.id]))
			out.buf = binary.AppendUvarint(out.buf, c.stamp-b.at.Stamp)
			out.buf = codec.AppendString(out.buf, it.rec.Key())
			out.buf = b.appendLevels(out.buf, it.rec.Words())
			out.endItem()
		}
	}
	if total := buckets.Len; intact != total {
		return fmt.Errorf("fsm: %d of %d buckets are damaged, so no snapshot was written", total-intact, total)
	}
	out.flush()
	return nil
}

// appendLevels appends b's levels as a snapshot has them. words are those of its record.
func (b *bucket) appendLevels(dst, words []byte) []byte {
	for i := range b.set.limits {
		l := &b.set.limits[i]
		dst = binary.AppendVarint(dst, int64(binary.LittleEndian.Uint64(words)))
		for w := 1; w < l.Words(); w++ {
			dst = binary.AppendUvarint(dst, binary.LittleEndian.Uint64(words[w*wordSize:]))
		}
		words = words[l.Words()*wordSize:]
		if !l.Legacy {
			dst = binary.AppendUvarint(dst, uint64(b.levels[i].Excess))
		}
	}
	return b.appendRevision(dst)
}

// appendRevision appends the revision, unless the set contains it.
func (e edition) appendRevision(dst []byte) []byte {
	if e.set.storesRevision() {
		return binary.AppendUvarint(dst, e.revision)
	}
	return dst
}

func (c *Capture) writeRequestIDs(numberOfSet []uint32, out *itemWriter) {
	for _, q := range c.requestIDs {
		for saved := range q.All {
			out.buf = binary.LittleEndian.AppendUint32(out.buf, numberOfSet[saved.SetID])
			out.buf = append(edition{c.sets[saved.SetID], saved.Revision}.appendRevision(out.buf), saved.Encoded...)
			out.endItem()
		}
	}
	out.flush()
}

func (c *Capture) writeSessions(w *snapshot.Writer) {
	var buf []byte
	for _, s := range c.sessions {
		buf = s.Append(buf[:0])
		w.Record(recSession, buf)
		for seq, reply := range s.Replies() {
			buf = binary.AppendUvarint(buf[:0], seq)
			seqLen := len(buf)
			for piece := range slices.Chunk(reply, snapshot.MaxRecord-seqLen) {
				buf = append(buf[:seqLen], piece...)
				w.Record(recReply, buf)
			}
		}
	}
}

func (c *Capture) writeRestore(w *snapshot.Writer) {
	rs := &c.restore
	if rs.id == 0 && rs.lastFinished == 0 {
		return
	}
	w.Record(recRestore, binary.AppendUvarint(binary.AppendUvarint(nil, rs.lastFinished), rs.id))
	for _, chunk := range rs.chunks {
		w.Record(recChunk, chunk)
	}
}

// ForBackup removes what a backup must not contain: request ids, sessions and unfinished restores.
// Call it before [Capture.WriteTo]. It returns c.
func (c *Capture) ForBackup() *Capture {
	c.requestIDs, c.sessions, c.restore = nil, nil, restoreState{}
	return c
}
