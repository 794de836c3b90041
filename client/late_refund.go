package client

import (
	"maps"
	"slices"
	"time"

	"github.com/rlstore/rlstore/internal/wire"
)

// After prepares d for a delayed [Client.Refund], where elapsed is the time since the take was sent. Pass the result to
// Refund in place of d. ok is false if nothing is left to refund.
//
// If the take has no Receipt, the result excludes each limit that would have refilled completely by now, because the
// refund would add tokens to a later window.
func (d Decision) After(elapsed time.Duration) (_ Decision, ok bool) {
	if d.Receipt != "" {
		return d, true
	}
	budgets := d.Budgets
	if len(budgets) == 0 {
		budgets = []State{d.State}
	}
	costs := maps.Collect(d.costs.All())
	for i := range budgets {
		lapsed, live := budgets[i].limitsAfter(elapsed)
		if d.lapsed[i] = len(live) == 0; d.lapsed[i] {
			continue
		}
		ok = true
		for _, name := range lapsed { // costs can't tell budgets apart, so this errs on the side of the limit
			costs[name] = 0
		}
	}
	d.costs = wire.NewCosts(costs)
	return d, ok
}

// limitsAfter returns the names of the limits that would be full again after a time, and those of the others. A limit that
// the take has left full doesn't lapse, because credits may have paid.
func (s *State) limitsAfter(elapsed time.Duration) (lapsed, live []string) {
	// After a take served from memory, only s has the binding limit's current values.
	others := slices.DeleteFunc(slices.Clone(s.Limits), func(l LimitState) bool { return l.Name == s.LimitName })
	for _, l := range append(others, LimitState{Name: s.LimitName, ResetAfter: s.ResetAfter}) {
		if 0 < l.ResetAfter && l.ResetAfter <= elapsed {
			lapsed = append(lapsed, l.Name)
		} else {
			live = append(live, l.Name)
		}
	}
	return lapsed, live
}
