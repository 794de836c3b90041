package algorithm

import (
	"iter"
	"slices"

	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/tokenmath"
)

// A take that waits gets a turn, and its limits are charged at once for that time. This file has the arithmetic for turns, from
// format 6 on. Package accounting remembers them.

// WaitForTurn returns how long a take must wait so that it is certain to obey a sliding window whose groups were merged. It is 0
// for other limits, because [Limit.Wait] is exact for those.
func (l *Limit) WaitForTurn(v *Level, now uint64, cost int64) (wait uint64) {
	if !l.isLong || cost == 0 {
		return 0
	}
	missing := v.groups.sum() + cost - l.Burst
	if g := v.lingering; g != nil && missing+g.tokens > 0 {
		wait = l.expiresIn(*g, now)
	}
	for _, g := range v.groups {
		if missing <= 0 {
			break
		}
		wait, missing = max(wait, l.expiresIn(g, now)+g.span), missing-g.tokens
	}
	return wait
}

// AllowsTurn reports whether a take may go ahead after wait, even if others wait for longer. Nothing may be leased.
func (l *Limit) AllowsTurn(v *Level, at Moment, cost int64, wait uint64) bool {
	fitsAtAnyTime := l.isLong && v.groups.sum()+cost <= l.Burst
	return (fitsAtAnyTime || l.Wait(v, at, cost, 0) <= wait) && l.WaitForTurn(v, at.Timestamp, cost) <= wait
}

// ChargeTurn is like [Limit.Charge], but a token bucket can't fill beyond its burst before the turn. For example, one with 5 tokens
// a second would otherwise gain 300 while a take waits a minute for another limit, and let them all pass at once.
//
// skipped is what the level has lost besides the cost: nanoseconds of refill, or the tokens of earlier windows.
func (l *Limit) ChargeTurn(v *Level, at Moment, cost int64, wait uint64) (skipped int64, ok bool) {
	if l.Algorithm == wire.TokenBucket {
		skipped = l.fillAfter(v, wait)
	}
	if l.Algorithm == wire.FirstUseWindow && v.Tokens == l.Burst { // the window begins with the turn
		v.Age = -int64(min(wait, calendar.MaxTime))
	}
	before := v.Tokens
	ok = l.Charge(v, at, cost, wait)
	if l.resets() {
		skipped = before - cost - v.Tokens
	}
	return skipped, ok
}

// fillAfter lowers a token bucket, so that it is full no sooner than after wait. It returns the delay in nanoseconds.
func (l *Limit) fillAfter(v *Level, wait uint64) (delay int64) {
	untilFull := l.untilTokens(v, l.Burst)
	if wait <= untilFull {
		return 0
	}
	tokens, fraction := tokenmath.Inflow(l.Rate, l.Per, wait, 0)
	v.Tokens, v.Fraction = l.Burst-int64(min(tokens, MaxBurst)), 0
	if fraction > 0 {
		v.Tokens, v.Fraction = v.Tokens-1, l.Per-fraction
	}
	return int64(wait-untilFull) + 1 // untilFull is rounded up, and giving back too little could cost a whole token
}

// ReturnSkipped gives back what [Limit.ChargeTurn] has skipped for a turn that is abandoned. No later turn may remain.
func (l *Limit) ReturnSkipped(v *Level, at Moment, skipped int64, turn uint64) {
	switch {
	case l.Algorithm == wire.TokenBucket:
		l.refill(v, uint64(skipped))
	case l.resets() && !l.IsSameWindow(v, at, at.Timestamp, turn):
		l.Refund(v, skipped)
	}
}

// IsSameWindow reports whether two cluster times are in one fixed or first-use window. Only early may be in the past.
func (l *Limit) IsSameWindow(v *Level, at Moment, early, late uint64) bool {
	if l.Algorithm == wire.FirstUseWindow {
		return !isBeforeFirstUse(v, at, early) && l.windowsAhead(v, early-at.Timestamp) == l.windowsAhead(v, late-at.Timestamp)
	}
	return l.Calendar().Start(at.ShiftTo(early).Wall) == l.Calendar().Start(at.ShiftTo(late).Wall)
}

// ReturnTurn gives back the tokens of a turn that hasn't come yet, and returns how many.
func (l *Limit) ReturnTurn(v *Level, tokens int64, turn uint64) (given int64) {
	if !l.isLong {
		return l.Refund(v, tokens)
	}
	i := slices.IndexFunc(v.groups, func(g group) bool { return int64(g.last()-turn) >= 0 })
	v.groups, given = v.groups.without(tokens, i, 1)
	return given
}

// SpareTokens returns how many of a turn's tokens can go back to the level although others wait after it. That must not
// let a new take exceed the limit together with them. later yields their times and tokens, the last one first.
func (l *Limit) SpareTokens(v Level, at Moment, tokens int64, turn uint64, later iter.Seq2[uint64, int64]) int64 {
	allIf := func(isSafe bool) int64 {
		if isSafe {
			return tokens
		}
		return 0
	}
	for laterTurn, laterTokens := range later {
		switch {
		case laterTokens == 0:
		case l.resets(): // the level would give them to its last window
			return allIf(l.IsSameWindow(&v, at, turn, laterTurn))
		case l.isLong: // always right, but of no use to a new take if they stop counting before it
			return allIf(int64(turn-at.Timestamp) <= 0 || laterTurn-turn < l.Per)
		default: // with these tokens, the bucket must not be full before a later turn
			v.Tokens += laterTokens
			if tokens = min(tokens, l.roomUntil(v, laterTurn-at.Timestamp)); tokens == 0 {
				return 0
			}
		}
	}
	return tokens
}

// SparesLastWindow reports whether [Limit.SpareTokens] returns all tokens of the turns in a queue's last window, and
// none of earlier turns that haven't come yet.
func (l *Limit) SparesLastWindow() bool { return l.resets() || l.isLong }

// roomUntil returns how many tokens a token bucket can get without being full before wait has passed.
func (l *Limit) roomUntil(v Level, wait uint64) int64 {
	if wait == 0 {
		return MaxBurst
	}
	if v.Tokens < l.Burst && l.Rate > 0 {
		l.refill(&v, wait-1)
	}
	return max(0, l.Burst-v.Tokens-1)
}

// EndQueueAt tells a sliding window that no take waits beyond a time. See [postponeOne] for why it may have later tokens.
func (l *Limit) EndQueueAt(v *Level, last uint64) {
	i := slices.IndexFunc(v.groups, func(g group) bool { return int64(g.last()-last) >= 0 })
	if i < 0 {
		return
	}
	rest := group{at: last, tokens: v.groups[i:].sum()}
	if first := v.groups[i].at; int64(first-last) < 0 {
		rest.at, rest.span = first, last-first
	}
	v.groups = append(slices.Clip(v.groups[:i]), rest)
}
