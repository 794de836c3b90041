package clustertime

import (
	"slices"
	"time"
)

const (
	// Tolerance is how far a time of day may be off before it is corrected. The measurement of a peer's clock can
	// itself be off by half a second.
	Tolerance = time.Second
	// MaxSpread is how far apart clocks may be and still agree. It allows for machines that merely drift.
	MaxSpread = time.Minute
)

// IsUnset reports whether a wall clock reading is before 1990, as after a boot without a hardware clock.
func IsUnset(wall int64) bool { return time.Unix(0, wall).UTC().Year() < 1990 }

// WithoutUnset returns a copy of clocks without the unset ones.
func WithoutUnset(clocks []int64) []int64 { return slices.DeleteFunc(slices.Clone(clocks), IsUnset) }

// TimeOfDay is what the members' wall clocks establish about the current time, in nanoseconds since 1970.
type TimeOfDay struct {
	// Estimate is the best available time. Unless IsAgreed, it may come from a single wrong clock.
	Estimate int64
	// IsAgreed reports that Estimate is right to within [MaxSpread], provided that most members' clocks are right. It
	// doesn't show that any two clocks match: if an odd number of members all have a set clock and answer, it is always
	// true, and Estimate follows the median.
	IsAgreed bool
	// Passed is a time that a majority of the clocks has reached, or 0 if too few are known. It is never after
	// Estimate. Delete and expire by it, but date nothing by it, because it is only a lower bound.
	Passed int64
}

// ReadClocks evaluates the wall clocks of the members that answered. The estimate is preferred, unless a majority
// contradicts that by more than [Tolerance].
func ReadClocks(preferred int64, clocks []int64, members int) TimeOfDay {
	atLeast, atMost, ok := majorityBounds(WithoutUnset(clocks), members)
	if !ok {
		return TimeOfDay{Estimate: preferred}
	}
	estimate := min(max(preferred, atLeast), atMost)
	if time.Duration(estimate-preferred).Abs() <= Tolerance {
		estimate = preferred
	}
	return TimeOfDay{
		Estimate: estimate,
		IsAgreed: time.Duration(atMost-atLeast) <= MaxSpread,
		Passed:   min(atLeast, estimate),
	}
}
