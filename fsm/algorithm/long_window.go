package algorithm

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/rlstore/rlstore/internal/wire/codec"
)

// From format 6 on, a sliding window is long: it can have more groups than fit into its own words. Such a level is stored as a
// log after the other words of its record, so that a key with few takes needs no more memory.

// These are part of the format.
const (
	groupsPerPeriod = 128
	maxLongGroups   = 2 * groupsPerPeriod // including those of takes that wait
	logStepWords    = 8                   // a log grows in steps, because its record must move for that
)

// IsLong reports whether the levels of l can have a log.
func (l *Limit) IsLong() bool { return l.isLong }

// last returns when the last tokens of g were taken.
func (g group) last() uint64 { return g.at + g.span }

// stillLingering returns the merged tokens that have stopped counting by their first time, but not by their last. The first
// expired groups of v stop counting between the two timestamps.
func (l *Limit) stillLingering(v *Level, expired int, from, now uint64) *group {
	g := v.lingering
	if expired > 0 && v.groups[expired-1].span > 0 {
		g = &group{at: v.groups[expired-1].last(), tokens: v.groups[expired-1].tokens}
	}
	if g == nil || l.expiresIn(*g, from) <= now-from {
		return nil
	}
	return g
}

// makeRoomInLong is [Limit.makeRoom] for a long window.
func (l *Limit) makeRoomInLong(gs groups, now, at uint64) groups {
	first := l.expired(gs, now, at)
	if len(gs)-first >= groupsPerPeriod {
		return l.mergeSmallest(gs, first)
	}
	if len(gs) < maxLongGroups {
		return gs
	}
	return postponeOne(gs, now, first)
}

// postponeOne lets one of the first n groups count as long as its successor, in place. These groups matter again only if later
// turns are abandoned. It prefers those of takes that wait, because [Limit.EndQueueAt] can correct their times.
func postponeOne(gs groups, now uint64, n int) groups {
	i := max(0, slices.IndexFunc(gs[:n-1], func(g group) bool { return int64(g.at-now) > 0 }))
	gs[i+1].tokens += gs[i].tokens
	return slices.Delete(gs, i, i+1)
}

// A log is a word with the number of its further words, and then uvarints, padded with zeros:
//
//	tokens that linger; if there are any, the nanoseconds until they stop counting
//	number of groups
//	for each: tokens; nanoseconds from the end of the previous one, or from the bucket's timestamp,
//	          until it stops counting; span

// HasLog reports whether v doesn't fit into its own words.
func (v *Level) HasLog() bool {
	if len(v.groups) > maxGroups || v.lingering != nil {
		return true
	}
	return slices.ContainsFunc(v.groups, func(g group) bool { return g.span > 0 })
}

// AppendLog appends the uvarints of v's log. timestamp is the cluster time of v.
func (l *Limit) AppendLog(dst []byte, v *Level, timestamp uint64) []byte {
	if g := v.lingering; g == nil {
		dst = append(dst, 0)
	} else {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(g.tokens)), l.expiresIn(*g, timestamp))
	}
	dst = binary.AppendUvarint(dst, uint64(len(v.groups)))
	previous := timestamp - l.Per
	for _, g := range v.groups {
		dst = binary.AppendUvarint(dst, uint64(g.tokens))
		dst = binary.AppendUvarint(dst, g.at-previous)
		dst = binary.AppendUvarint(dst, g.span)
		previous = g.at
	}
	return dst
}

// ReadLog is the inverse of [Limit.AppendLog]. Call it after [Limit.Unpack].
func (l *Limit) ReadLog(r *codec.Reader, v *Level, timestamp uint64) {
	at := timestamp - l.Per
	if tokens := r.Number(0, MaxBurst); tokens > 0 {
		v.lingering = &group{at: at + uint64(r.Number(1, 2*maxPer)), tokens: tokens}
	}
	v.groups = make(groups, r.Number(0, maxLongGroups))
	for i := range v.groups {
		g := &v.groups[i]
		g.tokens = int64(r.Uvarint())
		at += r.Uvarint()
		g.at, g.span = at, r.Uvarint()
	}
}

// PackLog stores v's log, or the lack of one, at the start of dst, and returns the rest.
func (l *Limit) PackLog(dst []byte, v *Level, timestamp uint64) (rest []byte) {
	size := 0
	if v.HasLog() {
		size = len(l.AppendLog(dst[wordSize:wordSize], v, timestamp))
	}
	words := wordsForLog(size)
	binary.LittleEndian.PutUint64(dst, uint64(words-1))
	clear(dst[wordSize+size : words*wordSize])
	return dst[words*wordSize:]
}

// CutLog is the inverse of [Limit.PackLog].
func (l *Limit) CutLog(src []byte, v *Level, timestamp uint64) (rest []byte, ok bool) {
	if len(src) < wordSize || word(src, 0) >= uint64(len(src)/wordSize) {
		return nil, false
	}
	end := (1 + int(word(src, 0))) * wordSize
	r := codec.NewReader(src[wordSize:end])
	if r.Len() > 0 {
		l.ReadLog(r, v, timestamp)
	}
	return src[end:], r.Err() == nil
}

func wordsForLog(bytes int) int {
	const step = logStepWords * wordSize
	return 1 + (bytes+step-1)/step*logStepWords
}

// FitLog merges groups until [Limit.PackLog] needs at most some words, and returns how many it needs. Only a key with more than
// two busy sliding windows, or one with a long queue, can lack the room.
func (l *Limit) FitLog(v *Level, timestamp uint64, most int) (words int) {
	for v.HasLog() {
		if words = wordsForLog(l.logBytes(v, timestamp)); words <= most {
			return words
		}
		v.groups = slices.Clone(v.groups)
		if len(v.groups) > maxGroups {
			v.groups = l.mergeSmallest(v.groups, 0)
			continue
		}
		v.lingering = nil
		for i := range v.groups {
			v.groups[i].span = 0
		}
	}
	return wordsForLog(0)
}

// logBytes returns the size of [Limit.AppendLog].
func (l *Limit) logBytes(v *Level, timestamp uint64) int {
	size := func(n uint64) int { return (bits.Len64(n|1) + 6) / 7 }
	bytes, previous := 1+size(uint64(len(v.groups))), timestamp-l.Per
	if g := v.lingering; g != nil {
		bytes += size(uint64(g.tokens)) - 1 + size(l.expiresIn(*g, timestamp))
	}
	for _, g := range v.groups {
		bytes += size(uint64(g.tokens)) + size(g.at-previous) + size(g.span)
		previous = g.at
	}
	return bytes
}
