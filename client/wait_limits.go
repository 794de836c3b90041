package client

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/line"
)

// This file reads from a decision what a line needs to know.

// mayPassIn reports whether a take is denied, but could be repeated within some time.
func (d *Decision) mayPassIn(left time.Duration) bool {
	isRefused := d.restOf(api.BlockLimit, api.DenyLimit) > 0
	return !d.Allowed && !isRefused && max(d.RetryAfter, d.restOf(api.PauseLimit)) <= left
}

// restOf returns how long the longest of some stand-ins, such as a pause, holds the key back.
func (s *State) restOf(standIns ...string) (rest time.Duration) {
	for _, l := range s.allLimits() {
		if slices.Contains(standIns, l.Name) {
			rest = max(rest, l.RetryAfter, l.ResetAfter)
		}
	}
	return rest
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
	a.Revision = own.PolicyRevision
	for _, l := range own.allLimits() {
		mayHaveCredits := own.Credits > 0 && l.IsFixed
		if l.Limit > 0 && !l.Shadow && !l.Overage && !mayHaveCredits {
			a.Refills = append(a.Refills, api.Refill{Name: l.Name, Limit: l.Limit, WindowMS: l.Window.Milliseconds()})
		}
	}
	return a
}
