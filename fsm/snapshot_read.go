package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/legacy"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire/codec"
	"github.com/rlstore/rlstore/internal/wire/formats"
	"github.com/rlstore/rlstore/snapshot"
)

// LoadSnapshot replaces the state with a snapshot. If it fails, the state is unchanged.
//
// Checksums catch accidental damage, but a backup can be forged. So LoadSnapshot also rejects buckets and holds
// that the table can't store.
func (m *Machine) LoadSnapshot(r io.Reader) error {
	in, err := snapshot.NewReader(r)
	if err != nil {
		return err
	}
	h := in.Header()
	want := snapshot.Header{Kind: snapshot.KindBuckets, Version: uint16(header.Newest), Group: m.shard}
	if err := h.Check(want); err != nil {
		return err
	}
	sr := snapshotReader{state: m.newState(), format: uint8(h.Version)}
	st := sr.state.store
	st.Format, st.Index, st.Timestamp = sr.format, h.Index, h.TimeNS
	sr.store = store.Reader{Store: st}
	sr.ledger = ledger.Reader{Ledger: sr.state.ledger, Now: h.TimeNS, Format: sr.format}
	if err := in.Each(sr.readRecord); err != nil {
		return err
	}
	sr.finish()
	st.Sets.Upgrade(st.Format)
	st.Sets.RemoveUnused()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state = sr.state
	m.broken = nil
	m.publishStats()
	return nil
}

// snapshotReader builds a state from the records of a snapshot.
type snapshotReader struct {
	state     state
	format    uint8 // of the file
	store     store.Reader
	ledger    ledger.Reader
	session   *retries.Session // owner of the reply records that follow
	backupAge uint64           // nanoseconds between saving a backup and restoring it
	bucket    bucket.Bucket    // memory for readBucket

	droppedMessages int // the outboxes of a backup may not fit into one
}

// finish makes the state usable after the last record. Until then, lookups only find the records that may need merging.
func (sr *snapshotReader) finish() {
	for _, shelf := range store.Shelves {
		sr.state.store.Table(shelf).Flush()
	}
	sr.state.ledger.Flush()
}

var errUnknownType = errors.New("the type is unknown")

func (sr *snapshotReader) readRecord(typ uint8, payload []byte) error {
	st, r := &sr.state, codec.NewReader(payload)
	switch typ {
	case recMeta:
		return readMeta(r, &st.store.Facts)
	case recLegacySet, recFormat3Set, recSet, recFormat5Set, recFormat6Set, recFormat13Set:
		return sr.readSet(typ, payload)
	case recParkedCursor:
		st.store.Cursors[store.Parked] = uint64(r.Number(0, 1<<table.HashBits-1))
	case recSession:
		sr.session = st.decider.Sessions.Load(r, sr.format)
	case recReply:
		if sr.session != nil {
			st.decider.Sessions.LoadReply(sr.session, r, sr.format)
		}
		return nil
	case recClosed:
		if !formats.DividedAnswers.In(sr.format) {
			return errUnknownType
		}
		st.decider.Sessions.LoadClosed(r)
		return r.Err()
	case recRestore:
		st.store.LastRestore, st.restore.id = r.Uvarint(), r.Uvarint()
	case recErased:
		st.accounting.Erased = st.accounting.Erased.Read(r)
	case recTagsOverflowed:
		st.store.TagsOverflowed = true
	case recSecrets:
		if !formats.SealedReceipts.In(sr.format) {
			return errUnknownType
		}
		sr.readSecrets(r)
	case recWebhook:
		return sr.readWebhook(r)
	case recChunk:
		st.restore.chunks = append(st.restore.chunks, bytes.Clone(payload))
		return nil
	default:
		readItem := sr.itemReader(typ)
		if readItem == nil {
			return errUnknownType
		}
		for r.Len() > 0 {
			readItem(r)
		}
	}
	return r.End()
}

func (sr *snapshotReader) readSet(typ uint8, encoded []byte) error {
	format := uint8(slices.Index(setRecords[:], typ))
	if format > sr.format {
		return fmt.Errorf("a file in format %d has limits in format %d", sr.format, format)
	}
	return sr.store.ReadSet(encoded, format)
}

// itemReader returns the function that reads one of the many items in a record, or nil if the type has none.
func (sr *snapshotReader) itemReader(typ uint8) func(*codec.Reader) {
	switch typ {
	case recBuckets:
		return func(r *codec.Reader) { sr.readBucket(r, store.Buckets) }
	case recParked:
		return func(r *codec.Reader) { sr.readBucket(r, store.Parked) }
	case recLedger:
		return sr.ledger.ReadItem
	case recRequestIDs:
		return sr.readRequestID
	case recOutbox:
		return sr.readMessage
	case recHolds:
		return func(r *codec.Reader) { sr.store.ReadHold(r, sr.backupAge) }
	case recSettled:
		return func(r *codec.Reader) { sr.state.decider.Settled.Load(r, sr.state.store.Timestamp, sr.format) }
	}
	return nil
}

func readMeta(r *codec.Reader, facts *store.Facts) error {
	facts.Cursors[store.Buckets], facts.Owned.Version = r.Uvarint(), r.Uvarint()
	for n := r.Uvarint(); n > 0 && r.Err() == nil; n-- {
		if err := facts.Owned.AddRange(r.Fixed(2), r.Fixed(2), true); err != nil {
			return err
		}
	}
	facts.WallOffset = r.Varint()
	if r.Len() > 0 {
		facts.MemoryLimit = int64(r.Uvarint())
	}
	return r.End()
}

// readBucket stores a bucket or a parked level. Several chunks of a backup may have the same overflow bucket.
func (sr *snapshotReader) readBucket(r *codec.Reader, shelf store.Shelf) {
	st, b := sr.state.store, &sr.bucket
	if !sr.store.ReadRecord(r, shelf, b) {
		return
	}
	switch {
	case !store.IsOverflowKey(b.Key):
		st.StageRecord(shelf, b)
		return
	case b.Set.IsTally:
		legacy.MergeOverflowTally(st, b)
	default:
		st.MergeOverflow(b)
	}
	st.PutRecord(shelf, b)
}

func (sr *snapshotReader) readRequestID(r *codec.Reader) {
	e := sr.store.ReadEdition(r)
	if e.Set != nil {
		sr.state.store.Sets.Ref(e.Set)
		sr.state.decider.RequestIDs.Load(r, retries.Limits{SetID: e.Set.ID, Revision: e.Revision})
	}
}
