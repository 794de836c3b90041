package fsm

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/rlstore/rlstore/fsm/accounting"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/fsm/internal/queue"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/outbox"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire/formats"
	"github.com/rlstore/rlstore/snapshot"
)

// A snapshot of a bucket shard uses the snapshot package's file format. Its header holds
// the index and the timestamp of the last entry. Equal states have equal snapshots. The records, in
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
//	3 buckets, many per record, sorted by hash, policy and key: see snapshot.go in package store
//	4 request ids, many per record, oldest first; each:
//	    u32 number of the set; if it has type 12, uvarint revision; the bytes of [retries.IDs]
//	5 sessions, one per record, least recently used first: see [retries.Session.Append]
//	6 replies, one per record, after their session, sorted by sequence number:
//	    the head from [retries.Session.Replies]; the reply, which continues in the next record if it doesn't fit
//	7 holds, many per record, sorted by id: see hold_snapshot.go in package store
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
//	18 the [WebhookState], unless it is zero: uvarint revision, seed, dropped warnings, timestamp of the last drop
//	19 the outbox, many per record, in its order; each: uvarint length, [outbox.Message]
//
// From format 5 on:
//
//	20 sets, like type 12, with the rules of format 5. Types 23 and 24 have those of formats 6 and 13
//	21 the secrets, if there are any, of 16 bytes each: the shard's own, and then those of restored backups
//	22 the sessions that forks have closed: one of [retries.Closed.Pieces] per record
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
	recFormat5Set     = 20
	recSecrets        = 21
	recClosed         = 22
	recFormat6Set     = 23
	recFormat13Set    = 24

	flushRecordAt = 32 << 10 // size at which a multi-item record is flushed
)

// Capture is the state as of one entry. It shares memory with the machine. Until Release, the
// machine copies what it changes.
type Capture struct {
	m      *Machine
	broken error

	store      *store.Capture
	ledger     *ledger.Capture
	erased     accounting.ErasedSpans
	secrets    accounting.Secrets
	outbox     []outbox.Item
	webhook    WebhookState
	restore    pendingRestore
	requestIDs []queue.Queue[retries.Saved]
	sessions   []*retries.Session
	closed     []retries.Closed
	settled    queue.Queue[holds.Settled]
}

// Capture returns the current state, for [Capture.WriteTo]. It may be called from any goroutine.
// It copies a pointer for each 4 KiB of buckets, each session, each hold and each warning.
func (m *Machine) Capture() *Capture {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &Capture{
		m:          m,
		broken:     m.broken,
		store:      m.store.Capture(),
		ledger:     m.ledger.Capture(),
		erased:     m.accounting.Erased,
		secrets:    m.accounting.Inherited,
		outbox:     m.outbox.All(),
		webhook:    m.webhook,
		restore:    m.restore,
		requestIDs: m.decider.RequestIDs.Capture(),
		sessions:   m.decider.Sessions.Capture(),
		closed:     m.decider.Sessions.CaptureClosed(),
		settled:    m.decider.Settled.Capture(),
	}
}

// Release stops sharing memory with the machine. Call it once, from any goroutine.
func (c *Capture) Release() {
	c.m.mu.Lock()
	defer c.m.mu.Unlock()
	c.store.Release()
	c.ledger.Release()
	*c = Capture{}
}

// WriteTo writes the snapshot. It may run concurrently with [Machine.Apply].
func (c *Capture) WriteTo(w io.Writer) (int64, error) {
	sw := snapshot.NewWriter(w, snapshot.Header{
		Kind: snapshot.KindBuckets, Version: uint16(c.store.Format),
		Group: c.m.shard, Index: c.store.Index, TimeNS: c.store.Timestamp,
	})
	err := c.write(sw)
	return sw.Size(), err
}

// write writes all records. w keeps its first error, so only Close needs a check.
func (c *Capture) write(w *snapshot.Writer) error {
	if c.broken != nil {
		return fmt.Errorf("fsm: cannot take a snapshot after a failure: %w", c.broken)
	}
	c.writeMeta(w)
	for _, s := range c.store.NumberSets() {
		w.Record(setRecords[s.Format], s.Encoded)
	}
	if err := c.writeRecords(w, recBuckets, store.Buckets); err != nil {
		return err
	}
	c.writeRequestIDs(w)
	c.writeSessions(w)
	c.writeHolds(w)
	c.writeRestore(w)
	if formats.Ledger.In(c.store.Format) {
		if err := c.writeFormat4(w); err != nil {
			return err
		}
	}
	return w.Close()
}

// setRecords has the type of a set's record, by its format.
var setRecords = [...]uint8{
	formats.First:       recLegacySet,
	formats.ExactLevels: recFormat3Set,
	formats.SharedSets:  recSet,
	formats.Postings:    recFormat5Set,
	formats.Turns:       recFormat6Set,
	formats.FullMonths:  recFormat13Set,
}

func (c *Capture) writeFormat4(w *snapshot.Writer) error {
	w.Record(recParkedCursor, binary.AppendUvarint(nil, c.store.Cursors[store.Parked]))
	if err := c.writeRecords(w, recParked, store.Parked); err != nil {
		return err
	}
	out := &itemWriter{typ: recLedger, w: w}
	if err := c.ledger.Write(c.store.Timestamp, out.add); err != nil {
		return err
	}
	out.flush()
	if len(c.erased) > 0 {
		w.Record(recErased, c.erased.Append(nil))
	}
	if c.store.TagsOverflowed {
		w.Record(recTagsOverflowed, nil)
	}
	c.writeOutbox(w)
	c.writeSecrets(w)
	for _, filter := range c.closed {
		for piece := range filter.Pieces(flushRecordAt) {
			w.Record(recClosed, piece)
		}
	}
	return nil
}

func (c *Capture) writeMeta(w *snapshot.Writer) {
	facts := &c.store.Facts
	owned := facts.Owned.Ranges(c.m.shard)
	meta := binary.AppendUvarint(nil, facts.Cursors[store.Buckets])
	meta = binary.AppendUvarint(meta, facts.Owned.Version)
	meta = binary.AppendUvarint(meta, uint64(len(owned)))
	for _, r := range owned {
		meta = binary.LittleEndian.AppendUint16(meta, r.From)
		meta = binary.LittleEndian.AppendUint16(meta, r.To)
	}
	meta = binary.AppendVarint(meta, facts.WallOffset)
	if facts.MemoryLimit != 0 {
		meta = binary.AppendUvarint(meta, uint64(facts.MemoryLimit))
	}
	w.Record(recMeta, meta)
}

// itemWriter packs many small items into each record.
type itemWriter struct {
	typ uint8
	buf []byte
	w   *snapshot.Writer
}

func (out *itemWriter) add(item []byte) {
	out.buf = append(out.buf, item...)
	out.endItem()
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

func (c *Capture) writeRecords(w *snapshot.Writer, typ uint8, shelf store.Shelf) error {
	out := &itemWriter{typ: typ, w: w}
	if err := c.store.WriteRecords(shelf, out.add); err != nil {
		return err
	}
	out.flush()
	return nil
}

func (c *Capture) writeRequestIDs(w *snapshot.Writer) {
	out := &itemWriter{typ: recRequestIDs, w: w}
	for _, q := range c.requestIDs {
		for saved := range q.All {
			out.buf = c.store.AppendEdition(out.buf, saved.SetID, saved.Revision)
			out.buf = append(out.buf, saved.Encoded...)
			out.endItem()
		}
	}
	out.flush()
}

// writeHolds writes the live holds, and then the settled ones.
func (c *Capture) writeHolds(w *snapshot.Writer) {
	out := &itemWriter{typ: recHolds, w: w}
	c.store.WriteHolds(out.add)
	out.flush()

	out.typ = recSettled
	for h := range c.settled.All {
		out.buf = h.Append(out.buf, c.store.Timestamp)
		out.endItem()
	}
	out.flush()
}

func (c *Capture) writeSessions(w *snapshot.Writer) {
	var buf []byte
	for _, s := range c.sessions {
		buf = s.Append(buf[:0], c.store.Format)
		w.Record(recSession, buf)
		for head, reply := range s.Replies(c.store.Format) {
			for piece := range slices.Chunk(reply, snapshot.MaxRecord-len(head)) {
				buf = append(append(buf[:0], head...), piece...)
				w.Record(recReply, buf)
			}
		}
	}
}

func (c *Capture) writeRestore(w *snapshot.Writer) {
	if c.restore.id == 0 && c.store.LastRestore == 0 {
		return
	}
	w.Record(recRestore, binary.AppendUvarint(binary.AppendUvarint(nil, c.store.LastRestore), c.restore.id))
	for _, chunk := range c.restore.chunks {
		w.Record(recChunk, chunk)
	}
}

// ForBackup removes what a backup must not contain: request ids, sessions and unfinished restores.
// Call it before [Capture.WriteTo]. It returns c.
func (c *Capture) ForBackup() *Capture {
	c.requestIDs, c.sessions = nil, nil
	c.restore, c.store.LastRestore = pendingRestore{}, 0
	return c
}
