package httpapi

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/wire"
)

// budgetsBody has the fields of all requests that can have several budgets.
type budgetsBody struct {
	keyBody
	Also     []alsoBody `json:"also,omitempty"`
	Priority bool       `json:"priority"`
}

type alsoBody struct {
	Policy *string `json:"policy,omitempty"`
	Key    *string `json:"key,omitempty"`
}

func (b *budgetsBody) fill(op *multibudget.Request) error {
	op.Priority, op.WantsReceipt = b.Priority, true
	if err := b.keyBody.fill(op); err != nil || len(b.Also) == 0 {
		return err
	}
	if err := wire.CheckAlso(len(b.Also)); err != nil {
		return err
	}
	op.Also = make([]api.Budget, len(b.Also))
	for i, also := range b.Also {
		var parsed multibudget.Request
		err := (&keyBody{Policy: also.Policy, Key: also.Key}).fill(&parsed)
		if err == nil {
			err = api.CheckKey(parsed.Key)
		}
		if err != nil {
			return multibudget.Blame(1+i, err)
		}
		op.Also[i] = parsed.BudgetAt(0)
	}
	return nil
}
