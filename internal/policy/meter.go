package policy

import (
	"slices"

	"github.com/rlstore/rlstore/internal/wire"
)

// overrideMeters returns the meters of a key whose override has the given limits.
//
// The policy's meters stay, so that no override takes tokens off the bill or moves them to other windows. The override
// can only choose a billing day, keep the rows longer, and have meters for its custom limits.
func overrideMeters(inherited []wire.Meter, override *wire.LimitSet) []wire.Meter {
	meters := slices.Clone(inherited)
	for i := range meters {
		m := &meters[i]
		m.Follows = ""
		if l := counterpart(meters, m, override.Limits[:len(override.Limits)-override.PoolLimits]); l != nil {
			m.Follows, m.Limit, m.Keep = l.Name, l.Burst, max(m.Keep, l.Keep)
			if l.StartsOn != 0 && l.PerNS == m.PerNS {
				m.StartsOn = l.StartsOn
			}
		}
	}
	for _, own := range override.OwnMeters() {
		if !slices.ContainsFunc(meters, func(m wire.Meter) bool { return m.Follows == own.Name }) {
			meters = append(meters, own)
		}
	}
	return meters
}

// counterpart returns the limit that takes the place of m's limit in an override, or nil. That is the one with its
// name, or else a fixed window of the same length that no other meter claims.
func counterpart(meters []wire.Meter, m *wire.Meter, limits []wire.Limit) *wire.Limit {
	i := slices.IndexFunc(limits, func(l wire.Limit) bool { return l.Name == m.Name })
	if i < 0 {
		i = slices.IndexFunc(limits, func(l wire.Limit) bool {
			return l.Algorithm.Traits().Calendar && l.PerNS == m.PerNS &&
				!slices.ContainsFunc(meters, func(other wire.Meter) bool { return other.Name == l.Name || other.Follows == l.Name })
		})
	}
	if i < 0 {
		return nil
	}
	return &limits[i]
}
