package oracle

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models a request with several budgets. The rules are at [wire.Budget] and in docs/budgets.md.

// applyBudgets applies the operations of one request, or none.
func (m *model) applyBudgets(ops []Op) []outcome {
	outcomes, lacking := make([]outcome, len(ops)), make([]bool, len(ops))
	var firstError api.Code
	for i := range ops {
		outcomes[i], lacking[i] = m.tryBudget(&ops[i])
		firstError = cmp.Or(firstError, outcomes[i].code)
	}
	switch {
	case firstError != "":
		for i := range outcomes {
			outcomes[i] = fail(cmp.Or(outcomes[i].code, firstError))
		}
	case outcomes[0].verdict == Repeated:
	case slices.Contains(lacking, true) && !ops[0].Overdraw:
		for _, op := range ops {
			m.storeEdit(m.load(op.name(), op.Set))
		}
	default:
		for i := range ops {
			if outcomes[i] = m.apply(&ops[i]); slices.Contains(lacking, true) {
				outcomes[i].verdict, outcomes[i].answer.Allowed = Denied, false
			}
		}
	}
	return outcomes
}

// tryBudget returns the outcome of an operation if its request is denied, and whether it denies that itself.
func (m *model) tryBudget(op *Op) (_ outcome, lacking bool) {
	out, recalled := m.recall(op)
	if code := m.validate(op); code != "" && out.verdict != Repeated { // a retry may be from before a fork
		return fail(code), false
	}
	if recalled {
		return out, false
	}
	b := m.load(op.name(), op.Set)
	b.priority = op.Priority
	switch asks := op.Kind == wire.Take || op.Kind == wire.Reserve && m.knownHold(op.holdID()) == nil; {
	case asks && !op.Overdraw && b.neverAdmits(op.Price()):
		return fail(api.CostExceedsBurst), false
	case asks && !b.admits(op.Price()):
		return b.refuse(op.Price(), 0).from(b), true
	}
	return outcome{verdict: Denied, answer: b.describe(b.scarcest(), 0)}.from(b), false
}

// holdID returns the id of the hold that the operation makes.
func (op *Op) holdID() [16]byte { return budgetID(op.Hold, op.Budget.Index) }

// budgetID returns the id of one budget's hold. It is the machine's, because holds that end together do so in the order
// of their ids.
func budgetID(id [16]byte, budget uint8) [16]byte {
	x := uint64(budget)
	for _, factor := range []uint64{0xff51afd7ed558ccd, 0xc4ceb9fe1a85ec53, 1} { // the finalizer of MurmurHash3
		x = (x ^ x>>33) * factor
	}
	binary.LittleEndian.PutUint64(id[2:], binary.LittleEndian.Uint64(id[2:])^x)
	return id
}

// holdsOf returns the holds that a caller knows by an id, in the order of their budgets.
func (m *model) holdsOf(id [16]byte) (all []*hold) {
	for budget := range uint8(wire.MaxBudgets) {
		if h := m.holds.byID[budgetID(id, budget)]; h != nil {
			all = append(all, h)
		}
	}
	return all
}

// settle ends a hold for all its budgets. The result has the most that any of them got back.
func (m *model) settle(of *hold, by wire.Kind, cost Price) (first *ending) {
	for _, h := range m.holdsOf(of.op.Hold) {
		e := m.settleBudget(h, by, cost)
		if first = cmp.Or(first, e); h != of {
			m.returned = append(m.returned, Returned{h.bucket, e.given})
		}
		first.given = max(first.given, e.given)
	}
	m.endings[of.op.Hold] = first
	return first
}
