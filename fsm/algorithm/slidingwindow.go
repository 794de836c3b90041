package algorithm

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/rlstore/rlstore/fsm/calendar"
)

// maxGroups is how many groups a sliding window stores in its own words. It is part of the format.
const maxGroups = 10

// group is a number of tokens that a sliding window counts as taken at one time.
type group struct {
	at     uint64 // cluster time; after a restore it may wrap below 0, so only compare differences
	tokens int64  // at least 1
	span   uint64 // after a merge, the last of them were taken this much later; only in a long window
}

// groups is the state of a sliding window: the tokens that still count, oldest first. Those of waiting takes lie
// in the future. Their sum is at most MaxBurst. Copies of a level share the slice, so it is never changed in place.
type groups []group

func (gs groups) sum() (tokens int64) {
	for _, g := range gs {
		tokens += g.tokens
	}
	return tokens
}

// queue returns the nanoseconds until the last waiting take goes ahead, or 0 if none waits.
func (gs groups) queue(now uint64) uint64 {
	if len(gs) == 0 {
		return 0
	}
	return uint64(max(0, int64(gs[len(gs)-1].at-now)))
}

// without removes up to tokens tokens, starting at index i and moving in steps of +1 or -1.
func (gs groups) without(tokens int64, i, step int) (rest groups, removed int64) {
	rest = slices.Clone(gs)
	for ; removed < tokens && 0 <= i && i < len(rest); i += step {
		n := min(tokens-removed, rest[i].tokens)
		rest[i].tokens -= n
		removed += n
	}
	return slices.DeleteFunc(rest, func(g group) bool { return g.tokens == 0 }), removed
}

// refundSliding gives tokens back, starting with the latest.
func refundSliding(v *Level, tokens int64) (given int64) {
	v.groups, given = v.groups.without(tokens, len(v.groups)-1, -1)
	return given
}

// expiresIn returns the nanoseconds until a group stops counting. It must still count now.
func (l *Limit) expiresIn(g group, now uint64) uint64 { return g.at + l.Per - now }

// alignedWindow returns the number of the window of cluster time that contains t.
func (l *Limit) alignedWindow(t uint64) int64 { return int64(t) / int64(l.Per) }

// expired returns how many groups stop counting between two timestamps.
func (l *Limit) expired(gs groups, from, to uint64) (n int) {
	for n < len(gs) && l.expiresIn(gs[n], from) <= to-from {
		n++
	}
	return n
}

// advanceSliding advances a level between two timestamps. Leased tokens may be spent at any time, so they don't age.
func (l *Limit) advanceSliding(v *Level, from, now uint64, leasedTokens int64) {
	if leasedTokens > 0 {
		refundSliding(v, leasedTokens)
	}
	expired := l.expired(v.groups, from, now)
	if l.isLong {
		v.lingering = l.stillLingering(v, expired, from, now)
	}
	v.groups = v.groups[expired:]
	l.record(v, now, 0, leasedTokens)
}

// clampSliding makes the latest tokens count as leased, and returns how many it had to add.
func (l *Limit) clampSliding(v *Level, now uint64, leasedTokens int64) (added int64) {
	if leasedTokens == 0 {
		return 0
	}
	added = leasedTokens - refundSliding(v, leasedTokens)
	l.record(v, now, 0, leasedTokens)
	return added
}

func (l *Limit) leftSliding(v *Level, now uint64) int64 {
	left := l.Burst - v.groups.sum()
	if v.groups.queue(now) > 0 { // no take may overtake one that waits
		return min(left, 0)
	}
	return left
}

func (l *Limit) waitSliding(v *Level, now uint64, cost, leasedTokens int64) uint64 {
	if cost > l.Burst-leasedTokens {
		return Never
	}
	wait, missing := v.groups.queue(now), v.groups.sum()+cost-l.Burst
	for i := 0; missing > 0; i++ {
		wait = max(wait, l.expiresIn(v.groups[i], now))
		missing -= v.groups[i].tokens
	}
	return wait
}

func (l *Limit) untilFreshSliding(v *Level, now uint64) uint64 {
	if len(v.groups) == 0 {
		return 0
	}
	return l.expiresIn(v.groups[len(v.groups)-1], now)
}

func (l *Limit) chargeSliding(v *Level, now uint64, cost int64, wait uint64) bool {
	if wait > calendar.MaxTime || v.groups.sum()+cost > MaxBurst {
		return false
	}
	l.record(v, now, wait, cost)
	return true
}

// record counts tokens as taken after wait, or with the last waiting take if that is later.
func (l *Limit) record(v *Level, now, wait uint64, tokens int64) {
	tokens = min(tokens, MaxBurst-v.groups.sum())
	if tokens == 0 {
		return
	}
	at := now + max(wait, v.groups.queue(now))
	gs := append(make(groups, 0, len(v.groups)+1), v.groups...)
	if len(gs) == 0 || gs[len(gs)-1].at != at {
		gs = append(l.makeRoom(gs, now, at, tokens), group{at: at})
	}
	gs[len(gs)-1].tokens += tokens
	v.groups = gs
}

// makeRoom merges two neighbors in place if there is no room for a group of tokens at the given time.
func (l *Limit) makeRoom(gs groups, now, at uint64, tokens int64) groups {
	if len(gs) < maxGroups {
		return gs
	}
	if l.isLong {
		return l.makeRoomInLong(gs, now, at)
	}
	first := l.expired(gs, now, at)
	// If takes wait, the oldest group only matters again if those are refunded. So it may count as long as the second,
	// if that has also expired by then, or if the window is full until it does.
	if first >= 2 || first == 1 && l.exactWaits && gs[1:].sum()+tokens >= l.Burst {
		gs[1].tokens += gs[0].tokens
		return gs[1:]
	}
	return l.mergeSmallest(gs, first) // at least nine groups lie in two aligned windows, so they make four pairs or more
}

// mergeSmallest merges the two neighbors with the fewest tokens in place, from index first on. If no two are in the same aligned
// window, it merges the first two.
func (l *Limit) mergeSmallest(gs groups, first int) groups {
	best, least := first, int64(math.MaxInt64)
	for i := first; i+1 < len(gs); i++ {
		tokens := gs[i].tokens + gs[i+1].tokens
		if tokens < least && l.alignedWindow(gs[i].at) == l.alignedWindow(gs[i+1].at) {
			best, least = i, tokens
		}
	}
	gs[best].tokens += gs[best+1].tokens
	if l.isLong {
		gs[best].span = gs[best+1].last() - gs[best].at
	}
	return slices.Delete(gs, best+1, best+2)
}

// undoChargeSliding gives back tokens that were charged at chargedAt, if they still count under a period of per.
//
// They are in the last group up to that time, or in a later one after a restore or an upgrade. If they were
// merged into a group that has expired, the rest of their aligned window pays, which no other window notices.
func (l *Limit) undoChargeSliding(v *Level, now uint64, tokens int64, chargedAt, per uint64) (given int64) {
	if now-chargedAt >= per {
		return 0
	}
	first, end := 0, 0
	for i, g := range v.groups {
		if int64(g.at-chargedAt) <= 0 {
			first = i
		}
		if l.alignedWindow(g.at) <= l.alignedWindow(chargedAt) {
			end = i + 1
		}
	}
	rest, given := v.groups[:end].without(tokens, first, 1)
	v.groups = append(rest, v.groups[end:]...)
	return given
}

// convertSliding is [Limit.Convert] between two sliding windows. The tokens keep their times.
func (l *Limit) convertSliding(v Level, now uint64) Level {
	for len(v.groups) > 0 && int64(now-v.groups[0].at) >= int64(l.Per) {
		v.groups = v.groups[1:]
	}
	v.lingering = nil
	return v
}

// A sliding window stores two words for each of its maxGroups: the tokens, and the nanoseconds from the bucket's
// timestamp until they stop counting. Both are 0 for a group that it doesn't have, and for all if it has a log.

func (l *Limit) packSliding(v *Level, timestamp uint64, dst []byte) {
	clear(dst)
	if v.HasLog() {
		return
	}
	for i, g := range v.groups {
		binary.LittleEndian.PutUint64(dst[2*i*wordSize:], uint64(g.tokens))
		binary.LittleEndian.PutUint64(dst[(2*i+1)*wordSize:], l.expiresIn(g, timestamp))
	}
}

func (l *Limit) unpackSliding(src []byte, timestamp uint64) (gs groups) {
	n := 0
	for n < maxGroups && word(src, 2*n) != 0 {
		n++
	}
	gs = make(groups, n)
	for i := range gs {
		gs[i] = group{at: timestamp + word(src, 2*i+1) - l.Per, tokens: int64(word(src, 2*i))}
	}
	return gs
}

func (l *Limit) checkSliding(v *Level, now uint64) error {
	var sum int64
	var previous uint64
	for _, g := range v.groups {
		if g.tokens < 1 || g.tokens > MaxBurst-sum {
			return ErrTokensOutOfRange
		}
		expires := l.expiresIn(g, now)
		if expires <= previous || expires > calendar.MaxTime+maxPer || g.span > calendar.MaxTime {
			return ErrFieldOutOfRange
		}
		sum, previous = sum+g.tokens, expires
	}
	return nil
}
