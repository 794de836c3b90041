package oracle

import (
	"slices"

	"github.com/rlstore/rlstore/internal/wire"
)

// This file models refunds without a receipt. The rules are in docs/http-api.md.

// refund applies a refund, and reports whether the levels changed. The answer says what the binding limit got.
func (b *bucket) refund(op *Op, format byte) (out outcome, changed bool) {
	given := make([]int64, len(b.levels))
	if !b.set.Off || format < 4 {
		for i, v := range b.levels[:b.set.refundable()] {
			l := &b.set.Limits[i]
			given[i] = l.giveBack(v, b.at, op.Price().Of(l)) - l.clamp(v, b.at, b.leased())
		}
		b.dropTurns(op.Cost)
	}
	binding := b.scarcest()
	a := b.describe(binding, 1)
	a.Refunded = given[binding]
	return outcome{verdict: Refunded, answer: a}, slices.Max(given) > 0
}

// refundable returns how many limits get tokens from a refund. A ban leaves a key its own.
func (s *LimitSet) refundable() int {
	switch {
	case s.Action == wire.NoAction:
		return len(s.Limits)
	case s.keepsLimits:
		return s.keyLimits()
	}
	return 0
}
