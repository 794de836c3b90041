package fsm

import (
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/wire"
)

// An override can take a limit away from a key, and give it back when it ends. The key must not get a fresh month that
// way. So from format 4 on, a bucket that is stored without one of its own limits parks that limit's level. A limit
// with the same name, but another algorithm or period, doesn't count as the same one: it may forget sooner.
//
//   - A parked level is a bucket with only that limit, in a table of its own. It refills as before, and nothing is
//     charged to it. The sweep deletes it once it is full.
//   - When the key has that limit again, the level is converted as for any edit, and comes back if it has used more than
//     the one that the bucket would have. It stays parked until the bucket is stored with that limit.
//   - The key's bucket is swept as usual. When the limit returns, any operation brings the bucket back, even a peek, and
//     even if there is no room. The leader sends such a peek, so that later edits reach the level; see switches.go.
//   - It counts against the memory, but needs no room. A reset deletes it.
//
// A shard can't tell an override from an edit of the policy, so a limit that is renamed back also gets its level back.

// hasLimitOf reports whether s has limit i of other, maybe with another size. s may be nil.
func (s *limitSet) hasLimitOf(other *limitSet, i int) bool {
	if s == nil {
		return false
	}
	j := s.indexOf(other.limitNames[i])
	return j >= 0 && s.limits[j].Algorithm == other.limits[i].Algorithm && s.limits[j].Per == other.limits[i].Per
}

// adopt is like [bucket.adopt], but new limits get their parked levels. It changes nothing in m.
func (m *Machine) adopt(b *bucket, e edition) {
	old := b.set
	if b.adopt(e); b.set != old {
		m.unpark(b, old)
	}
}

// unpark gives the parked levels to those limits of b that old lacks. old is nil for a new bucket. It reports
// whether any level has changed.
func (m *Machine) unpark(b *bucket, old *limitSet) (changed bool) {
	if m.parked.Len() == 0 {
		return false
	}
	var parked bucket
	for i := range b.set.numKeyLimits {
		if old.hasLimitOf(b.set, i) {
			continue
		}
		place := m.findParked(b, func(s *limitSet) bool { return s.limitNames[0] == b.set.limitNames[i] && s.hasLimitOf(b.set, i) })
		if place.Found && parked.unpack(m.parked.Get(place), &m.sets, m.stamp) == Intact {
			parked.advance(b.at)
			if l, v := &b.set.limits[i], parked.convertedLevel(b.set, i); l.Used(v, b.at.Stamp) > l.Used(b.levels[i], b.at.Stamp) {
				b.levels[i], changed = v, true
			}
		}
	}
	if b.leasedTokens != 0 {
		b.clamp()
	}
	return changed
}

// park prepares to store b. It parks the levels that b's record has and b lacks, and deletes those that b has got back.
func (m *Machine) park(b *bucket) {
	if m.format < 4 {
		return
	}
	var old *limitSet
	if b.place.Found {
		if old = m.sets.get(m.table.Get(b.place).SetID()).current(); old == b.set {
			return
		}
	}
	m.forgetParked(b, func(s *limitSet) bool { return b.set.hasLimitOf(s, 0) })
	var lost limitMask
	for i := 0; old != nil && i < old.numKeyLimits; i++ {
		if !b.set.hasLimitOf(old, i) && !old.limits[i].CountsPermits() {
			lost |= 1 << i
		}
	}
	if lost == 0 {
		return
	}
	stored := &bucket{key: b.key}
	if stored.unpack(m.table.Get(b.place), &m.sets, m.stamp) != Intact {
		return
	}
	m.advanceThroughExpiries(stored)
	for i := range old.numKeyLimits {
		if lost.has(i) && old.limits[i].Used(stored.levels[i], m.stamp) > 0 {
			parked := bucket{key: b.key, place: table.Place{Hash: b.place.Hash}, parked: true}
			parked.init(m.sets.mustIntern(old.encodeWithOnly(i), m.format), stored.at)
			parked.levels[0] = stored.levels[i]
			m.putRecord(&parked)
			m.effects.newBuckets++
		}
	}
}

// encodeWithOnly returns a set in the keyspace of s that has limit i as the key's only one.
func (s *limitSet) encodeWithOnly(i int) string {
	set, _, _ := wire.CutLimitSet(s.encoded) // it was decoded before
	limits := append([]wire.Limit{set.Limits[i]}, set.Limits[s.numKeyLimits:]...)
	limits[0].Shadow, limits[0].WarnAt, limits[0].Keep = false, 0, 0
	clear(limits[0].MoreWarnAt[:])
	only := wire.LimitSet{Policy: set.Policy, Limits: limits, Zone: set.Zone, PoolLimits: set.PoolLimits}
	return string(wire.AppendLimitSet(nil, &only))
}

// findParked looks up a parked level of b's key whose set matches.
func (m *Machine) findParked(b *bucket, matches func(*limitSet) bool) table.Place {
	return m.parked.Find(b.place.Hash, b.key, func(rec table.Record) bool {
		s := m.sets.get(rec.SetID())
		return s != nil && s.keyspace == b.set.keyspace && matches(s)
	})
}

// forgetParked deletes the parked levels of b's key whose sets match.
func (m *Machine) forgetParked(b *bucket, matches func(*limitSet) bool) {
	for m.parked.Len() > 0 {
		place := m.findParked(b, matches)
		if !place.Found {
			return
		}
		m.releaseRecord(m.parked.Get(place), true)
		m.parked.Delete(place)
	}
}

// sweepParked checks about budget parked levels, and deletes those that are full.
func (m *Machine) sweepParked(budget int) {
	if m.parked.Len() == 0 {
		return
	}
	var b bucket
	m.parkedCursor = m.parked.Sweep(m.parkedCursor, budget, func(rec table.Record) bool {
		if reason := b.unpack(rec, &m.sets, m.stamp); reason != Intact {
			m.counters.Corrupt[reason]++
		} else if !b.set.limits[0].IsFresh(b.levels[0], b.at.Stamp, m.moment()) {
			return false
		} else if o := m.options.Observer; o != nil {
			o.SweptParked(b.set.encoded, rec.Key())
		}
		m.releaseRecord(rec, true)
		return true
	})
}
