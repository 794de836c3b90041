package fsm

import (
	"encoding/binary"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/codec"
	"github.com/rlstore/rlstore/internal/wire"
)

// A request with several budgets has an operation for each; see [wire.Budget]. A [transaction] decides them.
//
// Each budget has its own saved result and its own hold, under ids that are derived from the caller's. So all other rules
// apply as for a single budget. But a reset keeps the key's part of a reservation, because its commit will still succeed.

func (op *operation) isBudget() bool { return op.Budget.Count != 0 }

// savedID returns the id under which op's result is saved. Callers can't use control characters.
func (op *operation) savedID() string {
	if op.Budget.Index == 0 {
		return op.RequestID
	}
	return op.RequestID + string(rune(op.Budget.Index))
}

// holdID returns the id of the hold that op makes.
func (op *operation) holdID() wire.HoldID { return budgetID(op.Hold.ID, op.Budget.Index) }

// callersID returns the id that the caller knows h by.
func (h *hold) callersID() wire.HoldID { return budgetID(h.ID, h.budget.Index) }

// budgetID maps the caller's id to that of a budget's hold, and back. It keeps the slot.
func budgetID(id wire.HoldID, index uint8) wire.HoldID {
	if index != 0 {
		binary.LittleEndian.PutUint64(id[2:], binary.LittleEndian.Uint64(id[2:])^table.Mix(uint64(index)))
	}
	return id
}

// firstHold returns the first live hold that a caller knows by an id, or nil.
func (m *Machine) firstHold(id wire.HoldID) *hold {
	for index := range uint8(wire.MaxBudgets) {
		if h := m.holds.Get(budgetID(id, index)); h != nil && h.budget.Index == index {
			return h
		}
	}
	return nil
}

// holdsWith returns the live holds of all budgets of h's request, in order. They include h.
func (m *Machine) holdsWith(h *hold) []*hold {
	if h.budget.Count == 0 {
		return []*hold{h}
	}
	var all []*hold
	for index := range h.budget.Count {
		other := m.holds.Get(budgetID(h.callersID(), index))
		if other != nil && other.budget == (wire.Budget{Index: index, Count: h.budget.Count}) {
			all = append(all, other)
		}
	}
	return all
}

// rank says how well the end of a budget's hold describes the whole reservation. A budget that bills reports the stated
// cost, and one without tokens reports nothing of use.
func (h *hold) rank(ended *holds.Settled) [4]int64 {
	return [...]int64{
		int64(codec.FlagIf(h.isBilled(), 1)), int64(codec.FlagIf(h.set.hasTokens, 1)), ended.Committed + ended.Refunded, ended.Refunded,
	}
}

var errBrokenBudgets = opError{api.InvalidRequest, "the budgets of the request are incomplete, or don't belong together"}

// checkBudgets checks the requests with several budgets among some operations.
func checkBudgets(ops []operation) opError {
	for len(ops) > 0 {
		n := max(1, int(ops[0].Budget.Count))
		if n > len(ops) {
			return errBrokenBudgets
		}
		if n > 1 {
			if e := checkRequest(ops[:n]); e.failed() {
				return e
			}
		}
		ops = ops[n:]
	}
	return opError{}
}

// checkRequest checks the budgets of one request, and tells them whether they get receipts.
func checkRequest(ops []operation) opError {
	first, hasReceipts := &ops[0], false
	for i := range ops {
		op := &ops[i]
		if op.Budget != (wire.Budget{Index: uint8(i), Count: uint8(len(ops))}) || !op.Kind.AllowsBudgets() || !op.isLike(first) {
			return errBrokenBudgets
		}
		if op.set.pooled {
			return opErrorf(api.InvalidRequest, "policy %q has a pool, so it needs a request of its own", op.set.policyName)
		}
		if op.slot != first.slot {
			return opErrorf(api.InvalidRequest, "the keys %+.100q and %+.100q have different slots; "+
				"give all keys of a request the same tag, as in {acme}ann and {acme}", first.Key, op.Key)
		}
		for j := range i {
			if ops[j].Key == op.Key && ops[j].set.policyName == op.set.policyName {
				return opErrorf(api.InvalidRequest, "the request has the key %+.100q of policy %q twice", op.Key, op.set.policyName)
			}
		}
		hasReceipts = hasReceipts || op.set.hasReceipts() || op.set.shadow // it may pay nothing while the others do
	}
	for i := range ops {
		ops[i].sharesReceipt = hasReceipts
	}
	return opError{}
}

// isLike reports whether two budgets ask for the same.
func (op *operation) isLike(other *operation) bool {
	return op.Kind == other.Kind && op.Cost == other.Cost && op.Costs == other.Costs && op.RequestID == other.RequestID &&
		op.Overdraw == other.Overdraw && !op.Rejects && (!op.Kind.MakesHold() || *op.Hold == *other.Hold)
}

// checkLimitsOfBudgets returns an error if a request that is no retry doesn't suit the limits of its budgets together.
func checkLimitsOfBudgets(ops []operation) opError {
	op := &ops[0]
	if op.Costs == "" && op.Kind != wire.Acquire {
		return opError{}
	}
	sets := make([]*limitSet, 0, wire.MaxBudgets)
	for i := range ops {
		sets = append(sets, ops[i].set)
	}
	if op.Kind == wire.Acquire && !slices.ContainsFunc(sets, func(s *limitSet) bool { return s.needsPermit || s.denies }) {
		return errNoPermits(op.set)
	}
	if !slices.ContainsFunc(sets, func(s *limitSet) bool { return !s.off }) {
		return opError{}
	}
	for _, s := range sets { // an override that renames a billed limit would pay the default cost
		for i := range s.meters {
			if mt := &s.meters[i]; s.records() && mt.limit >= 0 && op.Costs.Of(mt.Name, -1) >= 0 && op.Costs.Of(mt.Follows, -1) < 0 {
				return s.errNoLimit(mt.Name)
			}
		}
	}
	return checkNames(op.Costs, "", sets...)
}
