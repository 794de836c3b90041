package store

import (
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// A caller was told when its first-use window ends, so from format 9 on, edits must not put that off. A limit with
// another period or algorithm takes over the used tokens, and the window itself is parked. Then:
//
//	if                                            then
//	the new limit is a shorter first-use window   it ends no later than the old one
//	the limit returns before the window's end     the window goes on, with all that the key has used
//	it returns after that end                     the window's own tokens no longer count

// keepsEnds reports whether these rules apply.
func (st *Store) keepsEnds() bool { return formats.KeptEnds.In(st.Format) }

// agesOf returns the age of each first-use window of b, and 0 for other limits.
func agesOf(b *bucket.Bucket) (ages bucket.PerLimit) {
	for i := range b.Set.Limits {
		ages[i] = b.Levels[i].Age
	}
	return ages
}

// keepEarlierEnds applies the first rule to a bucket that has just had the limits old, with these ages.
func keepEarlierEnds(b *bucket.Bucket, old *bucket.Set, ages *bucket.PerLimit) {
	for i, name := range b.Set.Names {
		if j := old.IndexOf(name); j >= 0 && ages[j] > 0 {
			b.Set.Limits[i].EndNoLaterThan(&b.Levels[i], &old.Limits[j], ages[j])
		}
	}
}

// endedTokens returns the tokens of a parked window that has ended, as far as the limits meanwhile may still count
// them. parked must not be advanced yet, and meanwhile may be nil.
func (st *Store) endedTokens(parked *bucket.Bucket, meanwhile *bucket.Set, now uint64) int64 {
	if !st.keepsEnds() || meanwhile == nil {
		return 0
	}
	i, dt := meanwhile.IndexOf(parked.Set.Names[0]), now-parked.At.Timestamp
	if i < 0 {
		return 0
	}
	return meanwhile.Limits[i].MayStillCount(parked.Set.Limits[0].UsedInEndedWindow(&parked.Levels[0], dt), dt)
}
