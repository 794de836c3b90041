package client

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/line"
	"github.com/rlstore/rlstore/internal/pipeline/inbound"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file reads from a decision what a line needs to know.

func init() {
	inbound.EnforcedWait = func(decision any) time.Duration { return decision.(*Decision).enforcedWait() }
}

// enforcedWait returns how long an allowed take must sleep. In shadow mode, the cluster still reports a wait.
func (d *Decision) enforcedWait() time.Duration {
	if d.gates != nil && len(d.gates) == 0 {
		return 0
	}
	return d.Wait
}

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
	return []LimitState{{Name: s.LimitName, ResetAfter: s.ResetAfter}}
}

// isRefusedFor reports whether a call is denied for some time, whatever its bucket holds.
func (d *Decision) isRefusedFor(left time.Duration) bool {
	isClosed := slices.ContainsFunc(d.gates, func(g api.Gate) bool { return g.Closed && g.RetryAfterMS > 0 })
	return isClosed || d.restOf(api.PauseLimit, api.BlockLimit, api.DenyLimit) > left
}

// lateGates returns the limits to which time alone brings the tokens of a denied call too late. A wait of up to a
// minute doesn't count, because the cluster also names that for a top-up, which may come at any time.
func (d *Decision) lateGates(left time.Duration) []api.Gate {
	return slices.DeleteFunc(slices.Clone(d.gates), func(g api.Gate) bool {
		return wire.AlgorithmNamed(g.Algorithm).CountsPermits() || g.RetryAfterMS <= api.Millis(max(left, wire.DenyRetry))
	})
}

// staysLate reports whether a gate lacks tokens at the deadline, even if all open reservations are canceled.
func staysLate(g api.Gate, atDeadline api.State, cost int64) bool {
	if g.Budget < len(atDeadline.Budgets) {
		atDeadline = atDeadline.Budgets[g.Budget]
	}
	return slices.ContainsFunc(atDeadline.Limits, func(l api.LimitState) bool {
		return l.Name == g.Name && l.Held != nil && l.Remaining+*l.Held < max(cost, 1) // a debt also stops a cost of 0
	})
}

func (d *Decision) hasFailedOpen() bool {
	isOpen := func(s State) bool { return s.Source == api.SourceOpen }
	return d.Allowed && (isOpen(d.State) || slices.ContainsFunc(d.Budgets, isOpen))
}

func (d *Decision) answerForLine() line.Answer {
	a := line.Answer{Commit: d.Commit, Revision: d.PolicyRevision, Wait: d.Wait, Gates: d.gates}
	if len(d.Budgets) > 0 {
		a.Revision = d.Budgets[0].PolicyRevision
	}
	if a.Gates == nil { // from memory
		a.Gates = []api.Gate{{
			Name: d.LimitName, Limit: d.Limit, Remaining: d.Remaining,
			WindowUS: d.Window.Microseconds(), ResetAfterMS: d.ResetAfter.Milliseconds(),
		}}
	}
	return a
}
