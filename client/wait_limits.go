package client

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/line"
)

// This file reads from a decision what a line needs to know.

// passesWithoutTurn reports whether a take is denied although it would pass in time. The store gives no turns for a limit
// with headroom.
func (d *Decision) passesWithoutTurn(left time.Duration) bool {
	isHeldBack := func(l LimitState) bool { return api.IsStandIn(l.Name) }
	return !d.Allowed && d.ResetAfter <= left && !slices.ContainsFunc(d.allLimits(), isHeldBack)
}

// allLimits returns the limits of all budgets, even if there is only one.
func (s *State) allLimits() (all []LimitState) {
	for i := range s.Budgets {
		all = append(all, s.Budgets[i].allLimits()...)
	}
	switch {
	case all != nil:
		return all
	case s.Limits != nil:
		return s.Limits
	}
	return []LimitState{{
		Name: s.LimitName, Limit: s.Limit, Remaining: s.Remaining, ResetAfter: s.ResetAfter, Window: s.Window,
		Overage: s.Overage, IsFixed: s.IsFixed,
	}}
}

func (d *Decision) answerForLine() line.Answer {
	a, own := line.Answer{Commit: d.Commit, Wait: d.Wait}, &d.State
	for _, l := range d.allLimits() {
		if !l.Shadow && !l.Overage {
			limit := line.Limit{Name: l.Name, Size: l.Limit, Remaining: l.Remaining, ResetAfter: l.ResetAfter}
			a.Limits = append(a.Limits, limit)
		}
	}
	if len(d.Budgets) > 0 {
		own = &d.Budgets[0]
	}
	for _, l := range own.allLimits() {
		mayHaveCredits := own.Credits > 0 && l.IsFixed
		if l.Limit > 0 && !l.Shadow && !l.Overage && !mayHaveCredits {
			a.Refills = append(a.Refills, api.Refill{Name: l.Name, Limit: l.Limit, WindowMS: l.Window.Milliseconds()})
		}
	}
	return a
}
