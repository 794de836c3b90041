package httpapi

import (
	"cmp"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// budgetsBody has the fields of all requests that can have several budgets.
type budgetsBody struct {
	keyBody
	Also     []alsoBody `json:"also"`
	Priority bool       `json:"priority"`
}

type alsoBody struct {
	Policy *string `json:"policy"`
	Key    *string `json:"key"`
}

// furtherBudget is what differs between an operation and those for its other budgets.
type furtherBudget struct {
	api.Budget
	receipt wire.Receipt
}

func (b *budgetsBody) fill(op *operation) error {
	op.Priority, op.WantsReceipt = b.Priority, true
	if err := b.keyBody.fill(op); err != nil || len(b.Also) == 0 {
		return err
	}
	if err := wire.CheckAlso(len(b.Also)); err != nil {
		return err
	}
	op.Budget.Count, op.also = uint8(1+len(b.Also)), make([]furtherBudget, len(b.Also))
	for i, also := range b.Also {
		var parsed operation
		err := (&keyBody{Policy: also.Policy, Key: also.Key}).fill(&parsed)
		if err == nil {
			err = api.CheckKey(parsed.Key)
		}
		if err != nil {
			return wire.Budget{Index: uint8(1 + i)}.Problem(err)
		}
		op.also[i].Budget = api.Budget{Policy: parsed.policy.Name, Key: parsed.Key}
	}
	return nil
}

// addTo adds an operation for each budget to b. indexOf returns the index of a further policy in b.Policies.
func (op *operation) addTo(b *wire.Batch, indexOf func(policy string) int) {
	b.Add(op.Op)
	for i, also := range op.also {
		next := op.Op
		next.Budget.Index, next.PolicyIndex, next.Key, next.Receipt = uint8(1+i), indexOf(also.Policy), also.Key, also.receipt
		b.Add(next)
	}
}

// decodeRequest reads the results of all budgets of res.op. Then res is the tightest one, or the first that has failed.
func (res *result) decodeRequest(reply *wire.Reply) (err error) {
	if len(res.op.also) == 0 {
		return res.decodeNext(reply)
	}
	budgets := make([]result, 1+len(res.op.also))
	top := &budgets[0]
	for i := range budgets {
		b := &budgets[i]
		if b.op, b.ageMS = res.op, res.ageMS; i > 0 {
			b.op.Key, b.op.policy = res.op.also[i-1].Key, wire.PolicyRef{Name: res.op.also[i-1].Policy}
		}
		failure := b.decodeNext(reply)
		if err == nil && (failure != nil || b.Tightness(b.set).Exceeds(top.Tightness(top.set))) {
			top, err = b, failure
		}
	}
	*res = *top
	res.budgets = budgets
	for i := range budgets {
		res.Refunded = max(res.Refunded, budgets[i].Refunded)
	}
	return err
}

// own returns the result of the budget that the request names first.
func (res *result) own() *result {
	if res.budgets != nil {
		return &res.budgets[0]
	}
	return res
}

// addBudgets completes the decision of the tightest budget with what concerns all.
func (res *result) addBudgets(d *api.Decision) {
	var receipts [wire.MaxBudgets]wire.Receipt
	shadowedBy, charged := "", false
	for i := range res.budgets {
		b := &res.budgets[i]
		receipts[i], d.Budgets[i].Source = b.Receipt, b.set.SourceName()
		d.WaitMS = max(d.WaitMS, ceilDiv(b.WaitUS, 1e3))
		limit, paid := b.Shadow(b.set)
		shadowedBy, charged = cmp.Or(shadowedBy, limit), charged || paid
	}
	d.Receipt, d.Shadowed = wire.JoinReceipts(receipts[:len(res.budgets)]), shadowedBy != ""
	if charged {
		d.ShadowedBy = shadowedBy
	}
}
