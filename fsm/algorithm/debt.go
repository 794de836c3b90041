package algorithm

import (
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/internal/wire/tokenmath"
)

// A token bucket or a fixed window can find that a key has used more than it allows, for example after an edit.
// Charging all of that as a debt could lock the key out for years. So a level goes no lower than its floor, and
// keeps the rest as its Excess. The excess delays no take. It counts again if the limit is raised, and refunds go to
// it first, so nobody gains tokens from an edit and its reversal. It is forgotten when the window ends, or when the
// token bucket has paid its debt.
//
// Only takes that wait, commits of reservations, and a token bucket's syncs go below the floor.

// floor returns the lowest level that an edit can cause.
func (l *Limit) floor() int64 {
	switch {
	case l.Legacy:
		return l.Burst - MaxBurst
	case l.resets():
		return 0
	}
	return max(-l.Burst, l.Burst-MaxBurst)
}

// raiseTo turns the part of a debt that is below least into excess.
func (v *Level) raiseTo(least int64) {
	if v.Tokens < least {
		v.Excess = min(v.Excess+least-v.Tokens, MaxBurst)
		v.Tokens = least
	}
}

// debit counts tokens as used, without taking the level below its floor.
func (l *Limit) debit(v *Level, tokens int64) {
	least := min(v.Tokens, l.floor())
	v.Tokens -= tokens
	v.raiseTo(least)
}

// credit is the inverse of debit. It first pays any debt below the floor.
func (l *Limit) credit(v *Level, tokens int64) {
	v.Tokens += tokens
	absorbed := min(v.Excess, tokens, max(0, v.Tokens-l.floor()))
	v.Tokens -= absorbed
	v.Excess -= absorbed
	if v.Tokens >= l.Burst {
		v.Age = 0
	}
}

// refundTokens credits tokens, stopping at a full level, and returns how many.
func (l *Limit) refundTokens(v *Level, tokens int64) int64 {
	tokens = min(tokens, l.Burst-v.Tokens+v.Excess)
	l.credit(v, tokens)
	if v.Tokens == l.Burst {
		v.Fraction = 0
	}
	return tokens
}

// resize changes the burst and the rate of a level from those of old to those of l. Afterwards, a debt is at most one
// burst, unless takes are waiting: then it takes no longer to pay than before.
func (l *Limit) resize(v *Level, old *Limit) {
	longest := l.Burst
	switch {
	case l.Legacy:
		v.Tokens += l.Burst - old.Burst
		return
	case v.Waiting && l.resets():
		// The takes go ahead in the windows that they were promised, and no other take may overtake them.
		whole := (-v.Tokens - 1) / max(1, old.Burst)
		inLast := min(-v.Tokens-whole*old.Burst, l.Burst)
		v.Tokens = max(-min(whole, MaxBurst/max(1, l.Burst))*l.Burst-inLast, l.Burst-MaxBurst)
		return
	case v.Waiting:
		longest = max(longest, l.inflow(tokenmath.InflowTime(old.Rate, old.Period(), uint64(-v.Tokens), 0)))
	}
	if l.Burst >= old.Burst {
		l.credit(v, l.Burst-old.Burst)
	} else {
		l.debit(v, old.Burst-l.Burst)
	}
	v.raiseTo(max(-longest, l.Burst-MaxBurst))
}

// inflow returns how many tokens l allows in the given nanoseconds, but at most MaxBurst.
func (l *Limit) inflow(nanos uint64) int64 {
	tokens, _ := tokenmath.Inflow(l.Rate, l.Period(), nanos, 0)
	return int64(min(tokens, MaxBurst))
}

// Period returns Per, or the length of the longest month.
func (l *Limit) Period() uint64 {
	if l.Per == 0 {
		return 31 * calendar.Day
	}
	return l.Per
}
