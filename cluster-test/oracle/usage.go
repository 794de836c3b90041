package oracle

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models imports, and the used tokens in the answer to a peek. The rules are in import.go and usage.go in
// package fsm. What limits with keep count is checked by package check.

// unknownUsed stands for a number that the model doesn't have.
const unknownUsed = -1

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
	for i, l := range b.set.Limits {
		if l.keep > 0 || slices.ContainsFunc(b.set.Meters, func(m Meter) bool { return m.Follows == l.Name }) {
			tokens = append(tokens, unknownUsed)
		} else {
			tokens = append(tokens, b.usedBy(i))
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
	m.bookOf(op.name(), b.set)
	metered := len(b.set.Meters) > 0 // then a key with usage needs no room, and the model doesn't know who has any
	full := m.bucketFor(op, nil).isOverflow() && (!metered || op.overflowed)
	var imported []string
	for name, tokens := range op.Price().named() {
		meter := slices.IndexFunc(b.set.Meters, func(m Meter) bool { return m.Name == name })
		if meter >= 0 {
			name = b.set.Meters[meter].Follows
		}
		i := slices.IndexFunc(b.set.Limits[:b.set.keyLimits()], func(l Limit) bool { return l.Name == name && l.hasTokens() })
		switch {
		case i < 0 && meter < 0:
			return fail(api.InvalidRequest)
		case i < 0:
			continue
		case metered: // leases can still return their tokens
			tokens, imported = min(tokens+b.leased(), maxNumber), append(imported, name)
		case b.set.Limits[i].keep > 0: // before format 4, the count of the window needs room, too
			full = full || m.memory != 0 && op.overflowed
		}
		b.levels[i] = b.set.Limits[i].withUsed(tokens, b.at)
	}
	if full {
		return fail(api.Conflict)
	}
	for _, h := range b.holds {
		for j, l := range h.set.Limits {
			if slices.Contains(imported, l.Name) {
				h.unpaid = append(h.unpaid, j)
			}
		}
	}
	b.clamp()
	m.store(b)
	return outcome{verdict: Imported, answer: b.describe(b.scarcest(), 1)}.from(b)
}

// TimeOfDay returns the shard's time of day at this place.
func (p *Place) TimeOfDay() int64 { return p.at.wall }

// TimeOfDay returns the shard's time of day at the last entry.
func (s *Shard) TimeOfDay() int64 { return s.m.instant().wall }
