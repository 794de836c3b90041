package fsm

import (
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/wire"
)

// price is what an operation costs each limit. A limit whose cost is 0 is neither checked nor charged.
type price struct {
	defaultCost int64 // for the limits that are not named
	named       wire.Costs
}

func priceOf(op *wire.Op) price { return price{op.Cost, op.Costs} }

// uniformPrice returns the same cost for all limits.
func uniformPrice(cost int64) price { return price{defaultCost: cost} }

// of returns the cost for the limit with this name.
func (p price) of(limit string) int64 { return p.named.Of(limit, p.defaultCost) }

// instead returns the cost for a limit if p is the final price of a reservation. Named costs leave the others as they
// were estimated.
func (p price) instead(limit string, estimate int64) int64 {
	if p.named == "" {
		return p.defaultCost
	}
	return p.named.Of(limit, estimate)
}

// forLimit returns the cost for limit i.
func (p price) forLimit(s *limitSet, i int) int64 {
	if p.named == "" {
		return p.defaultCost
	}
	return p.named.Of(s.limitNames[i], p.defaultCost)
}

// forCredits returns the cost for the limit with credits, or the default if s has none.
func (p price) forCredits(s *limitSet) int64 {
	if s.creditLimit < 0 {
		return p.defaultCost
	}
	return p.forLimit(s, s.creditLimit)
}

// required is like forLimit, but a concurrency limit always needs one permit.
func (p price) required(s *limitSet, i int) int64 {
	if s.limits[i].CountsPermits() {
		return 1
	}
	return p.forLimit(s, i)
}

// id identifies a price in 64 bits. It is the cost itself if all limits have the same one, and otherwise a hash with the
// sign bit set.
func (p price) id() int64 {
	if p.named == "" {
		return p.defaultCost
	}
	return int64(table.Mix(api.Hash(string(p.named))+uint64(p.defaultCost)) | 1<<63)
}

// checkBurst returns an error if the price would be denied no matter how long the caller waits.
func (p price) checkBurst(s *limitSet, priority bool) opError {
	if p.named == "" && s.headroom == nil {
		if p.defaultCost > s.minBurst {
			return errExceedsBurst(p.defaultCost, s.minBurst, s)
		}
		return opError{}
	}
	for i := range s.limits {
		switch cost, burst := p.required(s, i), s.limits[i].Burst; {
		case s.isShadow(i) || s.denies || i == s.creditLimit:
		case cost > burst:
			return opErrorf(api.CostExceedsBurst,
				"the cost for %q is %d, but that limit allows at most %d at once", s.limitNames[i], cost, burst)
		case cost > burst-s.reserved(i, priority):
			return opErrorf(api.CostExceedsBurst, "the cost for %q is %d, but that limit keeps %d of its %d for requests with priority",
				s.limitNames[i], cost, s.headroom[i], burst)
		}
	}
	return opError{}
}

// checkNames looks for typos in the costs of a request, which has a set for each budget. An override may have fewer limits
// than its policy, so an unknown name counts as a typo only if each set also has a limit that is missing a cost. Names in
// checked are known to be valid.
func checkNames(costs, checked wire.Costs, sets ...*limitSet) opError {
	for name := range costs.All() {
		excuses := func(s *limitSet) bool {
			return s.indexOf(name) >= 0 || s.isCoveredBy(costs) && (s.hasTokens || len(sets) == 1)
		}
		if checked.Of(name, -1) < 0 && !slices.ContainsFunc(sets, excuses) {
			return sets[0].errNoLimit(name)
		}
	}
	return opError{}
}

// isCoveredBy reports whether costs names each enforced limit that has tokens.
func (s *limitSet) isCoveredBy(costs wire.Costs) bool {
	for i := range s.limits {
		if !s.limits[i].CountsPermits() && !s.isShadow(i) && costs.Of(s.limitNames[i], -1) < 0 {
			return false
		}
	}
	return true
}

func (s *limitSet) errNoLimit(name string) opError {
	return opErrorf(api.InvalidRequest, "policy %q has no limit %q for this key; its limits are %s",
		s.policyName, name, strings.Join(s.limitNames, ", "))
}
