package fsm

import (
	"bytes"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// ForArchive removes what an archive must not contain: request ids, sessions, settled holds and
// unfinished restores. Call it before [Capture.WriteTo]. It returns c.
func (c *Capture) ForArchive() *Capture {
	c.dedupIDs, c.sessions, c.settledCount, c.st.loading = 0, nil, 0, loading{}
	return c
}

// CountKeys returns how many buckets each policy has, excluding overflow, pool and warning buckets.
func (m *Buckets) CountKeys() map[string]int {
	m.mu.RLock()
	defer m.mu.RUnlock()
	keys := map[string]int{}
	for policy, u := range m.sets.usage { // order-free: a map
		if !strings.Contains(policy, warningMark) {
			keys[strings.TrimSuffix(policy, poolMark)] += u.keys
		}
	}
	return keys
}

// partBytes is the size of a part, without large keys at its end. A part is an entry of the log.
const partBytes = 256 << 10

// Split divides a restored machine for the shards of another cluster. It passes the buckets and holds to
// send, in parts for [EncodePart]. table has the shard of each slot.
//
// The shards of the other cluster have their own cluster times. So the parts have all buckets as of the
// last entry:
//
//   - A token bucket has only tokens.
//   - Fixed windows keep their time of day, so none is granted twice.
//   - The windows of a sliding window begin at other times in the other shard. What counts as used is
//     charged to the current one, as if it were taken at the restore. What waits for the next window
//     stays there.
//   - Leased tokens are spent.
//   - Keys without a bucket of their own may now be in any shard, so each gets all overflow buckets.
func (m *Buckets) Split(table *[api.Slots]uint32, send func(shard uint32, part []byte) error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := splitter{from: m, send: send}
	for _, shard := range table {
		for int(shard) >= len(s.parts) {
			s.parts = append(s.parts, s.newPart())
		}
	}
	for i := range m.table.stripes {
		for _, p := range m.table.stripes[i].pages {
			for r := range p.records {
				if err := s.bucket(table, r); err != nil {
					return err
				}
			}
		}
	}
	for _, n := range m.holds.due {
		if n.kind != api.Lease {
			if err := s.hold(table[n.id.Slot()], n.hold); err != nil {
				return err
			}
		}
	}
	for shard := range s.parts {
		if err := s.flush(uint32(shard)); err != nil {
			return err
		}
	}
	return nil
}

// splitter is one call of [Buckets.Split].
type splitter struct {
	from  *Buckets
	parts []*Buckets // by shard; the first is unused
	send  func(shard uint32, part []byte) error
}

// newPart returns an empty machine with the time of the old one.
func (s *splitter) newPart() *Buckets {
	p := NewBuckets(0)
	p.format, p.stamp, p.offset = s.from.format, s.from.stamp, s.from.offset
	return p
}

func (s *splitter) bucket(table *[api.Slots]uint32, r []byte) error {
	m, b, key := s.from, &s.from.b, string(recordKey(r))
	if b.load(r, &m.sets, m.stamp) != ResetNone {
		return nil // it would start anew
	}
	keyHash, slot := b.set.hashes(key)
	hash := b.set.bucketHash(keyHash)
	m.advanceLeased(b, hash, key, m.moment())
	for i := range b.set.limits {
		if l, v := &b.set.limits[i], &b.levels[i]; l.algorithm == api.SlidingWindow {
			_, _, next := v.windows()
			*v = slidingLevel(0, uint64(min(l.slidingUsed(*v, b.at.now)-int64(next), maxBurst)), next)
		}
	}
	if key[0] != overflowMark || b.set.pooled {
		return s.put(table[slot], hash, key, *b)
	}
	for shard := range s.parts[1:] {
		if err := s.put(uint32(shard+1), hash, key, *b); err != nil {
			return err
		}
	}
	return nil
}

func (s *splitter) put(shard uint32, hash uint64, key string, b bucket) (err error) {
	p := s.parts[shard]
	if b.set, err = p.sets.intern(string(b.set.encoded)); err != nil {
		return err
	}
	p.table.put(hash, place{}, key, &b, &p.sets)
	return s.flushIfFull(shard)
}

func (s *splitter) hold(shard uint32, old *hold) (err error) {
	p, h := s.parts[shard], *old
	if h.set, err = p.sets.intern(string(old.set.encoded)); err != nil {
		return err
	}
	h.expires = max(h.expires, s.from.stamp)
	age := s.from.stamp - h.createdAt
	for _, l := range h.set.limits {
		// Of a charge to the previous window, only a part counts as used. Make it so old that nothing
		// is given back.
		if l.algorithm == api.SlidingWindow && s.from.stamp/l.per != old.createdAt/l.per {
			age = max(age, 2*l.per)
		}
	}
	h.createdAt = s.from.stamp - age // may be before cluster time began
	p.holds.add(&h)
	return s.flushIfFull(shard)
}

func (s *splitter) flushIfFull(shard uint32) error {
	if p := s.parts[shard]; p.table.bytes+p.quota.Used() < partBytes {
		return nil
	}
	return s.flush(shard)
}

// flush sends what has been collected for a shard.
func (s *splitter) flush(shard uint32) error {
	p := s.parts[shard]
	if p.table.n == 0 && len(p.holds.due) == 0 {
		return nil
	}
	s.parts[shard] = s.newPart()
	var file bytes.Buffer
	c := p.Capture()
	defer c.Release()
	if _, err := c.WriteTo(&file); err != nil {
		return err
	}
	return s.send(shard, file.Bytes())
}
