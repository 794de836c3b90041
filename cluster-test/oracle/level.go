package oracle

import (
	"math/big"
	"slices"

	"github.com/rlstore/rlstore/internal/wire"
)

// This file models a single limit. The rules are in the package comment of fsm/algorithm.

// instant is a cluster time and the shard's time of day, both in nanoseconds.
type instant struct {
	now  uint64
	wall int64
}

// to returns the instant of another cluster time by the same clock.
func (at instant) to(now uint64) instant {
	return instant{now, min(max(0, at.wall+int64(now-at.now)), maxWall)}
}

// level is the state of a limit. The algorithm decides which fields are used.
type level struct {
	units *big.Int // of a token bucket

	// start is the time of day when a fixed window began, or the number of a sliding window.
	start int64
	since int64 // the time of day from which charges count in a first-use window
	// spent has tokens. A fixed window uses only the first: what exceeds its rate counts for later windows. A
	// sliding one has those of the previous, the current and the next window.
	spent [3]int64

	takes  []taken // of a sliding window that remembers them, oldest first
	excess int64   // see excess.go
	waits  bool    // takes have waited since the level last owed nothing

	cuts []cutWindow // oldest first; see billing_day.go
}

func (v *level) clone() *level {
	c := *v
	c.takes, c.cuts = slices.Clone(v.takes), slices.Clone(v.cuts)
	if v.units != nil {
		c.units = new(big.Int).Set(v.units)
	}
	return &c
}

func (v *level) equal(o *level) bool {
	return v.start == o.start && v.spent == o.spent && v.excess == o.excess && slices.Equal(v.takes, o.takes) &&
		(v.units == nil || v.units.Cmp(o.units) == 0)
}

// fresh returns the level of an unused limit.
func (l *Limit) fresh(at instant) *level {
	if l.remembers() {
		return &level{}
	}
	switch l.Algorithm {
	case wire.TokenBucket:
		return &level{units: new(big.Int).Set(l.full)}
	case wire.FixedWindow:
		return &level{start: l.windowOf(at.wall)}
	case wire.FirstUseWindow:
		return &level{start: int64(at.now), since: at.wall}
	case wire.SlidingWindow:
		return &level{start: l.number(at.now)}
	}
	return &level{} // what counts is the permits themselves
}

func (l *Limit) isFresh(v *level) bool {
	if l.Algorithm == wire.TokenBucket {
		return v.units.Cmp(l.full) >= 0
	}
	return v.spent == [3]int64{} && len(v.takes) == 0
}

// advance changes the time from from to at while this many tokens are leased.
func (l *Limit) advance(v *level, from uint64, at instant, leased int64) {
	if l.remembers() {
		l.carryLeased(v, int64(at.now), leased)
		return
	}
	switch l.Algorithm {
	case wire.TokenBucket:
		l.refill(v.units, at.now-from)
		if at.now > from && v.units.Sign() >= 0 {
			v.excess = 0
		}
	case wire.FixedWindow:
		l.turnMoved(v, from, at, leased)
	case wire.FirstUseWindow:
		l.turnFirstUse(v, at, leased)
	case wire.SlidingWindow:
		l.slide(v, at.now, leased)
	}
	v.waits = v.waits && l.whole(v) < 0
}

// left returns the remaining tokens, which are negative for a debt.
func (l *Limit) left(v *level, at instant) int64 {
	switch l.Algorithm {
	case wire.TokenBucket:
		return l.tokens(v.units)
	case wire.SlidingWindow:
		left := l.Burst - l.slidingUsed(v, at.now)
		if v.spent[2] > 0 || v.lastWait(int64(at.now)) > int64(at.now) { // no take may overtake one that waits
			left = min(left, 0)
		}
		return left
	}
	return l.Burst - v.spent[0]
}

// until returns the nanoseconds until a take is allowed.
func (l *Limit) until(v *level, at instant, cost int64) uint64 {
	if l.remembers() {
		return l.untilForgotten(v, int64(at.now), cost)
	}
	switch l.Algorithm {
	case wire.TokenBucket:
		return l.wait(v.units, cost)
	case wire.FixedWindow:
		if v.earlierTokens() > 0 {
			return l.untilMoved(v, at, cost, 0)
		}
		return l.untilWindow(v, at.wall, cost)
	case wire.FirstUseWindow:
		return l.untilFirstUse(v, at.now, cost, l.Rate)
	case wire.SlidingWindow:
		return l.untilSliding(v, at.now, cost, 0)
	}
	return 0
}

// untilFresh returns the nanoseconds until the level is like a new one.
func (l *Limit) untilFresh(v *level, at instant) uint64 {
	switch {
	case l.Algorithm == wire.TokenBucket:
		return l.untilFull(v.units)
	case l.isFresh(v):
		return 0
	case l.resets(), l.remembers():
		return l.until(v, at, l.Burst)
	case l.Algorithm == wire.SlidingWindow:
		last := slices.IndexFunc([]int64{v.spent[2], v.spent[1], v.spent[0]}, func(n int64) bool { return n > 0 })
		return uint64(3-last)*uint64(l.Per) - at.now%uint64(l.Per)
	}
	return 0
}

// spend charges a take that waits. It returns false if the debt would be too high.
func (l *Limit) spend(v *level, at instant, cost int64, wait uint64) bool {
	if l.remembers() {
		if wait > maxWall || total(v.takes)+cost > maxNumber {
			return false
		}
		l.remember(v, int64(at.now+wait), cost)
		return true
	}
	switch l.Algorithm {
	case wire.TokenBucket:
		l.charge(v.units, cost)
		v.waits = v.waits || wait > 0 && !l.old
	case wire.FixedWindow:
		if !l.spendWindow(v, at.wall, cost, wait) {
			return false
		}
	case wire.FirstUseWindow:
		if wait > maxWall || !l.spendAhead(v, cost, l.endsBy(v, at.now+wait)) {
			return false
		}
	case wire.SlidingWindow:
		return l.spendSliding(v, at.now, cost, wait)
	default:
		return true
	}
	return l.left(v, at) >= l.Burst-maxNumber
}

// giveBack returns tokens to the limit, as many as fit, and returns how many.
func (l *Limit) giveBack(v *level, at instant, tokens int64) (given int64) {
	switch {
	case l.remembers():
		return v.forgetLatest(tokens)
	case l.keepsExcess():
		given = min(tokens, l.Burst-l.whole(v)+v.excess)
		if l.unuse(v, given); v.units != nil {
			l.cap(v.units)
		}
		v.fitCuts()
		l.endIfUnused(v, at.now)
		return given
	}
	switch l.Algorithm {
	case wire.TokenBucket:
		given = min(tokens, l.Burst-l.left(v, at))
		l.give(v.units, tokens)
		return given
	case wire.FixedWindow, wire.SlidingWindow: // what was charged last goes back first
		for i := range slices.Backward(v.spent[:]) {
			n := min(tokens-given, v.spent[i])
			v.spent[i] -= n
			given += n
		}
	}
	return given
}

// carry converts an up-to-date level to a new limit. Used tokens stay used. A window continues at the new
// rate if its algorithm, period and zone are unchanged.
func (l *Limit) carry(v *level, at instant, left int64, to *Limit, format byte) *level {
	same := l.Algorithm == to.Algorithm
	switch {
	case l.movesTo(to, v, at):
		return l.move(v, at, to, format)
	case same && l.remembers():
		return &level{takes: to.counting(v.takes, int64(at.now))}
	case same && l.keepsExcess() && (l.Algorithm == wire.TokenBucket || l.sameWindow(to, at)):
		return l.resize(v, to)
	case same && l.Algorithm == wire.TokenBucket:
		return &level{units: l.edit(v.units, to)}
	case same && l.Per == to.Per && l.sameCalendar(to):
		return v.clone()
	}
	used := l.Burst - left + v.excess
	if l.Algorithm == wire.SlidingWindow {
		used = l.slidingUsed(v, at.now)
	}
	c := to.withUsed(min(max(used, 0), maxNumber), at)
	switch {
	case used <= 0:
	case l.isFirstUse():
		c.since = v.since
	case l.Algorithm == wire.FixedWindow:
		c.since = v.start
	default:
		c.since = at.wall - l.Per
	}
	return c
}

// withUsed returns the level of a limit that has just used its first tokens.
func (l *Limit) withUsed(used int64, at instant) *level {
	c := l.fresh(at)
	switch {
	case l.remembers():
		l.remember(c, int64(at.now), used)
	case l.keepsExcess():
		l.use(c, used)
	case l.Algorithm == wire.TokenBucket:
		l.charge(c.units, used)
	case l.Algorithm == wire.FixedWindow:
		c.spent[0] = used
	case l.Algorithm == wire.SlidingWindow:
		c.spent[1] = used
	}
	return c
}
