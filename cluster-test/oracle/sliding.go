package oracle

import (
	"math"
	"slices"

	"github.com/rlstore/rlstore/internal/wire"
)

// This file models the sliding window of format 3 and later. The rules are in the package comment of fsm/algorithm.

// taken is a number of tokens that count from a cluster time on.
type taken struct{ at, tokens int64 }

// remembers reports whether the limit is a sliding window that remembers the times of its takes.
func (l *Limit) remembers() bool { return l.Algorithm == wire.SlidingWindow && !l.old }

func total(takes []taken) (tokens int64) {
	for _, t := range takes {
		tokens += t.tokens
	}
	return tokens
}

// counting returns the takes that still count at a time.
func (l *Limit) counting(takes []taken, now int64) []taken {
	return slices.DeleteFunc(slices.Clone(takes), func(t taken) bool { return t.at+l.Per <= now })
}

// lastWait returns when the last waiting take goes ahead, or now if none waits.
func (v *level) lastWait(now int64) int64 {
	for _, t := range v.takes {
		now = max(now, t.at)
	}
	return now
}

// remember adds tokens at a time, but not before a take that waits.
func (l *Limit) remember(v *level, at, tokens int64) {
	at, tokens = v.lastWait(at), min(tokens, maxNumber-total(v.takes))
	switch i := slices.IndexFunc(v.takes, func(t taken) bool { return t.at == at }); {
	case tokens == 0:
	case i >= 0:
		v.takes[i].tokens += tokens
	case len(v.takes) < 10, l.long: // see [model.noteLongWindows]
		v.takes = append(v.takes, taken{at, tokens})
	default:
		v.takes = append(l.merged(v.takes, at, tokens), taken{at, tokens})
	}
}

// merged returns takes with two neighbors merged, to make room for tokens at a time.
func (l *Limit) merged(takes []taken, at, tokens int64) []taken {
	over := len(takes) - len(l.counting(takes, at))
	if full := total(takes[over:])+tokens >= l.Rate; over >= 2 || over == 1 && full && l.ledger {
		return slices.Replace(takes, 0, 2, taken{takes[1].at, total(takes[:2])})
	}
	best, fewest := 0, int64(math.MaxInt64)
	for i := over; i < len(takes)-1; i++ {
		if n := total(takes[i : i+2]); takes[i].at/l.Per == takes[i+1].at/l.Per && n < fewest {
			best, fewest = i, n
		}
	}
	return slices.Replace(takes, best, best+2, taken{takes[best].at, fewest})
}

// forget removes tokens from the takes with these indexes, in that order, and returns how many.
func (v *level) forget(tokens int64, order []int) (forgotten int64) {
	for _, i := range order {
		n := min(tokens-forgotten, v.takes[i].tokens)
		v.takes[i].tokens -= n
		forgotten += n
	}
	v.takes = slices.DeleteFunc(v.takes, func(t taken) bool { return t.tokens == 0 })
	return forgotten
}

func (v *level) forgetLatest(tokens int64) int64 {
	var order []int
	for i := range slices.Backward(v.takes) {
		order = append(order, i)
	}
	return v.forget(tokens, order)
}

// forgetFrom removes tokens that were charged at a time, and returns how many.
func (l *Limit) forgetFrom(v *level, tokens, charged int64) int64 {
	var order []int
	for i, t := range v.takes {
		if t.at <= charged {
			order = nil
		}
		if t.at/l.Per <= charged/l.Per {
			order = append(order, i)
		}
	}
	return v.forget(tokens, order)
}

// carryLeased moves the leased tokens to now, forgets what no longer counts, and returns how many tokens it added.
func (l *Limit) carryLeased(v *level, now, leased int64) (added int64) {
	added = leased - v.forgetLatest(leased)
	v.takes = l.counting(v.takes, now)
	l.remember(v, now, leased)
	return added
}

// untilForgotten returns the nanoseconds until a take passes. cost is at most the rate.
func (l *Limit) untilForgotten(v *level, now, cost int64) uint64 {
	times := []int64{v.lastWait(now)}
	for _, t := range v.takes {
		times = append(times, max(times[0], t.at+l.Per))
	}
	passes := func(at int64) bool { return total(l.counting(v.takes, at))+cost <= l.Rate }
	return uint64(times[slices.IndexFunc(times, passes)] - now)
}

// rememberOld converts the level of an older format, as it was stored at now.
func (l *Limit) rememberOld(old *level, now int64) *level {
	v, start := &level{}, now-now%l.Per
	for i := range int64(8) {
		if at := start - l.Per + (i+1)*l.Per/8 - 1; at+l.Per > now {
			l.remember(v, at, old.spent[0]*(i+1)/8-old.spent[0]*i/8)
		}
	}
	l.remember(v, now, old.spent[1])
	l.remember(v, start+l.Per, old.spent[2])
	return v
}
