package oracle

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models imports into limits without keep, and the used tokens in the answer to a peek. The rules are in
// docs/usage-reference.md.

// usedBy returns how many tokens or permits limit i has used.
func (b *bucket) usedBy(i int) int64 {
	l := &b.set.Limits[i]
	if l.Algorithm == wire.SlidingWindow {
		return l.slidingUsed(b.levels[i], b.at.now)
	}
	return l.Burst - b.left(i) + b.levels[i].excess
}

// used returns what a peek says that each limit has used.
func (b *bucket) used() (tokens []int64) {
	for i := range b.set.Limits {
		tokens = append(tokens, min(b.usedBy(i), maxNumber))
	}
	if b.blockedFor > 0 {
		tokens = append(tokens, 0)
	}
	return tokens
}

// setUsed applies an import.
func (m *model) setUsed(op *Op) outcome {
	b := m.load(op.name(), op.Set)
	for name, tokens := range op.Price().named() {
		i := slices.IndexFunc(b.set.Limits[:b.set.keyLimits()], func(l Limit) bool { return l.Name == name && l.hasTokens() })
		if i < 0 {
			return fail(api.InvalidRequest)
		}
		before := b.levels[i]
		b.levels[i] = b.set.Limits[i].withUsed(tokens, b.at)
		if m.format >= 9 {
			b.set.Limits[i].continueWindow(b.levels[i], before, b.at)
		}
	}
	if m.bucketFor(op, nil).isOverflow() {
		return fail(api.Conflict)
	}
	b.clamp()
	m.store(b)
	return outcome{verdict: Imported, answer: b.describe(b.scarcest(), 1)}.from(b)
}
