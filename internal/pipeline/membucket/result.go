package membucket

import "github.com/rlstore/rlstore/internal/wire"

// Describe writes d to res as a shard would, for an operation of this kind, and returns the set for the reply. Only the
// binding limit is up to date; the others show the last values from the shard.
//
// policy is only needed if a fallback has allowed the operation without a bucket.
func (d *Decision) Describe(res *wire.Result, kind wire.Kind, policy *wire.LimitSet) *wire.LimitSet {
	*res = wire.Result{Status: wire.StatusDenied, OwnCommit: true, Limits: res.Limits[:0], Refunded: d.Refunded}
	switch {
	case kind == wire.Peek:
		res.Status = wire.StatusState
	case kind == wire.Refund:
		res.Status = wire.StatusRefunded
	case d.Verdict == Allowed:
		res.Status, res.WaitUS = wire.StatusAllowed, wire.CeilMicros(uint64(d.Wait))
	}
	if d.Source == wire.FromOpen {
		for _, l := range policy.Limits {
			res.Limits = append(res.Limits, wire.LimitValues{Remaining: l.Burst})
		}
		if policy.Enforcement == wire.EnforceOff && (kind != wire.Peek || policy.IsFromAction()) { // see SourceName
			return policy.ForReply()
		}
		return d.withSource(policy)
	}
	if d.Source != wire.FromLocal {
		res.Commit = d.LastState.Commit
	}
	for _, v := range d.LastState.Values {
		res.Limits = append(res.Limits, wire.LimitValues{Remaining: v.Remaining, ResetAfterUS: v.ResetAfterUS})
	}
	res.BindingIndex = d.Binding
	res.Limits[d.Binding] = wire.LimitValues{
		Remaining:    max(0, d.Remaining),
		RetryAfterUS: d.RetryAfter.Micros(),
		ResetAfterUS: d.ResetAfter.Micros(),
	}
	return d.withSource(d.LastState.Set)
}

func (d *Decision) withSource(s *wire.LimitSet) *wire.LimitSet {
	set := s.ForReply()
	set.Source = d.Source
	return set
}
