package fsm

import (
	"encoding/binary"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/internal/table"
)

// In a [table.Record], each limit has the two or three fields of an [algorithm.Packed], as little-endian words.
const wordSize = table.WordSize

// The largest bucket must fit into a record. If it doesn't, this won't compile.
const _ = uint(table.MaxPayload - (api.MaxKey + maxLimits*3*wordSize))

// unpack reads b's set, stamp and levels from a record. If the record is corrupt, it returns why, and b is invalid.
func (b *bucket) unpack(rec table.Record, sets *internedSets, now uint64) Corruption {
	s, words := sets.get(rec.SetID()), rec.Words()
	if s == nil || s.err.failed() || len(words) != s.levelWords*wordSize {
		return badSet
	}
	b.set = s
	b.at.Stamp = rec.Stamp()
	b.leases, b.leasedTokens = nil, 0
	if b.at.Stamp > now {
		return futureStamp
	}
	for i := range s.limits {
		l, v := &s.limits[i], &b.levels[i]
		pair := (*[2 * wordSize]byte)(words) // saves bounds checks
		p := algorithm.Packed{
			First:  int64(binary.LittleEndian.Uint64(pair[:])),
			Second: binary.LittleEndian.Uint64(pair[wordSize:]),
		}
		words = words[2*wordSize:]
		if l.Words() == 3 {
			p.Third = binary.LittleEndian.Uint64(words)
			words = words[wordSize:]
		}
		*v = l.Unpack(p)
		if err := l.Check(*v); err == algorithm.ErrTokensOutOfRange {
			return badTokens
		} else if err != nil {
			return badField
		}
	}
	return Intact
}

// pack is the inverse of unpack.
func (b *bucket) pack(rec table.Record) {
	rec.PutHeader(b.set.id, b.at.Stamp)
	words := rec.Words()
	for i := range b.set.limits {
		p := b.set.limits[i].Pack(&b.levels[i])
		pair := (*[2 * wordSize]byte)(words)
		binary.LittleEndian.PutUint64(pair[:], uint64(p.First))
		binary.LittleEndian.PutUint64(pair[wordSize:], p.Second)
		words = words[2*wordSize:]
		if b.set.limits[i].Words() == 3 {
			binary.LittleEndian.PutUint64(words, p.Third)
			words = words[wordSize:]
		}
	}
}

// findRecord looks up the bucket of a key under the policy of s. A record with an unknown set matches on its
// key alone, so that unpack can report the corruption.
func (st *state) findRecord(s *limitSet, key string, hash uint64) table.Place {
	return st.table.Find(hash, key, func(setID uint32) bool {
		stored := st.sets.get(setID)
		return stored == s || stored == nil || stored.keyspace == s.keyspace
	})
}

// putRecord replaces or adds b's record.
func (st *state) putRecord(b *bucket) {
	b.set.refs++
	if b.place.Found {
		rec := st.table.Edit(b.place)
		if old := st.sets.get(rec.SetID()); old.levelWords == b.set.levelWords {
			st.sets.unref(old)
			b.pack(rec)
			return
		}
		st.deleteRecord(b)
	}
	b.pack(st.table.Insert(b.place.Hash, b.key, b.set.levelWords))
	st.countBucket(b.set, b.key, 1)
}

// deleteRecord deletes b's record, if it has one.
func (st *state) deleteRecord(b *bucket) {
	if b.place.Found {
		st.releaseRecord(st.table.Get(b.place))
		st.table.Delete(b.place)
		b.place.Found = false
	}
}

// releaseRecord updates the counters for a record that is about to be deleted. It may be corrupt.
func (st *state) releaseRecord(rec table.Record) {
	if s := st.sets.get(rec.SetID()); s != nil {
		st.countBucket(s, rec.Key(), -1)
		st.sets.unref(s)
	}
}
