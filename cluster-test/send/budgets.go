package send

import (
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/oracle"
)

// also returns the further budgets of a request.
func also(op *check.Op) (budgets []api.Budget) {
	for _, b := range op.Also {
		budgets = append(budgets, api.Budget{Policy: b.Policy, Key: b.Key})
	}
	return budgets
}

// receipt returns the receipt of a refund for all its budgets.
func receipt(op *check.Op) string {
	text := op.Receipt
	for _, b := range op.Also {
		text += "." + b.Receipt
	}
	return text
}

// answerOfBudget returns the part of an answer that concerns budget i. For the budget that the top of the answer
// describes, it uses the top, so that this is checked, too. Only its place in the log identifies that budget, and
// budgets that were decided without the log have none.
func answerOfBudget(top *oracle.Answer, i int) *oracle.Answer {
	a := *top.Budgets[i]
	if top.Commit.Index != 0 && *a.Commit == *top.Commit {
		a = *top
	}
	if top.Refunded != 0 {
		a.Refunded = oracle.NotTold
	}
	a.Allowed, a.Duplicate, a.Hold, a.Budgets = top.Allowed, top.Duplicate, top.Hold, nil
	if top.Receipt != "" {
		a.Receipt = strings.Split(top.Receipt, ".")[i]
	}
	return &a
}
