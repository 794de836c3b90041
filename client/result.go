package client

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/sender"
	"github.com/rlstore/rlstore/internal/wire"
)

// extraResults are results of single operations that are not part of a [Decision].
type extraResults struct {
	refunded int64
	hold     wire.HoldOutcome
}

// Receive implements [sender.Receiver]. The senders of a batch call it concurrently, but for different items.
func (cl *storeCall) Receive(it *sender.Item, set *wire.SetInfo, r *wire.Result) {
	if r.Status == wire.StatusError {
		cl.results[it.Index].Err = problemError(r.Problem())
	}
	if cl.lease != nil {
		cl.lease.Result(it.Index, set, r)
	} else if r.Status != wire.StatusError {
		cl.setDecision(it, set, r)
	}
}

// setDecision records a result that is not an error.
func (cl *storeCall) setDecision(it *sender.Item, set *wire.SetInfo, r *wire.Result) {
	d := &cl.results[it.Index].Decision
	d.Key, d.Commit, d.Cost, d.Duplicate = it.Key, r.Commit, it.Cost, r.Duplicate
	d.costs = it.Costs
	if it.Inline {
		d.inline = it.Policy
	} else {
		d.Policy = it.Policy
	}
	if len(cl.results) == 1 {
		cl.extra.refunded = r.Refunded
		if r.Hold != nil {
			cl.extra.hold = *r.Hold
		}
	}
	if it.Kind == wire.Refund || it.Kind == wire.Reset {
		cl.c.memory.ForgetDenial(it.Policy, it.Key)
	}
	if set == nil {
		return
	}
	cl.c.memory.Learn(it.Policy, &it.Op, set, r)
	d.Allowed = r.Allowed(set) && (r.Status != wire.StatusState || it.Kind == wire.Peek)
	d.Wait, d.Shadowed = wire.FromMicros(r.WaitUS), r.Shadowed
	d.State.fill(set, r, it.Kind == wire.Peek)
	if it.Kind == wire.Take {
		d.Source = set.SourceName()
	}
}

// fill sets all fields of s that describe the policy's limits and mode.
func (s *State) fill(set *wire.SetInfo, r *wire.Result, peek bool) {
	tightest := limitState(&set.Limits[r.Binding], r.Limits[r.Binding])
	s.LimitName, s.Limit, s.Remaining = tightest.Name, tightest.Limit, tightest.Remaining
	s.RetryAfter, s.ResetAfter, s.Window = tightest.RetryAfter, tightest.ResetAfter, tightest.Window
	s.Mode, s.Source = set.ModeName(), api.SourceStore
	if set.Source == wire.FromOverflow {
		s.Source = api.SourceOverflow
	}
	s.PolicyRevision = set.Revision
	if len(r.Limits) == 1 && !peek {
		return
	}
	s.Limits = make([]LimitState, len(r.Limits))
	for i, v := range r.Limits {
		s.Limits[i] = limitState(&set.Limits[i], v)
	}
}

func limitState(l *wire.LimitInfo, v wire.LimitValues) LimitState {
	return LimitState{
		Name: l.Name, Unit: l.Unit, Limit: l.Burst, Remaining: v.Remaining,
		RetryAfter: wire.FromMicros(v.RetryAfterUS), ResetAfter: wire.FromMicros(v.ResetAfterUS), Window: l.Window(),
	}
}
