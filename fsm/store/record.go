package store

import (
	"encoding/binary"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/internal/table"
)

// A [table.Record] has the words of each level; see [algorithm.Limit.Pack]. If its set is shared, the revision
// comes next. If any level has an Excess, moves or a log, one more word per limit follows. Unless that is all, the moves or the log of
// each level that can have them come last. Excess and moves are rare and end by themselves, so these further words count against
// the bucket memory only if the set has a long sliding window.
const wordSize = table.WordSize

// The largest bucket must fit into a record. If it doesn't, this won't compile.
const _ = uint(table.MaxPayload - (api.MaxKey + bucket.MaxLimits*(algorithm.MaxWords+2)*wordSize + wordSize))

// Unpack reads b's set, timestamp and levels from a record. If the record is corrupt, it returns why, and b is invalid.
func (st *Store) Unpack(b *bucket.Bucket, rec table.Record) Corruption {
	return unpack(b, rec, st.Sets.Get(rec.SetID()), st.Timestamp)
}

// unpack is like [Store.Unpack]. s is the record's set, or nil if that is unknown.
func unpack(b *bucket.Bucket, rec table.Record, s *bucket.Set, now uint64) Corruption {
	if s == nil || s.Problem != nil {
		return badSet
	}
	words, size := rec.Words(), recordWords(s)*wordSize
	var excess, tail []byte
	switch extra := len(words) - size; {
	case extra == 0:
	case extra >= len(s.Limits)*wordSize:
		excess, tail = words[size:], words[size+len(s.Limits)*wordSize:]
	default:
		return badSet
	}
	timestamp := rec.Timestamp()
	b.Begin(bucket.Edition{Set: s, Revision: RevisionIn(s, words)}, timestamp)
	if timestamp > now {
		return futureTimestamp
	}
	for i := range s.Limits {
		l, level := &s.Limits[i], &b.Levels[i]
		l.Unpack(level, timestamp, words)
		words = words[l.Words()*wordSize:]
		if len(excess) != 0 {
			level.Excess = int64(binary.LittleEndian.Uint64(excess[i*wordSize:]))
		}
		ok := true
		switch {
		case len(tail) == 0:
		case l.IsMovable():
			tail, ok = level.CutMoves(tail)
		case l.IsLong():
			tail, ok = l.CutLog(tail, level, timestamp)
		}
		if !ok {
			return badField
		}
		switch l.Check(level, timestamp) {
		case nil:
		case algorithm.ErrTokensOutOfRange:
			return badTokens
		default:
			return badField
		}
	}
	if len(tail) != 0 {
		return badSet
	}
	return Intact
}

// pack is the inverse of unpack. words are those of rec.
func pack(b *bucket.Bucket, rec table.Record, words []byte) {
	rec.PutHeader(b.Set.ID, b.At.Timestamp)
	for i := range b.Set.Limits {
		l := &b.Set.Limits[i]
		size := l.Words() * wordSize
		l.Pack(&b.Levels[i], b.At.Timestamp, words[:size])
		words = words[size:]
	}
	if b.Set.IsShared() {
		binary.LittleEndian.PutUint64(words, b.Revision)
		words = words[wordSize:]
	}
	if len(words) != 0 {
		packExtras(b, words)
	}
}

func packExtras(b *bucket.Bucket, words []byte) {
	tail := words[len(b.Set.Limits)*wordSize:]
	for i := range b.Set.Limits {
		l, level := &b.Set.Limits[i], &b.Levels[i]
		binary.LittleEndian.PutUint64(words[i*wordSize:], uint64(level.Excess))
		switch {
		case len(tail) == 0:
		case l.IsMovable():
			tail = tail[len(level.AppendMoves(tail[:0])):]
		case l.IsLong():
			tail = l.PackLog(tail, level, b.At.Timestamp)
		}
	}
}

// fitTail shares the rest of the largest record among b's moves and logs, and returns how many words they need. Moves come first.
func fitTail(b *bucket.Bucket) (words int) {
	s := b.Set
	room, movable := (table.MaxPayload-api.MaxKey)/wordSize-recordWords(s)-len(s.Limits), 0
	for i := range s.Limits {
		if s.Limits[i].IsMovable() {
			movable++
		}
	}
	for i := range s.Limits {
		if s.Limits[i].IsMovable() {
			b.Levels[i].FitMoves((room - s.LongWindows) / movable)
			words += b.Levels[i].MoveWords()
		}
	}
	for i, left := 0, s.LongWindows; left > 0; i++ {
		if l := &s.Limits[i]; l.IsLong() {
			words += l.FitLog(&b.Levels[i], b.At.Timestamp, (room-words)/left)
			left--
		}
	}
	return words
}

// recordWords returns how many words a record needs without any excess.
func recordWords(s *bucket.Set) int {
	if s.IsShared() {
		return s.LevelWords + 1
	}
	return s.LevelWords
}

// wordsOf returns how many words b's record needs, once its moves and logs fit.
func wordsOf(b *bucket.Bucket) int {
	extra := 0
	for i := range b.Set.Limits {
		switch level := &b.Levels[i]; {
		case level.HasMoves(), b.Set.LongWindows > 0 && level.HasLog():
			return recordWords(b.Set) + len(b.Set.Limits) + fitTail(b)
		case level.Excess != 0:
			extra = len(b.Set.Limits)
		}
	}
	return recordWords(b.Set) + extra
}

// RevisionIn returns the revision of a record that has the set s and these words.
func RevisionIn(s *bucket.Set, words []byte) uint64 {
	if s.IsShared() && len(words) >= recordWords(s)*wordSize {
		return binary.LittleEndian.Uint64(words[s.LevelWords*wordSize:])
	}
	return s.OwnRevision
}
