package oracle

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// This file models how a shard becomes two. The rules are in docs/decisions/0034.

// Child returns the shard that the last entry has created, or nil.
func (s *Shard) Child() *Shard { return s.child }

// Owns reports whether the shard has a slot now.
func (s *Shard) Owns(slot uint16) bool { return slot < slotCount && s.m.owned[slot] }

// fork applies a fork entry. It returns nil if the shard has that version of the slot map already.
func (s *Shard) fork(e *logEntry) *Shard {
	if e.version <= s.m.version {
		return nil
	}
	goes := e.own[0]
	child := &Shard{TrustQuota: s.TrustQuota, m: s.m.clone(goes.shard), sets: s.sets, replies: s.replies}
	child.tagsOverflowed = s.tagsOverflowed
	for slot, had := range s.m.owned {
		moves := int(goes.from) <= slot && slot <= int(goes.to)
		s.m.owned[slot], child.m.owned[slot] = had && !moves, had && moves
	}
	s.m.version, child.m.version, child.m.memory = e.version, e.version, e.memory
	s.m.forget(func(slot int) bool { return child.m.owned[slot] })
	child.m.forget(func(slot int) bool { return !child.m.owned[slot] })
	if s.m.format >= 5 {
		s.m.keepAnswers(func(slot int) bool { return !child.m.owned[slot] }, true)
		child.m.keepAnswers(func(slot int) bool { return child.m.owned[slot] }, false)
	}
	for name := range s.m.buckets {
		var number int
		_, err := fmt.Sscanf(name.Key, overflowPrefix+"%d", &number)
		switch {
		case err != nil || s.tagsOverflowed || strings.HasSuffix(name.Policy, poolSuffix):
		case !slices.Contains(child.m.owned[4*number:][:4], true):
			child.m.delete(name)
		case !slices.Contains(s.m.owned[4*number:][:4], true):
			s.m.delete(name)
		}
	}
	return child
}

// keepAnswers deletes the request ids and the parts of sessions that only the other side of a fork needs. getsReply says
// whether this side answers the batches that begin with a slot. The oracle has no limit for the memory, so it closes no session; a
// history must have fewer than 512 of them at a fork.
func (m *model) keepAnswers(getsReply func(slot int) bool, isParent bool) {
	maps.DeleteFunc(m.ids, func(_ callerID, p *Place) bool {
		beginsHere := p.Batch != nil && m.owned[p.Batch[0].Op.slot()]
		return p.Format >= 5 && !m.owned[p.Op.slot()] && !beginsHere
	})
	for id, s := range m.sessions {
		if string(id[:4]) == "node" {
			if !isParent {
				delete(m.sessions, id)
			}
			continue
		}
		for seq, p := range s.first {
			if p.Format >= 5 && !getsReply(p.Op.slot()) {
				delete(s.first, seq)
				s.elsewhere[seq] = true
			}
		}
		isNeeded := len(s.first) > 0 || !slices.Contains(s.regions[:], false)
		for slot, owned := range m.owned {
			isNeeded = isNeeded || owned && s.regions[slot/64]
		}
		if !isNeeded {
			delete(m.sessions, id)
		}
	}
}

// noteTag records if an overflow bucket serves a key outside its own four slots. Both sides of a fork then keep them all.
func (s *Shard) noteTag(op *Op) {
	if op.overflowed && op.Set.Pool == 0 && uint64(slotOf(op.Key)) != xxhash.Sum64String(op.Key)%slotCount {
		s.tagsOverflowed = true
	}
}

// clone copies the whole state for another shard. Both share the holds, so one must forget each.
func (m *model) clone(shard uint32) *model {
	c := newModel(shard)
	c.format, c.now, c.offset = m.format, m.now, m.offset
	c.keys, c.blocks = maps.Clone(m.keys), maps.Clone(m.blocks)
	c.endings, c.ids, c.hasAccounts = maps.Clone(m.endings), maps.Clone(m.ids), maps.Clone(m.hasAccounts)
	c.returned, c.canceled = slices.Clone(m.returned), slices.Clone(m.canceled)
	for name, b := range m.buckets {
		c.buckets[name] = b.clone()
	}
	for name, levels := range m.parked {
		c.parked[name] = parkedLevels{}
		for id, b := range levels {
			c.parked[name][id] = b.clone()
		}
	}
	for _, h := range m.holds.byExpiry {
		c.holds.add(h)
	}
	for id, s := range m.sessions {
		c.sessions[id] = &sessionState{s.last, s.acked, maps.Clone(s.first), s.regions, maps.Clone(s.elsewhere)}
	}
	return c
}

// forget deletes what belongs to some slots. An overflow bucket belongs to none, unless it is part of a pool.
func (m *model) forget(isGone func(slot int) bool) {
	gone := func(name BucketName) bool {
		if policy, pooled := strings.CutSuffix(name.Policy, poolSuffix); pooled {
			return isGone(slotOf(strings.TrimSuffix(policy, anonymousSuffix)))
		}
		return !name.isOverflow() && isGone(slotOf(name.Key))
	}
	for name := range m.buckets {
		if gone(name) {
			m.delete(name)
		}
	}
	for id, h := range m.holds.byID {
		if isGone(slotInID(id)) {
			m.holds.remove(h)
		}
	}
	maps.DeleteFunc(m.parked, func(name BucketName, _ parkedLevels) bool { return gone(name) })
	maps.DeleteFunc(m.blocks, func(name BucketName, _ block) bool { return gone(name) })
	m.canceled = slices.DeleteFunc(m.canceled, func(id [16]byte) bool { return isGone(slotInID(id)) })
}
