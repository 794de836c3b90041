package clustertime

import "slices"

// MajorityTime returns what the time of day of a shard should be. current is what it is now, and
// clocks are the wall clocks of the members that answered.
//
// The time changes only if more than half of all members are ahead of it, or more than
// half are behind it. Then it moves to the nearest of their clocks that leaves no such
// majority. If the number of members is odd and all of them answered, that is the median.
//
// MajorityTime sorts clocks in place.
func MajorityTime(current int64, clocks []int64, members int) int64 {
	majority := members/2 + 1
	if len(clocks) < majority {
		return current
	}
	slices.Sort(clocks)
	atLeast, atMost := clocks[len(clocks)-majority], clocks[majority-1]
	return min(max(current, atLeast), atMost)
}
