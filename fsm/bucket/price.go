package bucket

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/internal/wire"
)

// Price is what an operation costs each limit. A limit whose cost is 0 is neither checked nor charged.
type Price struct {
	Cost  int64 // for the limits that are not named
	Named wire.Costs
}

// Uniform returns the same cost for all limits.
func Uniform(cost int64) Price { return Price{Cost: cost} }

// Of returns the cost for the limit with this name.
func (p Price) Of(limit string) int64 { return p.Named.Of(limit, p.Cost) }

// Instead returns the cost for a limit if p is the final price of a reservation. Named costs leave the others as they
// were estimated.
func (p Price) Instead(limit string, estimate int64) int64 {
	if p.Named == "" {
		return p.Cost
	}
	return p.Named.Of(limit, estimate)
}

// ForLimit returns the cost for limit i.
func (p Price) ForLimit(s *Set, i int) int64 {
	if p.Named == "" {
		return p.Cost
	}
	return p.Named.Of(s.Names[i], p.Cost)
}

// ForCredits returns the cost for the limit with credits, or the default if s has none.
func (p Price) ForCredits(s *Set) int64 {
	if s.CreditLimit < 0 {
		return p.Cost
	}
	return p.ForLimit(s, s.CreditLimit)
}

// ForMeter returns the cost for a meter. Callers may name the meter, or the key's own limit.
func (p Price) ForMeter(mt *meter.Meter) int64 {
	if p.Named == "" {
		return p.Cost
	}
	return p.Named.Of(mt.Follows, p.Of(mt.Name))
}

// required is like ForLimit, but a concurrency limit always needs one permit.
func (p Price) required(s *Set, i int) int64 {
	if s.NeedsPermit && s.Limits[i].CountsPermits() {
		return 1
	}
	return p.ForLimit(s, i)
}

// ID identifies a price in 64 bits. It is the cost itself if all limits have the same one, and otherwise a hash with the
// sign bit set.
func (p Price) ID() int64 {
	if p.Named == "" {
		return p.Cost
	}
	return int64(table.Mix(api.Hash(string(p.Named))+uint64(p.Cost)) | 1<<63)
}

// excess says why a price would be denied no matter how long the caller waits. The zero value says that it wouldn't.
type excess struct {
	cost, burst int64
	limit       int // -1 if all limits have the same cost
}

func (e excess) exists() bool { return e.cost > 0 }

// excessOf compares a cost that all limits have with the smallest of their bursts.
func excessOf(cost, burst int64) excess {
	if cost <= burst {
		return excess{}
	}
	return excess{cost, burst, -1}
}

// excess compares p with the bursts of s, less the headroom.
func (p Price) excess(s *Set, priority bool) excess {
	if p.Named == "" && s.headroom == nil {
		return excessOf(p.Cost, s.minBurst)
	}
	for i := range s.Limits {
		if s.neverDenies(i) || s.Denies || i == s.CreditLimit || s.Closed.Has(i) {
			continue
		}
		if cost, burst := p.required(s, i), s.Limits[i].Burst; cost > burst-s.reserved(i, priority) {
			return excess{cost, burst, i}
		}
	}
	return excess{}
}

// CheckNames looks for typos in the costs of a request, which has a set for each budget. An override may have fewer limits
// than its policy, so an unknown name counts as a typo only if each set also has a limit that is missing a cost. Names in
// checked are known to be valid.
func CheckNames(costs, checked wire.Costs, sets ...*Set) *api.Problem {
	for name := range costs.All() {
		excuses := func(s *Set) bool {
			couldLackIt := s.HasTokens || len(sets) == 1
			return s.IndexOf(name) >= 0 || couldLackIt && s.isCoveredBy(costs)
		}
		if checked.Of(name, -1) < 0 && !slices.ContainsFunc(sets, excuses) {
			return sets[0].ErrNoLimit(name)
		}
	}
	return nil
}

// isCoveredBy reports whether costs names each enforced limit that has tokens.
func (s *Set) isCoveredBy(costs wire.Costs) bool {
	for i := range s.Limits {
		if s.enforcesTokens(i) && costs.Of(s.Names[i], -1) < 0 {
			return false
		}
	}
	return true
}

// enforcesTokens reports whether limit i is neither a concurrency limit nor in shadow mode.
func (s *Set) enforcesTokens(i int) bool { return !s.Limits[i].CountsPermits() && !s.IsShadow(i) }
