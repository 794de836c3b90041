package fsm

import (
	"encoding/binary"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/internal/table"
)

// A [table.Record] has the words of each level; see [algorithm.Limit.Pack]. From format 4 on, the revision
// comes next. If any level has an Excess, one more
// word per limit follows. That is rare and ends by itself, so those words don't count against the bucket memory.
const wordSize = table.WordSize

// The largest bucket must fit into a record. If it doesn't, this won't compile.
const _ = uint(table.MaxPayload - (api.MaxKey + maxLimits*(algorithm.MaxWords+1)*wordSize + wordSize))

// unpack reads b's set, stamp and levels from a record. If the record is corrupt, it returns why, and b is invalid.
func (b *bucket) unpack(rec table.Record, sets *internedSets, now uint64) Corruption {
	s, words := sets.get(rec.SetID()), rec.Words()
	if s == nil || s.err.failed() || len(words) < s.recordWords()*wordSize {
		return badSet
	}
	excess := words[s.recordWords()*wordSize:]
	if len(excess) != 0 && len(excess) != len(s.limits)*wordSize {
		return badSet
	}
	b.edition = edition{s, s.revisionIn(words)}
	b.at.Stamp = rec.Stamp()
	b.leases, b.leasedTokens = nil, 0
	if b.at.Stamp > now {
		return futureStamp
	}
	for i := range s.limits {
		l, v := &s.limits[i], &b.levels[i]
		l.Unpack(v, b.at.Stamp, words)
		words = words[l.Words()*wordSize:]
		if len(excess) != 0 {
			v.Excess = int64(binary.LittleEndian.Uint64(excess[i*wordSize:]))
		}
		if err := l.Check(*v, b.at.Stamp); err == algorithm.ErrTokensOutOfRange {
			return badTokens
		} else if err != nil {
			return badField
		}
	}
	return Intact
}

// recordWords returns how many words a record needs without any excess.
func (s *limitSet) recordWords() int {
	if s.storesRevision() {
		return s.levelWords + 1
	}
	return s.levelWords
}

// revisionIn returns the revision of a record that has the set s and these words.
func (s *limitSet) revisionIn(words []byte) uint64 {
	if s.storesRevision() && len(words) >= s.recordWords()*wordSize {
		return binary.LittleEndian.Uint64(words[s.levelWords*wordSize:])
	}
	return s.ownRevision
}

// recordWords returns how many words b's record needs.
func (b *bucket) recordWords() int {
	for i := range b.set.limits {
		if b.levels[i].Excess != 0 {
			return b.set.recordWords() + len(b.set.limits)
		}
	}
	return b.set.recordWords()
}

// pack is the inverse of unpack.
func (b *bucket) pack(rec table.Record) {
	rec.PutHeader(b.set.id, b.at.Stamp)
	words := rec.Words()
	for i := range b.set.limits {
		l := &b.set.limits[i]
		size := l.Words() * wordSize
		l.Pack(&b.levels[i], b.at.Stamp, words[:size])
		words = words[size:]
	}
	if b.set.storesRevision() {
		binary.LittleEndian.PutUint64(words, b.revision)
		words = words[wordSize:]
	}
	for i := range len(words) / wordSize {
		binary.LittleEndian.PutUint64(words[i*wordSize:], uint64(b.levels[i].Excess))
	}
}

// findRecord looks up the bucket of a key under the policy of s. A record with an unknown set matches on its
// key alone, so that unpack can report the corruption.
func (st *state) findRecord(s *limitSet, key string, hash uint64) table.Place {
	return st.table.Find(hash, key, func(rec table.Record) bool {
		stored := st.sets.get(rec.SetID())
		return stored == s || stored == nil || stored.keyspace == s.keyspace
	})
}

// tableOf returns the table for parked levels, or the one for buckets.
func (st *state) tableOf(parked bool) *table.Table {
	if parked {
		return st.parked
	}
	return st.table
}

// putRecord replaces or adds b's record.
func (st *state) putRecord(b *bucket) {
	b.set.refs++
	t, words := st.tableOf(b.parked), b.recordWords()
	if b.place.Found {
		rec := t.Edit(b.place)
		old := st.sets.get(rec.SetID())
		if old.recordWords() == b.set.recordWords() && len(rec.Words()) == words*wordSize {
			st.sets.unref(old)
			b.pack(rec)
			return
		}
		st.deleteRecord(b)
	}
	b.pack(t.Insert(b.place.Hash, b.key, words))
	st.countBucket(b.set, b.key, b.parked, 1)
}

// deleteRecord deletes b's record, if it has one.
func (st *state) deleteRecord(b *bucket) {
	if t := st.tableOf(b.parked); b.place.Found {
		st.releaseRecord(t.Get(b.place), b.parked)
		t.Delete(b.place)
		b.place.Found = false
	}
}

// releaseRecord updates the counters for a record that is about to be deleted. It may be corrupt.
func (st *state) releaseRecord(rec table.Record, parked bool) {
	if s := st.sets.get(rec.SetID()); s != nil {
		st.countBucket(s, rec.Key(), parked, -1)
		st.sets.unref(s)
	}
}
