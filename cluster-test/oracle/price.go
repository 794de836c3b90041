package oracle

import (
	"iter"
	"slices"

	"github.com/rlstore/rlstore/internal/wire"
)

// This file models per-limit costs. The rules are in docs/policies-reference.md.

// Price is what an operation costs. The limits named in Costs have their own cost, and the others have Cost. A
// limit whose cost is 0 is skipped.
type Price struct {
	Cost  int64
	Costs string // encoded as in the log, which keeps prices comparable; see [wire.Costs]
}

// flat returns a price that is the same for all limits.
func flat(cost int64) Price { return Price{Cost: cost} }

// Price returns what the operation costs.
func (op *Op) Price() Price { return Price{op.Cost, op.costs} }

func (h *hold) price() Price { return Price{h.cost, h.op.costs} }

// named iterates over the limit names and their costs.
func (p Price) named() iter.Seq2[string, int64] {
	return wire.Costs(p.Costs).All()
}

// lookup returns the cost for a limit, and whether p names that limit.
func (p Price) lookup(limit string) (cost int64, named bool) {
	for name, cost := range p.named() {
		if name == limit {
			return cost, true
		}
	}
	return p.Cost, false
}

// Of returns how many tokens or permits l must have available.
func (p Price) Of(l *Limit) int64 {
	if l.Algorithm == wire.Concurrency {
		return 1 // whatever the cost
	}
	cost, _ := p.lookup(l.Name)
	return cost
}

// neverAdmits reports whether a limit can never allow p.
func (b *bucket) neverAdmits(p Price) bool {
	return slices.ContainsFunc(b.set.Limits, func(l Limit) bool {
		return b.set.caps(&l) && p.Of(&l) > l.Burst-l.Headroom(b.priority)
	})
}

// misnames reports whether p is invalid for s. An unknown name is an error unless each of the key's limits
// has its own cost. A commit may also repeat the names in its estimate.
func (p Price) misnames(s *LimitSet, estimate Price) bool {
	unknown := false
	for name := range p.named() {
		_, estimated := estimate.lookup(name)
		unknown = unknown || !estimated && !slices.ContainsFunc(s.Limits, func(l Limit) bool { return l.Name == name })
	}
	return unknown && slices.ContainsFunc(s.Limits, func(l Limit) bool {
		_, named := p.lookup(l.Name)
		return !named && l.Algorithm != wire.Concurrency && l.decides()
	})
}
