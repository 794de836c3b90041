package limiter

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// A node repeats denials for callers that have no memory of their own. The Go client has, and only needs to know the rule.

func remembersDenials(s *policy.Set) bool { return s != nil && s.RememberDenials > 0 }

// repeatDenials answers the takes of a plan that the cluster has just denied again and again.
func (l *Limiter) repeatDenials(pl *plan, opts Options) {
	if pl.batch.Atomic || !slices.ContainsFunc(pl.sets, remembersDenials) {
		return
	}
	pl.began = time.Now()
	pl.repeats = opts.origin.isCaller() && !opts.Hints && pl.batch.Session.Seq == 0
	var buffer budgetBuffer
	for i, ops := range multibudget.Split(pl.batch) {
		r := &pl.requests[i]
		if !r.needsShard() || r.kind.ActsOnHold() || r.kind == wire.Take && !pl.repeats {
			continue
		}
		for j, b := range pl.known(r, ops, &buffer) {
			var res multibudget.Result
			b.Policy = pl.batch.Policies[ops[j].PolicyIndex].Name
			if l.repeater.BeforeCluster(&b, &ops[j], &res) {
				r.isDelegated, pl.delegated = true, with(pl.delegated, i, multibudget.Response{res})
			}
		}
	}
}

// rememberDenials learns from the reply to a plan that repeatDenials has seen.
func (l *Limiter) rememberDenials(pl *plan, reply []byte) {
	if pl.began.IsZero() {
		return
	}
	took, i := time.Since(pl.began), -1
	for res := range pl.batch.Results(reply) {
		i++
		planned := &pl.budgets[i]
		if planned.policySet == nil || res.Op.Kind == wire.Take && !pl.repeats {
			continue
		}
		b := planned.rules()
		b.Policy, b.Key = pl.batch.Policies[res.Op.PolicyIndex].Name, res.Op.Key
		result := multibudget.Result{Result: res.Result, Set: res.LimitSet}
		if res.LimitSet != nil {
			result.RememberMS = res.CapRemembering(res.LimitSet, uint16(planned.policySet.RememberDenials.Milliseconds()))
		}
		l.repeater.AfterCluster(&b, &res.Op, &result, took)
	}
}

// withRemembering tells the caller for how long it may repeat the denials of a reply.
func (l *Limiter) withRemembering(b *wire.Batch, reply []byte) []byte {
	durationOf := func(name string) time.Duration {
		name, _ = api.CutAnonymous(name)
		if s, ok := l.catalog.LimitSet(name); ok {
			return s.RememberDenials
		}
		return 0
	}
	if !slices.ContainsFunc(b.Policies, func(ref wire.PolicyRef) bool { return durationOf(ref.Name) > 0 }) {
		return reply
	}
	return wire.WithRemembering(reply, durationOf)
}
