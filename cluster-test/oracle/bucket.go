package oracle

import (
	"math"
	"math/big"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models a bucket. The rules are in docs/policies-reference.md, and in the comment on Bucket.Adopt in fsm/bucket.

// bucket is the state of a bucket at a time.
type bucket struct {
	set    *LimitSet
	at     instant
	levels []*level // one for each limit
	turns  []turn   // in order; never changed in place

	// [model.current] sets these. A stored bucket doesn't have them.
	name   BucketName
	format byte    // of the log
	holds  []*hold // including expired ones that are not settled yet

	blockedFor uint64 // nanoseconds, for the key of the current operation
	priority   bool   // of that operation

	edited     bool // it or its pool has adopted new limits since it was stored
	renumbered bool // and these are a newer revision with other numbers for one of its limits
	revived    bool // it is not stored, but got a parked level back
}

// fresh returns a full bucket.
func fresh(s *LimitSet, at instant) *bucket {
	b := &bucket{set: s, at: at}
	for i := range s.Limits {
		b.levels = append(b.levels, s.Limits[i].fresh(at))
	}
	return b
}

func (b *bucket) clone() *bucket {
	c := &bucket{set: b.set, at: b.at, levels: make([]*level, len(b.levels)), name: b.name, holds: b.holds, turns: b.turns}
	c.format = b.format
	for i, v := range b.levels {
		c.levels[i] = v.clone()
	}
	return c
}

// isFresh reports whether the levels are like those of a new bucket.
func (b *bucket) isFresh() bool {
	return slices.EqualFunc(b.levels, fresh(b.set, b.at).levels, (*level).equal)
}

// advance sets the time, and handles each lease that expires meanwhile.
func (b *bucket) advance(at instant) {
	for next := b.nextExpiry(); next <= at.now; next = b.nextExpiry() {
		b.advanceTo(at.to(next))
	}
	b.advanceTo(at)
}

// advanceTo sets the time. No lease may expire meanwhile.
func (b *bucket) advanceTo(at instant) {
	leased := b.leased()
	for i, v := range b.levels {
		b.set.Limits[i].advance(v, b.at.now, at, leased)
		b.set.Limits[i].clamp(v, at, leased)
	}
	b.at = at
}

// adopt changes the bucket to the limits of an operation, unless its own are newer.
func (b *bucket) adopt(s *LimitSet) {
	if b.set != s && b.set.Revision <= s.Revision {
		for _, had := range b.set.Limits {
			differs := func(l Limit) bool { return l.Name == had.Name && !l.same(&had) }
			b.renumbered = b.renumbered || b.set.Revision < s.Revision && slices.ContainsFunc(s.Limits, differs)
		}
		b.convert(s)
		b.edited = true
	}
}

// upgrade gives a stored bucket the rules of a format.
func (b *bucket) upgrade(format byte) {
	if s := b.set.inFormat(format); s != b.set {
		for i, v := range b.levels {
			if b.set.Limits[i].old {
				b.levels[i] = s.Limits[i].upgrade(v, b.at)
			}
		}
		b.set = s
	}
}

// convert changes the bucket to the limits s, even if they are older. It matches limits by name.
func (b *bucket) convert(s *LimitSet) {
	if b.set == s {
		return
	}
	levels := make([]*level, len(s.Limits))
	for i := range s.Limits {
		to := &s.Limits[i]
		levels[i] = to.fresh(b.at)
		for j := range b.set.Limits {
			if from := &b.set.Limits[j]; from.Name == to.Name {
				levels[i] = from.carry(b.levels[j], b.at, b.left(j), to, b.format)
			}
		}
	}
	b.set, b.levels = s, levels
	b.clamp()
}

// left returns the remaining tokens or permits of a limit. It can be negative.
func (b *bucket) left(i int) int64 {
	l := &b.set.Limits[i]
	if l.Algorithm == wire.Concurrency {
		return l.Burst - int64(len(b.permits()))
	}
	return l.left(b.levels[i], b.at)
}

// admits reports whether the key isn't blocked, and each limit that decides has enough permits or tokens.
func (b *bucket) admits(cost Price) bool {
	for i := range b.set.Limits {
		if want := cost.Of(&b.set.Limits[i]); want > 0 && b.usable(i) < want && b.set.Limits[i].decides() {
			return false
		}
	}
	return b.blockedFor == 0
}

// charge charges every limit for a take that waits. It returns false if one of them would owe too much.
func (b *bucket) charge(cost Price, wait uint64) bool {
	ok, skipped := true, map[string]int64{}
	for i, v := range b.levels {
		switch l := &b.set.Limits[i]; {
		case cost.Of(l) == 0:
		case wait > 0 && b.followsTurns(i):
			lost, lent := l.spendAtTurn(v, b.at, cost.Of(l), wait)
			ok, skipped[l.Name] = ok && lent, lost
		case l.decides():
			ok = l.spend(v, b.at, cost.Of(l), wait) && ok
		case b.left(i) >= cost.Of(l):
			l.spend(v, b.at, cost.Of(l), 0)
		}
	}
	if wait > 0 && ok {
		b.addTurn(turn{b.at.now + wait, cost.Cost, skipped})
	}
	return ok
}

// untilAffords returns the nanoseconds until limit i allows cost, or until it is full if cost exceeds its burst.
func (b *bucket) untilAffords(i int, cost Price) uint64 {
	return b.untilUsable(i, cost.Of(&b.set.Limits[i]))
}

// longestWait returns how long a take must wait, and the limit that causes it.
func (b *bucket) longestWait(cost Price) (wait uint64, limit int) {
	limit = b.scarcest()
	for i := range b.levels {
		if w := b.untilAffords(i, cost); w > wait && b.set.Limits[i].decides() {
			wait, limit = w, i
		}
	}
	return wait, limit
}

// scarcest returns the limit with the fewest tokens left, relative to its burst.
func (b *bucket) scarcest() (limit int) {
	share := func(i int) *big.Rat { return big.NewRat(b.usable(i), b.set.Limits[i].Burst) }
	limit = slices.IndexFunc(b.set.Limits, Limit.decides)
	for i := range b.levels {
		if b.set.Limits[i].decides() && share(i).Cmp(share(limit)) < 0 {
			limit = i
		}
	}
	return limit
}

// describe returns an answer with the state of the bucket. binding is the limit in the top-level fields, and
// next the cost for retry_after_ms.
func (b *bucket) describe(binding int, next int64) *Answer {
	a := &Answer{Revision: b.set.Revision}
	for i := range b.levels {
		l := &b.set.Limits[i]
		a.Limits = append(a.Limits, api.LimitState{
			Name: l.Name, Unit: l.unit, Limit: l.Burst, Shadow: l.Shadow,
			Remaining:    max(0, b.usable(i)),
			RetryAfterMS: millis(b.untilUsable(i, next)),
			ResetAfterMS: millis(b.untilFresh(i)),
		})
	}
	a.bind(binding)
	return a
}

// deny returns the answer to a denied take that may wait for up to most milliseconds. The limit with the
// longest wait is binding.
func (b *bucket) deny(cost Price, most int64) *Answer {
	longest, binding := b.longestWait(cost)
	a := b.describe(binding, 0)
	for i := range a.Limits {
		if a.Limits[i].Shadow {
			continue
		}
		w := b.untilAffords(i, cost)
		if w != math.MaxUint64 {
			w -= min(w, uint64(most)*1e6)
		}
		a.Limits[i].RetryAfterMS = millis(w)
	}
	a.Limits[binding].RetryAfterMS = millis(b.untilRetry(longest, cost, most))
	a.bind(binding)
	return a
}

// untilRetry returns after how many nanoseconds a take is allowed that may wait for up to most milliseconds.
// wait is the time until the bucket has enough tokens.
func (b *bucket) untilRetry(wait uint64, cost Price, most int64) uint64 {
	if most == 0 || wait > maxWall || !b.lends(cost) {
		return wait
	}
	if sooner := wait - min(wait, uint64(most)*1e6); sooner > 0 && b.leased() > 0 { // token buckets only
		return sooner
	}
	var earliest uint64
	tries := []uint64{wait - min(wait, uint64(most)*1e6)}
	for i := range b.set.Limits {
		l := &b.set.Limits[i]
		if n := l.windowNumber(b.at.now + wait); n > 0 && (n-1)*uint64(l.Per) > b.at.now {
			tries = append(tries, (n-1)*uint64(l.Per)-b.at.now)
			if cost.Of(l) == 0 { // the cluster waits for a sliding window to lend even if the take skips it
				earliest = max(earliest, tries[len(tries)-1])
			}
		}
	}
	slices.Sort(tries)
	for _, after := range tries {
		c := b.clone()
		c.advance(b.at.to(b.at.now + after))
		if _, ok := c.borrow(cost, most); ok && after > 0 && after >= earliest {
			return after
		}
	}
	return wait
}

// windowNumber returns the number of the sliding window, or 0 if the limit has none.
func (l *Limit) windowNumber(now uint64) uint64 {
	if l.Algorithm != wire.SlidingWindow || !l.old {
		return 0
	}
	return uint64(l.number(now))
}

// borrow charges a take that may wait for up to most milliseconds, into debt if necessary. If that is not
// possible, it returns false and changes nothing.
func (b *bucket) borrow(cost Price, most int64) (wait uint64, ok bool) {
	wait, _ = b.longestWait(cost)
	if wait > uint64(most)*1e6 || wait > 0 && !b.lends(cost) {
		return wait, false
	}
	before := b.clone()
	if !b.charge(cost, wait) {
		b.levels = before.levels
		return wait, false
	}
	return wait, true
}
