package fsm

import (
	"bytes"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/accounting"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/outbox"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// chunkBytes is the size at which a chunk is sent; its last item may exceed it. Each chunk becomes one log
// entry.
const chunkBytes = 256 << 10

// Split distributes the buckets and holds of a backed-up shard among the shards of another cluster. It
// passes them to send in chunks for [EncodeRestoreChunk]. routes maps each slot to its new shard; see divide.go.
//
// The shards of the other cluster have their own cluster times. So Split advances every bucket to the shard's
// timestamp, which [Machine.PassTime] has brought to the present, and the restore resumes from there:
//
//   - A token bucket keeps its tokens.
//   - Fixed windows keep their time of day, so none is granted twice.
//   - The tokens of a sliding window keep their ages. In formats 1 and 2, they count as taken during the restore,
//     because the windows have other boundaries in the new shard.
//   - A reservation keeps its age. If that puts it in an earlier window, it refunds nothing.
//   - A lease stays, so that its holder can report it. Before format 4, and for an overflow bucket, its tokens count as
//     spent.
//   - Of the overflow buckets with the same number that a shard gets, the emptiest counts.
//   - Rows of usage stay as they are. Those for overflow are added up in one shard.
//   - Every shard learns which time the restore erases; see erased.go in package accounting.
func (m *Machine) Split(routes *[api.Slots]uint32, send func(shard uint32, chunk []byte) error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	to := &backupHeirs{from: &m.state, send: send, chunks: make([]chunk, slices.Max(routes[:])+1)}
	for shard := range to.chunks {
		to.chunks[shard] = to.newChunk()
	}
	erased := m.accounting.ErasedBetween(m.store.Now().Wall, accounting.UntilRestored)
	for _, shard := range routes {
		to.chunks[shard].accounting.Erased = erased
		to.chunks[shard].accounting.Inherited = m.accounting.Inherited.With(m.store.Secret)
	}
	if err := m.divide(routes, to); err != nil {
		return err
	}
	for shard := range to.chunks {
		if err := to.flush(uint32(shard)); err != nil {
			return err
		}
	}
	return nil
}

// backupHeirs copies the parts of a backed-up shard into chunks, and sends each when it is full.
type backupHeirs struct {
	from   *state
	chunks []chunk // by shard
	send   func(shard uint32, chunk []byte) error
}

// chunk collects what a shard gets next. It is only written out, so its records stay staged.
type chunk struct {
	*Machine
	setBytes int // the size of its encoded sets
}

// newChunk returns an empty chunk with the same format and time as the source.
func (to *backupHeirs) newChunk() chunk {
	from, m := to.from.store, New(0, Options{})
	m.store.Facts = store.Facts{Format: from.Format, Timestamp: from.Timestamp, WallOffset: from.WallOffset}
	m.store.TagsOverflowed = from.TagsOverflowed
	return chunk{Machine: m}
}

// adopt returns the chunk's copy of a set.
func (c *chunk) adopt(s *bucket.Set) *bucket.Set {
	s, isNew := c.store.Sets.Adopt(s)
	if isNew {
		c.setBytes += len(s.Encoded)
	}
	return s
}

func (to *backupHeirs) takeRecords(shelf store.Shelf, shardsOf func(*bucket.Set, string) []uint32) error {
	from := to.from.store
	var b bucket.Bucket
	for s, rec := range from.All(shelf) {
		if from.Unpack(&b, rec) != store.Intact {
			continue // the key gets a fresh bucket
		}
		b.Key = rec.Key()
		to.bringToPresent(shelf, &b)
		for i, shard := range shardsOf(s, b.Key) {
			err := to.put(shard, shelf, &b)
			if err == nil && i > 0 && formats.Splits.In(from.Format) {
				err = to.put(shard, shelf, store.BaselineOf(&b))
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// bringToPresent advances a record that was just unpacked to the timestamp of its shard.
func (to *backupHeirs) bringToPresent(shelf store.Shelf, b *bucket.Bucket) {
	from := to.from.store
	switch {
	case b.Set.IsTally:
		b.At.Timestamp = from.Timestamp
	case shelf == store.Parked:
		b.Advance(from.Now())
	default:
		from.Advance(b, from.Now())
		for i := range b.Set.Limits {
			if l := &b.Set.Limits[i]; l.Algorithm == algorithm.WeightedWindow {
				l.MergeWeighted(&b.Levels[i], b.At.Timestamp)
			}
		}
	}
}

func (to *backupHeirs) put(shard uint32, shelf store.Shelf, b *bucket.Bucket) error {
	c := &to.chunks[shard]
	copied := *b
	copied.Set, copied.Place = c.adopt(b.Set), table.Place{Hash: b.Set.BucketHashOf(b.Key)}
	c.store.StageRecord(shelf, &copied)
	return to.flushIfFull(shard)
}

func (to *backupHeirs) takeLedger(shardOf func(ledger.Account, string) uint32) error {
	var shard uint32
	choose := func(a ledger.Account, key string) *ledger.Ledger {
		shard = shardOf(a, key)
		return to.chunks[shard].ledger
	}
	return to.from.ledger.CopyTo(choose, func() error { return to.flushIfFull(shard) })
}

func (to *backupHeirs) takeWarning(shard uint32, it outbox.Item) error {
	to.chunks[shard].enqueue(it.Message)
	return to.flushIfFull(shard)
}

func (to *backupHeirs) takeHold(shard uint32, old *bucket.Hold) error {
	from := to.from.store
	if old.Kind == wire.Lease && !formats.TimelyRestores.In(from.Format) {
		return nil
	}
	c, h := &to.chunks[shard], *old
	h.Set = c.adopt(old.Set)
	h.Expires = max(h.Expires, from.Timestamp)
	h.CreatedAt = from.Timestamp - ageInBackup(old, from.Timestamp) // may be before cluster time began
	c.store.AddHold(&h)
	if h.Role == holds.Lease && store.IsOverflowKey(h.Key) { // the buckets of all shards are merged
		c.store.EndLease(&h)
	}
	return to.flushIfFull(shard)
}

// ageInBackup returns the nanoseconds since a hold was made. But in a weighted window, only a fraction of a charge to the
// previous window still counts as used. Such a hold is backdated, so that settling it refunds nothing.
func ageInBackup(h *bucket.Hold, now uint64) uint64 {
	age := now - h.CreatedAt
	for _, l := range h.Set.Current().Limits {
		if l.Algorithm == algorithm.WeightedWindow && now/l.Per != h.CreatedAt/l.Per {
			age = max(age, 2*l.Per)
		}
	}
	return age
}

func (to *backupHeirs) takeSettled(shard uint32, h *holds.Settled) error {
	owned := &to.from.store.Owned
	if hasForked := owned.Version > 1; hasForked && !owned.Has(slotOfSettled(h)) {
		return nil // a fork in format 4 has given it to both sides
	}
	to.chunks[shard].decider.Settled.Add(*h)
	return to.flushIfFull(shard)
}

func (to *backupHeirs) flushIfFull(shard uint32) error {
	c := &to.chunks[shard]
	size := c.setBytes + c.tableBytes() + c.ledger.Bytes() + c.callerMemory.Used() + c.outbox.Backlog().Bytes
	if size < chunkBytes {
		return nil
	}
	return to.flush(shard)
}

// flush sends what has been collected for a shard.
func (to *backupHeirs) flush(shard uint32) error {
	c := to.chunks[shard]
	records := c.store.Len() + c.ledger.Len() + c.outbox.Backlog().Len
	if records+c.store.Holds.Len()+c.decider.Settled.Len()+len(c.accounting.Erased) == 0 {
		return nil
	}
	to.chunks[shard] = to.newChunk()
	var file bytes.Buffer
	capture := c.Capture()
	defer capture.Release()
	if _, err := capture.WriteTo(&file); err != nil {
		return err
	}
	return to.send(shard, file.Bytes())
}
