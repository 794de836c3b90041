package oracle

import (
	"math/big"
	"slices"

	"github.com/rlstore/rlstore/internal/wire"
)

// This file models the turns of takes that wait, from format 6 on. The rules are in fsm/accounting/turns.go. Only a receipt can free a
// turn in the middle of a queue, and the model believes those policies. internal/test/promises checks them.

// turn is when a take that waits goes ahead.
type turn struct {
	at      uint64
	cost    int64
	skipped map[string]int64 // by limit: a token bucket's nanoseconds, or a fixed window's tokens
}

// followsTurns reports whether limit i is charged for the time of a turn. A token bucket that keys share is not.
func (b *bucket) followsTurns(i int) bool {
	l := &b.set.Limits[i]
	if b.name.isOverflow() && l.Algorithm == wire.TokenBucket {
		return false
	}
	return b.set.hasTurns && i < b.set.keyLimits() && l.decides()
}

// spendAtTurn is like [Limit.spend], but a token bucket first becomes one that is full no sooner than at the turn.
func (l *Limit) spendAtTurn(v *level, at instant, cost int64, wait uint64) (skipped int64, ok bool) {
	if l.Algorithm == wire.TokenBucket && wait > l.untilFull(v.units) {
		skipped = int64(wait-l.untilFull(v.units)) + 1
		v.units.Sub(l.full, new(big.Int).Mul(new(big.Int).SetUint64(wait), l.bigRate))
	}
	before := v.spent[0]
	l.endIfUnused(v, at.now+wait)
	ok = l.spend(v, at, cost, wait)
	if l.resets() {
		skipped = v.spent[0] - before - cost
	}
	return skipped, ok
}

func (b *bucket) addTurn(t turn) {
	if b.set.hasTurns && !b.name.isOverflow() {
		later := len(b.turns)
		for later > 0 && b.turns[later-1].at > t.at {
			later--
		}
		b.turns = slices.Insert(slices.Clone(b.turns), later, t)
	}
}

// dropTurns removes the last turns after a refund, and gives back what they have skipped.
func (b *bucket) dropTurns(cost int64) {
	if !b.set.hasTurns || b.set.Action != wire.NoAction && !b.set.keepsLimits {
		return
	}
	b.turns = slices.DeleteFunc(slices.Clone(b.turns), func(t turn) bool { return t.at <= b.at.now })
	for cost > 0 && len(b.turns) > 0 {
		last := &b.turns[len(b.turns)-1]
		if cost < last.cost {
			last.cost -= cost
			return
		}
		cost, b.turns = cost-last.cost, b.turns[:len(b.turns)-1]
		end := b.at.now
		if len(b.turns) > 0 {
			end = b.turns[len(b.turns)-1].at
		}
		for i, v := range b.levels[:b.set.keyLimits()] {
			l := &b.set.Limits[i]
			switch skipped := last.skipped[l.Name]; {
			case l.remembers():
				v.endQueueAt(int64(end))
			case !b.followsTurns(i) || skipped == 0:
			case l.Algorithm == wire.TokenBucket:
				l.advance(v, b.at.now-uint64(skipped), b.at, 0)
			case l.isFirstUse() && l.endsBy(v, last.at) > 0,
				l.Algorithm == wire.FixedWindow && l.windowOf(b.at.to(last.at).wall) != l.windowOf(b.at.wall):
				l.giveBack(v, b.at, skipped)
			}
		}
		b.clamp()
	}
}

// endQueueAt moves the tokens of a sliding window that count from a later time to this one.
func (v *level) endQueueAt(end int64) {
	if i := slices.IndexFunc(v.takes, func(t taken) bool { return t.at >= end }); i >= 0 {
		v.takes = append(v.takes[:i:i], taken{end, total(v.takes[i:])})
	}
}
