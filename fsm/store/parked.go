package store

import (
	"slices"

	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// An override can take a limit away from a key, and give it back when it ends. The key must not get a fresh month that
// way. So a bucket that is stored without one of its own limits parks that limit's level. A limit
// with the same name, but another algorithm or period, doesn't count as the same one: it may forget sooner.
//
//   - A parked level is a bucket with only that limit, in a table of its own. It refills as before, and no take is
//     charged to it. From format 5 on, refunds and commits reach it. The sweep deletes it once it is full.
//   - When the key has that limit again, the level is converted as for any edit, and comes back if it has used more than
//     the one that the bucket would have. It stays parked until the bucket is stored with that limit.
//   - The key's bucket is swept as usual. When the limit returns, any operation brings the bucket back, even a peek, and
//     even if there is no room. The leader sends such a peek, so that later edits reach the level.
//   - It counts against the memory, but needs no room. A reset deletes it.
//
// A shard can't tell an override from an edit of the policy, so a limit that is renamed back also gets its level back.

// Adopt is like [bucket.Bucket.Adopt], but new limits get their parked levels. It changes nothing in st.
func (st *Store) Adopt(b *bucket.Bucket, e bucket.Edition) {
	old, ages := b.Set, agesOf(b)
	b.Adopt(e, st.Format)
	if b.Set == old {
		return
	}
	if st.keepsEnds() {
		keepEarlierEnds(b, old, &ages)
	}
	st.Unpark(b, old)
}

// Unpark gives the parked levels to those limits of b that old lacks. old is nil for a new bucket. It reports
// whether any level has changed. It changes nothing in st.
func (st *Store) Unpark(b *bucket.Bucket, old *bucket.Set) (changed bool) {
	if st.tables[Parked].Len() == 0 {
		return false
	}
	for i := range b.Set.KeyLimits {
		if old.HasLimitOf(b.Set, i) {
			continue
		}
		l := &b.Set.Limits[i]
		parked := st.parkedFor(b, i)
		if parked == nil {
			continue
		}
		if ended := st.endedTokens(parked, old, b.At.Timestamp); ended > 0 {
			l.Forget(&b.Levels[i], ended, b.At, parked.At.Timestamp)
		}
		parked.Advance(b.At)
		level := parked.ConvertedLevel(b.Set, i, st.Format)
		more := l.Used(&level, b.At.Timestamp) - l.Used(&b.Levels[i], b.At.Timestamp)
		winsTie := old != nil && old.IsClosed(b.Set.Names[i]) // a closed level has the same tokens, but not their debt
		winsTie = winsTie || level.Age > 0                    // the edit would begin a first-use window anew
		if more > 0 || more == 0 && winsTie {
			b.Levels[i], changed = level, true
		} else if st.keepsEnds() {
			l.ContinueWindow(&b.Levels[i], &level)
		}
	}
	b.Clamp()
	return changed
}

// parkedFor returns the parked level for limit i of b as it was stored, or nil.
func (st *Store) parkedFor(b *bucket.Bucket, i int) *bucket.Bucket {
	place := st.FindParked(b.Set, b.Key, b.Place.Hash, func(s *bucket.Set) bool {
		return s.Names[0] == b.Set.Names[i] && s.HasLimitOf(b.Set, i)
	})
	if !place.Found {
		return nil
	}
	parked := new(bucket.Bucket)
	if st.Unpack(parked, st.tables[Parked].Get(place)) != Intact {
		return nil
	}
	return parked
}

// park prepares to store b. It parks the levels that b's record has and b lacks, and deletes those that b has got back.
func (st *Store) park(b *bucket.Bucket) {
	if !formats.ParkedLevels.In(st.Format) {
		return
	}
	var old *bucket.Set
	if b.Place.Found {
		old = st.SetAt(b.Place).Current()
	}
	if old == b.Set {
		return
	}
	st.ForgetParked(b, func(s *bucket.Set) bool { return b.Set.HasLimitOf(s, 0) })
	if lost := lostLimits(old, b.Set); lost != 0 {
		st.parkLevels(b, lost)
	}
}

// lostLimits returns the limits of a key that old has and s lacks, and whose levels are stored. old may be nil.
func lostLimits(old, s *bucket.Set) (lost bucket.LimitMask) {
	for i := 0; old != nil && i < old.KeyLimits; i++ {
		if !s.HasLimitOf(old, i) && !old.Limits[i].CountsPermits() && !old.Closed.Has(i) {
			lost |= 1 << i
		}
	}
	return lost
}

// parkLevels parks some levels of b's record, unless they are full.
func (st *Store) parkLevels(b *bucket.Bucket, limits bucket.LimitMask) {
	stored := &bucket.Bucket{Key: b.Key}
	if st.Unpack(stored, st.Record(b.Place)) != Intact {
		return
	}
	st.Advance(stored, st.Now())
	for i := range stored.Set.KeyLimits {
		if !limits.Has(i) || stored.UsedOf(i) <= 0 {
			continue
		}
		parked := bucket.Bucket{Key: b.Key, Place: table.Place{Hash: b.Place.Hash}}
		parked.Init(st.Sets.MustIntern(encodeWithOnly(stored.Set, i), st.Format), stored.At)
		parked.Levels[0] = stored.Levels[i]
		st.PutRecord(Parked, &parked)
		st.NewBuckets++
	}
}

// encodeWithOnly returns a set in the keyspace of s that has limit i as the key's only one.
func encodeWithOnly(s *bucket.Set, i int) string {
	set := s.Source()
	limits := append([]wire.Limit{set.Limits[i]}, set.Limits[s.KeyLimits:]...)
	limits[0].Shadow, limits[0].WarnAt, limits[0].Keep = false, 0, 0
	clear(limits[0].MoreWarnAt[:])
	only := wire.LimitSet{Policy: set.Policy, Limits: limits, Zone: set.Zone, PoolLimits: set.PoolLimits}
	if mt := s.MeterOf(i); s.IsBilled(i) && !mt.IsBrief { // receipts name the meter, and an override may have renamed the limit
		only.Meters = []wire.Meter{mt.Meter}
	}
	return string(wire.AppendLimitSet(nil, &only))
}

// FindParked looks up a key's parked level in the keyspace of s, whose own set matches.
func (st *Store) FindParked(s *bucket.Set, key string, hash uint64, matches func(*bucket.Set) bool) table.Place {
	return st.tables[Parked].Find(hash, key, func(rec table.Record) bool {
		stored := st.Sets.Get(rec.SetID())
		return stored != nil && stored.Keyspace == s.Keyspace && matches(stored)
	})
}

// HasParked reports whether a key has a parked level whose limit s lacks.
func (st *Store) HasParked(s *bucket.Set, key string, hash uint64) bool {
	isLost := func(parked *bucket.Set) bool { return !s.HasLimitOf(parked, 0) }
	return st.tables[Parked].Len() > 0 && st.FindParked(s, key, hash, isLost).Found
}

// ChangeParked calls change for each parked level of b's key whose set matches, in any order, and stores it. If b has lost limits
// just now, it first stores b.
func (st *Store) ChangeParked(b *bucket.Bucket, matches func(*bucket.Set) bool, change func(parked *bucket.Bucket)) {
	if b.Edit != bucket.Unedited {
		st.parkNow(b)
	}
	if st.tables[Parked].Len() == 0 {
		return
	}
	var done []*bucket.Set
	isNext := func(s *bucket.Set) bool { return matches(s) && !slices.Contains(done, s) }
	for {
		parked := &bucket.Bucket{Key: b.Key, Place: st.FindParked(b.Set, b.Key, b.Place.Hash, isNext)}
		if !parked.Place.Found {
			return
		}
		rec := st.tables[Parked].Get(parked.Place)
		done = append(done, st.Sets.Get(rec.SetID()))
		if st.Unpack(parked, rec) == Intact {
			parked.Advance(b.At)
			change(parked)
			st.PutRecord(Parked, parked)
		}
	}
}

func (st *Store) parkNow(b *bucket.Bucket) {
	st.Relocate(b)
	if old := st.SetAt(b.Place); old != nil && lostLimits(old.Current(), b.Set) != 0 {
		st.Put(b)
		st.Relocate(b)
		st.AttachPermits(b)
	}
}

// ForgetParked deletes the parked levels of b's key whose sets match.
func (st *Store) ForgetParked(b *bucket.Bucket, matches func(*bucket.Set) bool) {
	for st.tables[Parked].Len() > 0 {
		place := st.FindParked(b.Set, b.Key, b.Place.Hash, matches)
		if !place.Found {
			return
		}
		st.deleteAt(Parked, place)
	}
}
