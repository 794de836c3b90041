package client

import (
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/pipeline/localdecide"
	"github.com/rlstore/rlstore/internal/pipeline/membucket"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/wire"
)

// A call keeps the outcome of each item as a [Decision], or for an entry point in the form that a node would send.

// setResponse records an item's response, which has no failure. It doesn't retain resp.
func (call *clusterCall) setResponse(item *batcher.Item, resp multibudget.Response) {
	if call.encodable != nil {
		call.encodable[item.Index].copy(resp)
		return
	}
	summary := resp.Summarize()
	call.results[item.Index].setFromResponse(item, resp, &summary)
	if len(call.results) == 1 {
		call.refunded = summary.Refunded
		if hold := resp[0].Hold; hold != nil {
			call.hold = *hold
		}
	}
}

// setFromBucket records the decision of a lease, a soft bucket or a local bucket about an item.
func (call *clusterCall) setFromBucket(item *batcher.Item, mem *membucket.Decision) {
	if call.encodable != nil {
		answer := localdecide.NewAnswer(*mem, &item.Op, nil)
		call.encodable[item.Index].describe(&answer, item.Kind)
		return
	}
	call.results[item.Index].setFromBucket(item, mem)
	call.refunded = mem.Refunded
}

// setAnswers records what this client has decided about each budget of an item.
func (call *clusterCall) setAnswers(item *batcher.Item, answers []localdecide.Answer) {
	if answers[0].Source != wire.FromOpen { // a bucket decides only a request with one budget
		call.setFromBucket(item, &answers[0].Decision)
		return
	}
	resp := make(multibudget.Response, len(answers))
	for i := range answers {
		answers[i].Describe(&resp[i], item.Kind)
	}
	call.setResponse(item, resp)
}

func (d *Decision) setFromResponse(item *batcher.Item, resp multibudget.Response, summary *multibudget.Summary) {
	own := &resp[0]
	d.Cost, d.inline, d.costs = item.Cost, item.Inline, item.Costs
	d.Duplicate, d.Receipt = own.Duplicate, resp.Receipt()
	d.Wait, d.Shadowed, d.ShadowedBy = wire.FromMicros(summary.WaitUS), summary.Shadowed, summary.ShadowedBy
	d.Allowed, d.rememberFor = isAllowed(own, item.Kind), time.Duration(own.RememberMS)*time.Millisecond
	d.gates = resp.Gates(&item.Op)
	if len(resp) == 1 {
		d.State.fill(item.BudgetAt(0), own, item.Kind)
		return
	}
	budgets := make([]State, len(resp))
	for i := range budgets {
		budgets[i].fill(item.BudgetAt(i), &resp[i], item.Kind)
	}
	d.State = budgets[summary.Top]
	d.Budgets = budgets
}

// isAllowed reports whether an operation was granted. For a peek, it reports whether a take would be.
func isAllowed(res *multibudget.Result, kind wire.Kind) bool {
	switch {
	case res.Set == nil:
		return false
	case res.Status != wire.StatusState:
		return res.Allowed(res.Set)
	}
	return kind == wire.Peek && (len(res.Limits) == 0 || res.Allowed(res.Set)) // see assumedOpen
}

// fill describes the result of one budget.
func (s *State) fill(budget Budget, res *multibudget.Result, kind wire.Kind) {
	s.Policy, s.Key, s.Commit = budget.Policy, budget.Key, res.Commit
	set := res.Set
	if set == nil {
		return
	}
	if len(set.Limits) > 0 { // see assumedOpen
		s.Mode, s.PolicyRevision = set.ModeName(), set.Revision
	}
	if set.SourceName() == api.SourceOpen { // nothing is known about the key's tokens
		s.Source = api.SourceOpen
		return
	}
	s.Source = set.StoreSourceName()
	if kind == wire.Take || kind.MakesHold() {
		s.Source = set.SourceName()
	}
	s.fillLimits(set, &res.Result, kind)
}

func (d *Decision) setFromBucket(item *batcher.Item, mem *membucket.Decision) {
	if item.Kind == wire.Take {
		d.Receipt = mem.ReceiptText(item.Cost)
	}
	set, limits := mem.LastState.Set, membucket.Cached(mem.LastState, limitStates)
	d.describeLimit(set, &limits[mem.Binding])
	d.Allowed = mem.Verdict == membucket.Allowed
	d.Policy, d.Key, d.Cost = item.Policy, item.Key, item.Cost
	d.Remaining = mem.Remaining
	d.RetryAfter, d.ResetAfter, d.Wait = mem.RetryAfter.Duration(), mem.ResetAfter.Duration(), mem.Wait
	d.Mode, d.PolicyRevision = set.ModeName(), set.Revision
	d.Source = mem.Source.String()
	if mem.Source != wire.FromLocal {
		d.Commit = mem.LastState.Commit
	}
	if len(limits) > 1 {
		d.Limits = limits
	}
}
