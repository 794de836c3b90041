package oracle

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models imports, and the used tokens in the answer to a peek. The rules are in usage.go in package fsm.
// What limits with keep count is checked by package check.

// unknownUsed stands for a number that the model doesn't have.
const unknownUsed = -1

// used returns how many tokens or permits each limit has used.
func (b *bucket) used() (tokens []int64) {
	for i, v := range b.levels {
		switch l := &b.set.Limits[i]; {
		case l.keep > 0:
			tokens = append(tokens, unknownUsed)
		case l.Algorithm == wire.SlidingWindow:
			tokens = append(tokens, l.slidingUsed(v, b.at.now))
		default:
			tokens = append(tokens, l.Burst-b.left(i)+v.excess)
		}
	}
	if b.blockedFor > 0 {
		tokens = append(tokens, 0)
	}
	return tokens
}

func sameUsed(got, want int64) bool { return want == unknownUsed || got == min(want, maxNumber) }

// setUsed applies an import.
func (m *model) setUsed(op *Op) outcome {
	b := m.load(op.name(), op.Set)
	full := m.bucketFor(op, nil).isOverflow()
	for name, tokens := range op.Price().named() {
		i := slices.IndexFunc(b.set.Limits[:b.set.keyLimits()], func(l Limit) bool { return l.Name == name })
		if i < 0 || !b.set.Limits[i].hasTokens() {
			return fail(api.InvalidRequest)
		}
		full = full || b.set.Limits[i].keep > 0 && m.memory != 0 && op.overflowed // for the count of the window
		b.levels[i] = b.set.Limits[i].withUsed(tokens, b.at)
	}
	if full {
		return fail(api.Conflict)
	}
	b.clamp()
	m.store(b)
	return outcome{verdict: Imported, answer: b.describe(b.scarcest(), 1)}.from(b)
}

// WindowOfCharge returns the start of the fixed window of charge, by the clock of a place that is not earlier.
func (l *Limit) WindowOfCharge(charge, seenFrom *Place) int64 {
	return l.windowOf(seenFrom.at.to(charge.at.now).wall)
}

// WindowBefore returns the start of the fixed window before the one that begins at start.
func (l *Limit) WindowBefore(start int64) int64 { return l.windowOf(max(0, start-1)) }

// Keeps reports whether the usage of the window that begins at start is still kept at a time of day.
func (l *Limit) Keeps(start, wall int64) bool { return l.windowsUntil(start, wall) <= l.keep }

// TimeOfDay returns the shard's time of day at the last entry.
func (s *Shard) TimeOfDay() int64 { return s.m.instant().wall }
