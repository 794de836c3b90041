package oracle

import (
	"fmt"
	"maps"
	"slices"
)

// This file models the levels of the limits that a key has lost, from format 4 on. The rules are in parked.go in
// package fsm.

// parkedLevels has a bucket with one limit for each parked level of a key.
type parkedLevels map[limitID]*bucket

// limitID is what makes a limit the same one under another revision.
type limitID string

func (l *Limit) id() limitID { return limitID(fmt.Sprint(l.Name, " ", l.Algorithm, " ", l.Per)) }

// has reports whether s has a limit. s can be nil.
func (s *LimitSet) has(id limitID) bool {
	return s != nil && slices.ContainsFunc(s.Limits, func(l Limit) bool { return l.id() == id })
}

// adopt is like [bucket.adopt], but limits that come back get their parked levels.
func (m *model) adopt(b *bucket, s *LimitSet) {
	old, levels := b.set, b.levels
	b.adopt(s)
	if m.format >= 9 {
		b.keepEarlierEnds(old, levels)
	}
	m.unpark(b, old)
}

// unpark gives their parked levels to the limits of b that old lacks. old is nil if b is new. It reports whether any
// level has changed.
func (m *model) unpark(b *bucket, old *LimitSet) (changed bool) {
	for i, l := range b.set.Limits[:b.set.keyLimits()] {
		if parked := m.parked[b.name][l.id()]; parked != nil && !old.has(l.id()) {
			counts := b.at.to(parked.at.now).wall >= b.levels[i].since || int64(parked.at.now) >= b.levels[i].start
			if ended := m.endedTokens(parked, old); ended > 0 && counts {
				l.unuse(b.levels[i], min(ended, b.usedBy(i)))
				l.endIfUnused(b.levels[i], b.at.now)
			}
			parked = parked.clone()
			parked.format = m.format
			parked.advance(b.at)
			parked.convert(b.set)
			hasBegun := l.isFirstUse() && parked.levels[i].start < int64(b.at.now)
			if more := parked.usedBy(i) - b.usedBy(i); more > 0 || more == 0 && hasBegun {
				b.levels[i], changed = parked.levels[i], true
			} else if m.format >= 9 {
				l.continueWindow(b.levels[i], parked.levels[i], b.at)
			}
			b.set.Limits[i].clamp(b.levels[i], b.at, b.leased())
		}
	}
	return changed
}

// revives reports whether a key has no bucket, but a parked level that the limits s bring back.
func (m *model) revives(name BucketName, s *LimitSet) bool {
	return len(m.parked[name]) > 0 && m.current(name, s).revived
}

// park keeps the used levels that storing b would lose, and forgets those that b has got back.
func (m *model) park(b *bucket) {
	maps.DeleteFunc(m.parked[b.name], func(id limitID, _ *bucket) bool { return b.set.has(id) })
	if m.format < 4 || m.buckets[b.name] == nil {
		return
	}
	old := m.current(b.name, b.set)
	for i, l := range old.set.Limits[:old.set.keyLimits()] {
		if b.set.has(l.id()) || !l.hasTokens() || old.usedBy(i) <= 0 {
			continue
		}
		if m.parked[b.name] == nil {
			m.parked[b.name] = parkedLevels{}
		}
		m.parked[b.name][l.id()] = &bucket{set: &LimitSet{Limits: []Limit{l}}, at: old.at, levels: old.levels[i:][:1]}
	}
}

// settleParked settles a reservation with those of its limits that b has lost.
func (m *model) settleParked(b *bucket, h *hold, final Price) {
	for _, l := range h.set.Limits[:h.set.keyLimits()] {
		estimate, _ := h.price().lookup(l.Name)
		cost, named := final.lookup(l.Name)
		parked := m.parked[b.name][l.id()]
		if m.format < 5 || parked == nil || b.set.has(l.id()) || cost == estimate || !named && final.Costs != "" {
			continue
		}
		if parked.advance(b.at); cost < estimate {
			parked.undoLimit(h, 0, estimate-cost)
		} else {
			parked.set.Limits[0].spend(parked.levels[0], parked.at, min(cost-estimate, parked.creditOf(0)), 0)
		}
	}
}

// sweepParked deletes a parked level that the machine has deleted. It returns an error unless the level was full.
func (m *model) sweepParked(name BucketName, limit limitID) error {
	if m.believes(name.Policy) {
		return nil
	}
	b := m.parked[name][limit]
	if b == nil {
		return fmt.Errorf("the sweep has deleted the parked level %q of %q, which should not exist", limit, name)
	}
	if own := m.buckets[name]; own != nil && m.endedTokens(b, own.set) > 0 {
		return fmt.Errorf("the sweep has deleted the parked window %q of %q, whose tokens still count", limit, name)
	}
	if b.advance(m.instant()); !b.isFresh() {
		return fmt.Errorf("the sweep has deleted the parked level %q of %q, which has %d left", limit, name, b.left(0))
	}
	delete(m.parked[name], limit)
	return nil
}
