package limiter

import (
	"iter"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// The operations of a request with several budgets share their fate: they fail, pass without a shard, or go into one
// part together. See [wire.Budget].

// requests iterates over the operations of each request.
func (pl *plan) requests() iter.Seq[[]plannedOp] {
	return func(yield func([]plannedOp) bool) {
		for rest := pl.ops; len(rest) > 0 && yield(rest[:rest[0].budget.Len()]); {
			rest = rest[rest[0].budget.Len():]
		}
	}
}

// checkBudgets fails all operations of a request if one has failed, or if they can't be decided together.
func checkBudgets(request []plannedOp, keys *[wire.MaxBudgets]string) {
	var problem *api.Problem
	var budgets [wire.MaxBudgets]wire.BudgetKey
	for i := range request {
		planned := &request[i]
		if planned.problem != nil {
			problem = planned.budget.Problem(planned.problem)
			break
		}
		budgets[i] = wire.BudgetKey{Set: &planned.set.LimitSet, Key: keys[i], Slot: planned.slot}
	}
	if problem == nil {
		problem = wire.CheckTogether(budgets[:len(request)])
	}
	for i := range request {
		request[i].problem = problem
	}
}

// enforceBudgetsTogether sends all budgets of a request to the shard, unless all are off.
func (pl *plan) enforceBudgetsTogether() {
	for request := range pl.requests() {
		allOff := !slices.ContainsFunc(request, func(planned plannedOp) bool { return !planned.unenforced })
		for i := range request {
			request[i].unenforced = allOff
		}
	}
}

// ruleOf returns the set with the failure rule of a budget. The set of an exempt key has none.
func (pl *plan) ruleOf(planned *plannedOp, op *wire.Op) *policy.Set {
	if planned.set.Action == wire.Allow {
		return pl.sets[op.PolicyIndex]
	}
	return planned.set
}

// markBudgetRules corrects [plan.markFailureRules]: a request with several budgets has a failure rule only if all are
// open. So two requests for one key can disagree. Their whole slot then goes into one part, to keep their order.
func (pl *plan) markBudgetRules() {
	var disagrees, hasRule [api.Slots]bool
	allOpen := true
	for i, op := range pl.batch.All() {
		planned := &pl.ops[i]
		if !planned.needsShard() {
			continue
		}
		if op.Budget.Count != 0 {
			allOpen = (allOpen || op.Budget.Index == 0) && pl.ruleOf(planned, &op).OnUnavailable == wire.FailOpen
			if op.Budget.HasNext() {
				continue
			}
			for j := i - int(op.Budget.Index); j <= i; j++ {
				disagrees[planned.slot] = disagrees[planned.slot] || pl.ops[j].hasFailureRule != allOpen
				pl.ops[j].hasFailureRule = allOpen
			}
		}
		hasRule[planned.slot] = hasRule[planned.slot] || planned.hasFailureRule
	}
	for i := range pl.ops {
		if planned := &pl.ops[i]; disagrees[planned.slot] {
			planned.hasFailureRule = hasRule[planned.slot]
		}
	}
}

// outageVotes collects what the failure rules say about the budgets of a request.
type outageVotes [wire.MaxBudgets]membucket.Decision

// add records the vote for operation i. After the last budget, it allows the request if all votes do.
func (v *outageVotes) add(pl *plan, i int, op *wire.Op, d membucket.Decision) {
	v[op.Budget.Index] = d
	votes := v[:op.Budget.Count]
	if op.Budget.HasNext() || slices.ContainsFunc(votes, func(d membucket.Decision) bool { return !d.Decided() }) {
		return
	}
	for n, vote := range votes {
		pl.setDecision(&pl.ops[i-int(op.Budget.Index)+n], op, vote)
	}
}
