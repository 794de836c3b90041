package bucket

import (
	"bytes"
	"slices"

	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/meter"
)

// EditKind says how much an edit changes. The later kinds include the earlier ones.
type EditKind uint8

// The values of [EditKind].
const (
	Unedited   EditKind = iota
	Edited              // the set or the revision is another one
	Renumbered          // see [Set.ChangesNumbersOf]
)

// Adopt switches b to the limits of e. b must already be advanced. format is the shard's.
//
// If an operation's limits differ from the bucket's, the policy has been edited. Then:
//
//   - The set with the higher revision wins, and appears in the reply. So a node with an old
//     copy of the catalog can't bring back old limits. In a tie, the operation's set wins. Ties occur when
//     the cluster's enforcement changes, which doesn't raise the policies' revisions.
//   - Limits are matched by name. The old limit is first advanced to now, and then converted; see
//     [algorithm.Limit.Convert].
//   - A new limit starts fresh. A removed one is forgotten, unless the store parks it.
//   - The result is stored even if the operation is denied, but not after an error.
//
// Buckets that get no operation are switched by their leader; see switches.go in package fsm.
func (b *Bucket) Adopt(e Edition, format uint8) {
	if b.Edition == e || b.Revision > e.Revision {
		return
	}
	b.Edit = max(b.Edit, Edited)
	s := e.Set
	if b.Set == s {
		b.Revision = e.Revision
		return
	}
	old := *b
	for i := range s.Limits {
		b.Levels[i] = old.ConvertedLevel(s, i, format)
	}
	b.Edition = e
	if s.Meters != nil || s.Keeps != nil || old.Set.Keeps != nil || old.Set.Billed != 0 {
		b.MetersEdited = true
	}
	if e.Revision > old.Revision && s.ChangesNumbersOf(old.Set) {
		b.Edit = Renumbered
	}
	b.Clamp()
}

// ConvertedLevel returns the level that limit i of s would have if b adopted s.
func (b *Bucket) ConvertedLevel(s *Set, i int, format uint8) algorithm.Level {
	j := b.Set.IndexOf(s.Names[i])
	if j < 0 || b.Set.Closed.Has(j) && !isSameKind(&b.Set.Limits[j], &s.Limits[i]) { // only its parked level has refilled
		return s.Limits[i].Fresh(b.At)
	}
	return b.Set.Limits[j].Convert(b.Levels[j], b.At, &s.Limits[i], format)
}

// Upgrade gives a stored bucket the rules of the shard's format. now is any moment, for its time of day.
func (b *Bucket) Upgrade(now algorithm.Moment) {
	old := b.Set
	if old.Upgraded == nil {
		return
	}
	b.Set = old.Upgraded
	b.MetersEdited = b.MetersEdited || old.IsShared() && len(b.Set.Meters) > len(old.Meters) // see meter.Brief
	for i := range b.Set.Limits {
		if old.Limits[i].Legacy {
			b.Levels[i] = b.Set.Limits[i].Upgrade(b.Levels[i], now.ShiftTo(b.At.Timestamp))
		}
	}
}

// ChangesNumbersOf reports whether a limit of s has the same name as one of old, but other numbers, or whether s records
// usage differently. Only then does it matter when a bucket switches to s.
func (s *Set) ChangesNumbersOf(old *Set) bool {
	if s.Until != old.Until || s.Next != nil && !bytes.Equal(s.Next.Encoded, old.Next.Encoded) {
		return true
	}
	// A commit goes by the limits in the record, or under an action that hides the plan by those of its reservation.
	lacks := func(name string) bool { return s.IndexOf(name) < 0 }
	if s.Billed != 0 && (old.HidesPlan != s.HidesPlan || slices.ContainsFunc(old.Names, lacks)) {
		return true
	}
	for i, name := range s.Names {
		l, j := &s.Limits[i], old.IndexOf(name)
		if j < 0 && l.IsMovable() && l.IsOfPlan { // a parked level may begin a new period, but only for a few days
			return true
		} else if j < 0 {
			continue
		}
		was := &old.Limits[j]
		movesOtherwise := l.IsMovable() && l.IsOfPlan != was.IsOfPlan
		if !l.Equal(was) || movesOtherwise || s.Keep(i) != old.Keep(j) || s.isBilledOtherwise(i, old, j) {
			return true
		}
	}
	return !slices.EqualFunc(s.Meters, old.Meters, func(a, b meter.Meter) bool { return a.Equal(&b) })
}

// isBilledOtherwise reports whether limit i pays for what is beyond its allowance in another way than limit j of old.
func (s *Set) isBilledOtherwise(i int, old *Set, j int) bool {
	hasCredits, hadCredits := s.IsBilled(i) && i == s.CreditLimit, old.IsBilled(j) && j == old.CreditLimit
	return hasCredits != hadCredits || s.Overage.Has(i) != old.Overage.Has(j)
}

// HasLimitOf reports whether s has limit i of other, maybe with another size. A closed limit is another one, because its level
// can't hold a debt. s may be nil.
func (s *Set) HasLimitOf(other *Set, i int) bool {
	if s == nil {
		return false
	}
	j := s.IndexOf(other.Names[i])
	return j >= 0 && isSameKind(&s.Limits[j], &other.Limits[i]) && s.Closed.Has(j) == other.Closed.Has(i)
}

func isSameKind(a, b *algorithm.Limit) bool { return a.Algorithm == b.Algorithm && a.Per == b.Per }
