package check

import (
	"iter"
	"slices"

	"github.com/rlstore/rlstore/internal/wire"
)

// This file models per-limit costs. The rules are in docs/policies.md.

// price is what an operation costs. "Each named limit gets its own cost, and the others get cost. A limit
// whose cost is 0 is skipped."
type price struct {
	cost  int64
	costs string // encoded as in the log, which keeps prices comparable; see [wire.Costs]
}

// flat returns a price that is the same for all limits.
func flat(cost int64) price { return price{cost: cost} }

func (op *Op) price() price    { return price{op.cost(), string(wire.NewCosts(op.Costs))} }
func (op *logOp) price() price { return price{op.cost, op.costs} }
func (h *hold) price() price   { return price{h.cost, h.costs} }

// named iterates over the limit names and their costs.
func (p price) named() iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		for c := (cursor{b: []byte(p.costs)}); len(c.b) > 0; {
			if !yield(c.text(), c.positive()) {
				return
			}
		}
	}
}

// lookup returns the cost for a limit, and whether p names that limit.
func (p price) lookup(limit string) (cost int64, named bool) {
	for name, cost := range p.named() {
		if name == limit {
			return cost, true
		}
	}
	return p.cost, false
}

// of returns how many tokens or slots l must have available.
func (p price) of(l *limit) int64 {
	if l.algorithm == wire.Concurrency {
		return 1 // "one slot [...], whatever its cost"
	}
	cost, _ := p.lookup(l.name)
	return cost
}

// exceedsBurst reports whether a limit of s can never allow p.
func (p price) exceedsBurst(s *limitSet) bool {
	return slices.ContainsFunc(s.limits, func(l limit) bool { return p.of(&l) > l.burst })
}

// misnames reports whether p is invalid for s. "An unknown name is an error unless each of the key's limits
// has its own cost." A commit may also repeat the names in its estimate.
func (p price) misnames(s *limitSet, estimate price) bool {
	unknown := false
	for name := range p.named() {
		_, estimated := estimate.lookup(name)
		unknown = unknown || !estimated && !slices.ContainsFunc(s.limits, func(l limit) bool { return l.name == name })
	}
	return unknown && slices.ContainsFunc(s.limits, func(l limit) bool {
		_, named := p.lookup(l.name)
		return !named && l.algorithm != wire.Concurrency
	})
}
