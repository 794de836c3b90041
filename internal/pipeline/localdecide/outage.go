package localdecide

import (
	"cmp"

	"github.com/rlstore/rlstore/internal/pipeline/membucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// HasFallback reports whether the policies of a request let this process decide it in an outage. fitsSoft says
// whether a soft bucket could; see [membucket.CanDecide].
//
// Buckets in memory can't charge several budgets together, so those must all be open, unless one denies the request
// anyway. A key that is exempt or off needs no rule, because it would deny nothing.
func HasFallback(budgets []Budget, fitsSoft bool) bool {
	if len(budgets) == 1 {
		return budgets[0].isUnenforced() || budgets[0].hasRule(fitsSoft)
	}
	allPass := true
	for i := range budgets {
		b := &budgets[i]
		if b.isBanned() && b.hasRule(true) {
			return true
		}
		isOpen := b.Set != nil && b.Set.FallsBackTo(wire.FailOpen)
		allPass = allPass && (isOpen || b.isUnenforced())
	}
	return allPass
}

func (b *Budget) hasRule(fitsSoft bool) bool {
	return b.Set != nil && (!b.Set.FallsBackTo(wire.FailClosed) || b.Set.Mode == wire.ModeSoft && fitsSoft)
}

// InOutage decides a request that the cluster has not answered. It appends an answer for each budget to
// answers. If the request must fail, it appends nothing.
//
// The first row that matches applies:
//
//	request                            answer             because
//	neither a take nor a single peek   none               only the cluster can keep or change anything
//	can't be together                  none               the cluster would reject it
//	has no fallback                    none               see HasFallback
//	a budget is banned                 denied             a proxy that fails open would let an error pass
//	any other                          by each budget     see answerByRule
func InOutage(answers []Answer, t *membucket.Table, op *wire.Op, budgets []Budget, outage membucket.Outage) []Answer {
	isSinglePeek := op.Kind == wire.Peek && len(budgets) == 1
	if op.Kind != wire.Take && !isSinglePeek || CheckTogether(budgets) != nil {
		return answers
	}
	op = withBudgets(op, budgets)
	if !HasFallback(budgets, membucket.CanDecide(op)) {
		return answers
	}
	if hasBan(budgets) {
		for i := range budgets {
			answers = append(answers, answerByAction(t, op, &budgets[i], membucket.Denied))
		}
		return answers
	}
	before := len(answers)
	for i := range budgets {
		a := answerByRule(t, op, &budgets[i], outage)
		if !a.Decided() {
			return answers[:before]
		}
		answers = append(answers, a)
	}
	return answers
}

func hasBan(budgets []Budget) bool {
	for i := range budgets {
		if budgets[i].isBanned() {
			return true
		}
	}
	return false
}

// answerByRule lets a soft bucket or the fallback decide one budget. If a request has several, that charges nothing,
// because each is open, off or exempt.
func answerByRule(t *membucket.Table, op *wire.Op, b *Budget, outage membucket.Outage) Answer {
	if b.isUnenforced() {
		return answerByAction(t, op, b, membucket.Allowed)
	}
	return NewAnswer(t.AfterOutage(b.Policy, op, b.Set, outage), op, b.Set)
}

// answerByAction returns the answer for a budget of a request that needs no bucket, because of an action or because
// it is off.
func answerByAction(t *membucket.Table, op *wire.Op, b *Budget, verdict membucket.Verdict) Answer {
	d := t.AllowUncharged(b.Policy, cmp.Or(b.Set, b.Action))
	d.Verdict = verdict
	if b.isExempt() || b.isBanned() {
		return NewAnswer(d, op, b.Action)
	}
	return NewAnswer(d, op, b.Set)
}
