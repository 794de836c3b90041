package fsm

import (
	"math"

	"github.com/rlstore/rlstore/api"
)

// Bounds of a limit. If a set exceeds them, its operations fail; see [limitSet].
const (
	maxLimits = 20 // 16 of a key and 4 of the pool
	maxRate   = api.MaxCost
	maxBurst  = api.MaxCost // sums of a few hundred still fit 64 bits
	minPer    = millisecond
	maxPer    = 366 * day
)

// limit holds the parameters of one limit. The methods in this file dispatch on its algorithm, and each
// algorithm has its own file.
type limit struct {
	rate, per uint64
	burst     int64 // the most that may pass at once
	algorithm uint8
	zone      *zone // only for a fixed window
}

// level is the state of one limit at some moment. Its fields depend on the algorithm:
//
//	                 tokens                       extra
//	token bucket     left                         fraction of a token, in units of 1/per
//	fixed window     left in its window           start of that window, see windowStart
//	sliding window   used in the current window   used in the previous window
//	concurrency      free slots                   when the next permit expires, see slotWait
//
// A negative number of tokens left is a debt, which never exceeds maxBurst-burst.
type level struct {
	tokens int64
	extra  uint64
	next   uint64 // only for a sliding window: charged to the next window
}

// words returns how many 64-bit words a level occupies in a record.
func (l *limit) words() int {
	if l.algorithm == api.SlidingWindow {
		return 3
	}
	return 2
}

// never is the wait for something that won't happen within 584 years.
const never = math.MaxUint64

// fresh returns the level of a new bucket.
func (l *limit) fresh(at moment) level {
	switch l.algorithm {
	case api.FixedWindow:
		return l.freshWindow(at)
	case api.SlidingWindow:
		return level{}
	}
	return level{tokens: l.burst}
}

// check returns the invariant that v violates, or Intact.
func (l *limit) check(v level) Corruption {
	switch l.algorithm {
	case api.TokenBucket:
		return l.checkBucket(v)
	case api.FixedWindow:
		return l.checkWindow(v)
	case api.SlidingWindow:
		return l.checkSliding(v)
	}
	if v != (level{tokens: l.burst}) {
		return badTokens
	}
	return Intact
}

// advance moves a level that was last updated at cluster time from forward to the given moment. For
// leasedTokens, see lease_math.go.
func (l *limit) advance(v *level, from uint64, at moment, leasedTokens int64) {
	switch l.algorithm {
	case api.TokenBucket:
		l.refill(v, at.now-from)
	case api.FixedWindow:
		l.advanceWindow(v, from, at, leasedTokens)
	case api.SlidingWindow:
		l.slide(v, from, at.now, leasedTokens)
	}
}

// isFresh reports whether a level that was last updated at cluster time from has fully recovered by the given
// moment.
func (l *limit) isFresh(v level, from uint64, at moment) bool {
	if l.algorithm == api.FixedWindow {
		return l.isFreshWindow(v, at.now-from)
	}
	l.advance(&v, from, at, 0)
	if l.algorithm == api.SlidingWindow {
		return v == level{}
	}
	return v.tokens == l.burst
}

// left returns how many whole tokens are left. A negative result is a debt.
func (l *limit) left(v level, now uint64) int64 {
	if l.algorithm == api.SlidingWindow {
		return l.slidingLeft(v, now)
	}
	return v.tokens
}

// wait returns the nanoseconds until a take of cost passes, if nobody else takes tokens.
// cost is at most the burst. The take passes at any later time, too, so a bucket's wait is the longest wait
// among its limits.
func (l *limit) wait(v level, at moment, cost int64) uint64 {
	if cost == 0 {
		return 0
	}
	switch l.algorithm {
	case api.TokenBucket:
		return l.untilTokens(v, cost)
	case api.FixedWindow:
		return l.windowWait(v, at.wall, cost, 0)
	case api.SlidingWindow:
		return l.slidingWait(v, at.now, cost, 0)
	}
	return v.slotWait(at.now)
}

// untilFresh returns the nanoseconds until the level is fresh, if nobody takes tokens. For a
// concurrency limit, see [bucket.describePermits].
func (l *limit) untilFresh(v level, at moment) uint64 {
	switch l.algorithm {
	case api.TokenBucket:
		return l.untilTokens(v, l.burst)
	case api.FixedWindow:
		if v.tokens == l.burst {
			return 0
		}
		return l.windowWait(v, at.wall, l.burst, 0)
	case api.SlidingWindow:
		return l.slidingReset(v, at.now)
	}
	return 0
}

// charge takes cost tokens for a caller that acts after wait, which is at least the limit's
// own wait. It returns false if the limit can't lend that much. Then v is invalid.
func (l *limit) charge(v *level, at moment, cost int64, wait uint64) bool {
	switch l.algorithm {
	case api.FixedWindow:
		return l.chargeWindow(v, at.wall, cost, wait)
	case api.SlidingWindow:
		return l.chargeSliding(v, at.now, cost, wait)
	case api.Concurrency:
		return true // counted by its permits
	}
	v.tokens -= cost
	return v.tokens >= l.burst-maxBurst
}

// refund gives tokens back, at most up to a fresh level, and returns how many.
func (l *limit) refund(v *level, tokens int64) int64 {
	switch l.algorithm {
	case api.TokenBucket:
		return l.refundBucket(v, tokens)
	case api.SlidingWindow:
		return l.refundSliding(v, tokens)
	case api.Concurrency:
		return 0
	}
	tokens = min(tokens, l.burst-v.tokens)
	v.tokens += tokens
	return tokens
}

// undoCharge undoes part of a charge that was made under oldLimit at cluster time chargedAt. It returns how
// many tokens it restored.
//
// A token bucket accepts as many tokens as it has room for. A window accepts only tokens that were charged to
// it, so nothing is restored if that window has ended or an edit has moved its boundaries.
func (l *limit) undoCharge(v *level, at moment, tokens int64, oldLimit *limit, chargedAt uint64) int64 {
	if !l.compatible(oldLimit) {
		return 0
	}
	switch l.algorithm {
	case api.FixedWindow:
		if l.calendar().start(at.shiftTo(chargedAt).wall) != l.lastWindow(*v, at.wall) {
			return 0
		}
	case api.SlidingWindow:
		return l.undoSlidingCharge(v, at.now, tokens, chargedAt)
	}
	return l.refund(v, tokens)
}

// credit returns how many tokens can be charged before the debt reaches one burst, or the most that a level
// can store.
func (l *limit) credit(v level, now uint64) int64 {
	return max(0, l.left(v, now)-max(-l.burst, l.burst-maxBurst))
}

// compatible reports whether two limits use the same algorithm and the same windows, if they have any.
func (l *limit) compatible(other *limit) bool {
	return l.algorithm == other.algorithm &&
		(l.algorithm == api.TokenBucket || l.per == other.per && l.zone.same(other.zone))
}

// convert translates a level of l into a level of another limit after a policy edit. Used tokens stay used;
// see [bucket]. v must already be advanced to the given moment.
func (l *limit) convert(v level, at moment, to *limit) level {
	switch {
	case l.algorithm == api.TokenBucket && l.compatible(to):
		return l.convertBucket(v, to)
	case l.algorithm == api.SlidingWindow && l.compatible(to):
		return v // the windows stay the same
	case l.algorithm == api.FixedWindow && l.compatible(to):
		v.tokens += to.burst - l.burst
		return v
	}
	used := l.burst - v.tokens
	if l.algorithm == api.SlidingWindow {
		used = l.slidingUsed(v, at.now)
	}
	if used <= 0 {
		return to.fresh(at)
	}
	used = min(used, maxBurst)
	v = to.fresh(at)
	if to.algorithm == api.SlidingWindow {
		v.tokens = used
	} else {
		v.tokens -= used
	}
	return v
}
