package store

import (
	"encoding/binary"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/internal/table"
)

// A [table.Record] has the words of each level; see [algorithm.Limit.Pack]. If its set is shared, the revision
// comes next. If any level has an Excess, one more
// word per limit follows. That is rare and ends by itself, so those words don't count against the bucket memory.
const wordSize = table.WordSize

// The largest bucket must fit into a record. If it doesn't, this won't compile.
const _ = uint(table.MaxPayload - (api.MaxKey + bucket.MaxLimits*(algorithm.MaxWords+1)*wordSize + wordSize))

// Unpack reads b's set, stamp and levels from a record. If the record is corrupt, it returns why, and b is invalid.
func (st *Store) Unpack(b *bucket.Bucket, rec table.Record) Corruption {
	return unpack(b, rec, st.Sets.Get(rec.SetID()), st.Stamp)
}

// unpack is like [Store.Unpack]. s is the record's set, or nil if that is unknown.
func unpack(b *bucket.Bucket, rec table.Record, s *bucket.Set, now uint64) Corruption {
	if s == nil || s.Problem != nil {
		return badSet
	}
	words, size := rec.Words(), recordWords(s)*wordSize
	if len(words) != size && len(words) != size+len(s.Limits)*wordSize {
		return badSet
	}
	stamp, excess := rec.Stamp(), words[size:]
	b.Begin(bucket.Edition{Set: s, Revision: RevisionIn(s, words)}, stamp)
	if stamp > now {
		return futureStamp
	}
	for i := range s.Limits {
		l, level := &s.Limits[i], &b.Levels[i]
		l.Unpack(level, stamp, words)
		words = words[l.Words()*wordSize:]
		if len(excess) != 0 {
			level.Excess = int64(binary.LittleEndian.Uint64(excess[i*wordSize:]))
		}
		switch l.Check(level, stamp) {
		case nil:
		case algorithm.ErrTokensOutOfRange:
			return badTokens
		default:
			return badField
		}
	}
	return Intact
}

// pack is the inverse of unpack. words are those of rec.
func pack(b *bucket.Bucket, rec table.Record, words []byte) {
	rec.PutHeader(b.Set.ID, b.At.Stamp)
	for i := range b.Set.Limits {
		l := &b.Set.Limits[i]
		size := l.Words() * wordSize
		l.Pack(&b.Levels[i], b.At.Stamp, words[:size])
		words = words[size:]
	}
	if b.Set.IsShared() {
		binary.LittleEndian.PutUint64(words, b.Revision)
		words = words[wordSize:]
	}
	for i := range len(words) / wordSize {
		binary.LittleEndian.PutUint64(words[i*wordSize:], uint64(b.Levels[i].Excess))
	}
}

// recordWords returns how many words a record needs without any excess.
func recordWords(s *bucket.Set) int {
	if s.IsShared() {
		return s.LevelWords + 1
	}
	return s.LevelWords
}

// wordsOf returns how many words b's record needs.
func wordsOf(b *bucket.Bucket) int {
	for i := range b.Set.Limits {
		if b.Levels[i].Excess != 0 {
			return recordWords(b.Set) + len(b.Set.Limits)
		}
	}
	return recordWords(b.Set)
}

// RevisionIn returns the revision of a record that has the set s and these words.
func RevisionIn(s *bucket.Set, words []byte) uint64 {
	if s.IsShared() && len(words) >= recordWords(s)*wordSize {
		return binary.LittleEndian.Uint64(words[s.LevelWords*wordSize:])
	}
	return s.OwnRevision
}
