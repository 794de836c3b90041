package oracle

import (
	"math/big"

	"github.com/rlstore/rlstore/internal/wire"
)

// This file models how much a token bucket or a fixed window owes after an edit, from format 3 on. The rules are in
// debt.go in package fsm/algorithm.

// keepsExcess reports whether the rules of this file apply.
func (l *Limit) keepsExcess() bool {
	return !l.old && (l.Algorithm == wire.TokenBucket || l.resets())
}

// whole returns the whole tokens of a level.
func (l *Limit) whole(v *level) int64 { return l.left(v, instant{}) }

// add adds whole tokens, without any cap.
func (l *Limit) add(v *level, tokens int64) {
	if l.Algorithm == wire.TokenBucket {
		l.charge(v.units, -tokens)
	} else {
		v.spent[0] -= tokens
	}
}

// mostDebt returns how much an edit can make a key owe.
func (l *Limit) mostDebt() int64 {
	if l.resets() {
		return 0
	}
	return min(l.Burst, maxNumber-l.Burst)
}

// oweAtMost turns any larger debt into excess.
func (l *Limit) oweAtMost(v *level, debt int64) {
	if over := -l.whole(v) - debt; over > 0 {
		l.add(v, over)
		v.excess = min(v.excess+over, maxNumber)
	}
}

// use counts tokens as used.
func (l *Limit) use(v *level, tokens int64) {
	debt := max(-l.whole(v), l.mostDebt())
	l.add(v, -tokens)
	l.oweAtMost(v, debt)
}

// unuse gives tokens back: first to a debt beyond mostDebt, then to the excess. The caller caps the result.
func (l *Limit) unuse(v *level, tokens int64) {
	deep := min(tokens, max(0, -l.whole(v)-l.mostDebt()))
	absorbed := min(tokens-deep, v.excess)
	v.excess -= absorbed
	l.add(v, tokens-absorbed)
}

// period returns the nanoseconds in which a limit allows its rate.
func (l *Limit) period() *big.Int {
	if l.Per == 0 {
		return big.NewInt(31 * 24 * 3600 * 1e9)
	}
	return big.NewInt(l.Per)
}

// allows returns how many tokens the limit allows in some nanoseconds, up to maxNumber.
func (l *Limit) allows(nanos uint64) int64 {
	n := new(big.Int).SetUint64(nanos)
	if n.Mul(n, l.bigRate).Div(n, l.period()).Cmp(big.NewInt(maxNumber)) > 0 {
		return maxNumber
	}
	return n.Int64()
}

// resize converts a level to a limit with the same algorithm and window.
func (l *Limit) resize(v *level, to *Limit) *level {
	tokens, c := l.whole(v), v.clone()
	if v.waits && l.resets() { // the windows before the last take's stay closed
		closed := (v.spent[0] - 1) / l.Rate
		c.spent[0] = min(min(closed, maxNumber/to.Rate+1)*to.Rate+min(v.spent[0]-closed*l.Rate, to.Rate), maxNumber)
		return c
	}
	if l.Algorithm == wire.TokenBucket {
		c.units = l.edit(v.units, to)
	}
	to.add(c, tokens-to.whole(c))
	if to.Burst >= l.Burst {
		to.unuse(c, to.Burst-l.Burst)
	} else {
		to.use(c, l.Burst-to.Burst)
	}
	if l.Rate != to.Rate || l.Per != to.Per || l.Burst != to.Burst {
		most := to.Burst
		if v.waits {
			most = max(most, to.allows(l.time(new(big.Int).Mul(big.NewInt(-tokens), l.period()))))
		}
		to.oweAtMost(c, min(most, maxNumber-to.Burst))
	}
	return c
}

// clampWithExcess is [Limit.clamp].
func (l *Limit) clampWithExcess(v *level, leased int64) (lost int64) {
	if most := max(l.Burst-leased, -l.mostDebt()); l.whole(v) >= most {
		lost = l.whole(v) - most
		l.add(v, -lost)
		if l.Algorithm == wire.TokenBucket {
			v.units.Mul(big.NewInt(most), l.bigPer)
		}
	}
	uncounted := max(0, leased-(l.Burst-l.whole(v)+v.excess))
	v.excess += uncounted
	return lost + uncounted
}

// upgrade converts a level of an older format, as it was stored at the given time. l has the new rules.
func (l *Limit) upgrade(v *level, at instant) *level {
	switch {
	case l.remembers():
		return l.rememberOld(v, int64(at.now))
	case l.keepsExcess() && -l.whole(v) > l.Burst+l.allows(24*3600*1e9):
		l.oweAtMost(v, l.mostDebt())
	}
	return v
}
