package steps

import (
	"cmp"
	"time"

	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// HasFailureRule reports whether the policies of a request let this process decide it in an outage. fitsSoft says
// whether a soft bucket could; see [membucket.CanDecide].
//
// Buckets in memory can't charge several budgets together, so those must all be open. An exempt key needs no rule: it
// would deny nothing, and a client that has seen only such keys of a policy doesn't know the rule.
func HasFailureRule(budgets []Budget, fitsSoft bool) bool {
	if len(budgets) == 1 {
		set := budgets[0].Set
		return set != nil && (set.OnUnavailable != wire.FailClosed || set.Mode == wire.ModeSoft && fitsSoft)
	}
	for i := range budgets {
		b := &budgets[i]
		isOpen := b.Set != nil && b.Set.OnUnavailable == wire.FailOpen
		if !isOpen && !b.isExempt() {
			return false
		}
	}
	return true
}

// InOutage decides a request that the store has not answered for this long. It appends an answer for each budget to
// answers. If the request must fail, it appends nothing.
//
// The first row that matches applies:
//
//	request                            answer             because
//	neither a take nor a single peek   none               only the store can keep or change anything
//	can't be together                  none               the store would refuse it
//	a take; all are off or exempt      allowed            the store would not count it
//	has no failure rule                none               see HasFailureRule
//	a budget is banned                 denied             a proxy that fails open would let an error pass
//	any other                          by each budget     see answerByRule
func InOutage(answers []Answer, t *membucket.Table, op *wire.Op, budgets []Budget, outage time.Duration) []Answer {
	isSinglePeek := op.Kind == wire.Peek && len(budgets) == 1
	if op.Kind != wire.Take && !isSinglePeek || CheckTogether(budgets) != nil {
		return answers
	}
	if Unenforced(op.Kind, budgets) {
		for i := range budgets {
			answers = append(answers, answerByAction(t, op, &budgets[i], membucket.Allowed))
		}
		return answers
	}
	if !HasFailureRule(budgets, membucket.CanDecide(op)) {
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

// answerByRule lets a soft bucket or the failure rule decide one budget. If a request has several, that charges nothing,
// because they are all open.
func answerByRule(t *membucket.Table, op *wire.Op, b *Budget, outage time.Duration) Answer {
	if b.isExempt() {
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
