package fsm

import (
	"bytes"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/wire"
)

// chunkBytes is the size at which a chunk is sent; its last item may exceed it. Each chunk becomes one log
// entry.
const chunkBytes = 256 << 10

// Split distributes the buckets and holds of a backed-up shard among the shards of another cluster. It
// passes them to send in chunks for [EncodeRestoreChunk]. routes maps each slot to its new shard.
//
// The shards of the other cluster have their own cluster times. So Split advances every bucket to the shard's
// stamp, which [Machine.PassTime] has brought to the present, and the restore resumes from there:
//
//   - A token bucket keeps its tokens.
//   - Fixed windows keep their time of day, so none is granted twice.
//   - The tokens of a sliding window keep their ages. In formats 1 and 2, they count as taken during the restore,
//     because the windows have other boundaries in the new shard.
//   - A reservation keeps its age. If that puts it in an earlier window, it refunds nothing.
//   - A lease stays, so that its holder can report it. Before format 4, and for an overflow bucket, its tokens count as
//     spent.
//   - An overflow bucket goes to every shard whose keys may have used it. Of those
//     with the same number, the emptiest counts.
//   - Rows of usage stay as they are. Those for overflow are added up in one shard.
//   - Every shard learns which time the restore erases; see erased.go.
func (m *Machine) Split(routes *[api.Slots]uint32, send func(shard uint32, chunk []byte) error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := splitter{from: m, send: send}
	for _, shard := range routes {
		for int(shard) >= len(s.chunks) {
			s.chunks = append(s.chunks, s.newChunk())
		}
	}
	s.setBytes = make([]int, len(s.chunks))
	erased := m.erasedBetween(m.moment().Wall, untilRestored)
	for _, shard := range routes {
		s.chunks[shard].erased = erased
	}
	for _, parked := range [...]bool{false, true} {
		for stripe := range table.Stripes {
			for rec := range m.tableOf(parked).Stripe(stripe).Records {
				if err := s.addBucket(routes, rec, parked); err != nil {
					return err
				}
			}
		}
	}
	if err := s.addLedger(routes); err != nil {
		return err
	}
	if err := s.addOutbox(routes); err != nil {
		return err
	}
	for _, h := range sortedByID(m.holds.All()) {
		if h.kind == wire.Lease && m.format < 4 {
			continue
		}
		if err := s.addHold(routes[h.ID.Slot()], h); err != nil {
			return err
		}
	}
	settled := m.settled.Capture()
	for h := range settled.All {
		slot := h.ID.Slot() % api.Slots // a backup can be forged
		if m.owned.version > 1 && !m.owned.has(slot) {
			continue // a fork has given it to both sides
		}
		shard := routes[slot]
		s.chunks[shard].settled.Add(*h)
		if err := s.flushIfFull(shard); err != nil {
			return err
		}
	}
	for shard := range s.chunks {
		if err := s.flush(uint32(shard)); err != nil {
			return err
		}
	}
	return nil
}

// splitter holds the state of one call to [Machine.Split].
type splitter struct {
	from     *Machine
	chunks   []*Machine // by shard; the first is unused
	setBytes []int      // by shard: the size of the limit sets in its chunk
	send     func(shard uint32, chunk []byte) error
}

// newChunk returns an empty machine with the same format and time as the source.
func (s *splitter) newChunk() *Machine {
	chunk := New(0, Options{})
	chunk.format, chunk.stamp, chunk.wallOffset = s.from.format, s.from.stamp, s.from.wallOffset
	chunk.tagsOverflowed = s.from.tagsOverflowed
	return chunk
}

// addBucket copies a bucket to the chunk for its new shard.
func (s *splitter) addBucket(routes *[api.Slots]uint32, rec table.Record, parked bool) error {
	m, b := s.from, bucket{key: rec.Key(), parked: parked}
	if b.unpack(rec, &m.sets, m.stamp) != Intact {
		return nil // corrupt, so the key gets a fresh bucket
	}
	if isBaseline(b.key) {
		return nil
	}
	keyHash, slot := b.set.keyHashAndSlot(b.key)
	if account, hidden := m.hiddenAccount(b.set); hidden {
		slot = slotIn(account, b.key)
	}
	b.place.Hash = b.set.bucketHash(keyHash)
	if b.set.tally != nil {
		b.at.Stamp = m.stamp
		return s.put(routes[slot], b)
	}
	if parked {
		b.advance(m.moment())
		return s.put(routes[slot], b)
	}
	m.advanceThroughExpiries(&b)
	for i := range b.set.limits {
		if l, v := &b.set.limits[i], &b.levels[i]; l.Algorithm == algorithm.WeightedWindow {
			l.MergeWeighted(v, b.at.Stamp)
		}
	}
	if !isOverflowKey(b.key) || b.set.pooled {
		return s.put(routes[slot], b)
	}
	first, last := m.overflowSlots(b.key)
	shards := slices.Compact(slices.Clone(routes[first : last+1]))
	slices.Sort(shards)
	for _, shard := range slices.Compact(shards) {
		err := s.put(shard, b)
		if err == nil && shard != routes[first] && m.format >= 4 {
			err = s.put(shard, b.baseline())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addLedger copies the records of the ledger to the chunks for their new shards.
func (s *splitter) addLedger(routes *[api.Slots]uint32) error {
	var shard uint32
	return s.from.ledger.CopyTo(func(a ledger.Account, key string) *ledger.Ledger {
		shard = routes[slotIn(a, key)]
		return s.chunks[shard].ledger
	}, func() error { return s.flushIfFull(shard) })
}

// slotIn returns the slot of a key in an account.
func slotIn(a ledger.Account, key string) uint16 {
	if a.Pooled {
		key = poolWarningKey(a.Policy)
	}
	return api.Slot(key)
}

func (s *splitter) put(shard uint32, b bucket) (err error) {
	chunk := s.chunks[shard]
	if b.set, err = s.intern(shard, b.set); err != nil {
		return err
	}
	chunk.putRecord(&b)
	return s.flushIfFull(shard)
}

// addHold copies a hold to the chunk for a shard.
func (s *splitter) addHold(shard uint32, old *hold) (err error) {
	chunk, h := s.chunks[shard], *old
	if h.set, err = s.intern(shard, old.set); err != nil {
		return err
	}
	h.Expires = max(h.Expires, s.from.stamp)
	age := s.from.stamp - h.createdAt
	for _, l := range old.set.current().limits {
		// Only a fraction of a charge to the previous window still counts as used. Backdate the hold, so that
		// settling it refunds nothing.
		if l.Algorithm == algorithm.WeightedWindow && s.from.stamp/l.Per != old.createdAt/l.Per {
			age = max(age, 2*l.Per)
		}
	}
	h.createdAt = s.from.stamp - age // may be before cluster time began
	chunk.addHold(&h)
	if h.Role == holds.Lease && isOverflowKey(h.Key) { // the buckets of all shards are merged
		chunk.endLease(&h)
	}
	return s.flushIfFull(shard)
}

// intern returns the copy of set that belongs to the shard's chunk.
func (s *splitter) intern(shard uint32, set *limitSet) (*limitSet, error) {
	sets := &s.chunks[shard].sets
	if sets.byBytes[set.key()] == nil {
		s.setBytes[shard] += len(set.encoded)
	}
	e, err := sets.intern(string(set.encoded), set.format)
	return e.set, err
}

func (s *splitter) flushIfFull(shard uint32) error {
	chunk := s.chunks[shard]
	size := chunk.tableBytes() + chunk.ledger.Bytes() + chunk.callerMemory.Used() + chunk.outbox.Backlog().Bytes
	if size+s.setBytes[shard] < chunkBytes {
		return nil
	}
	return s.flush(shard)
}

// flush sends what has been collected for a shard.
func (s *splitter) flush(shard uint32) error {
	chunk := s.chunks[shard]
	records := chunk.table.Len() + chunk.parked.Len() + chunk.ledger.Len() + chunk.outbox.Backlog().Len
	if records+chunk.holds.Len()+chunk.settled.Len()+len(chunk.erased) == 0 {
		return nil
	}
	s.chunks[shard], s.setBytes[shard] = s.newChunk(), 0
	var file bytes.Buffer
	c := chunk.Capture()
	defer c.Release()
	if _, err := c.WriteTo(&file); err != nil {
		return err
	}
	return s.send(shard, file.Bytes())
}
