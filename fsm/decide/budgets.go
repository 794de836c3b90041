package decide

import (
	"encoding/binary"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/accounting"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// A request with several budgets has an operation for each; see [wire.Budget].
//
// Each budget has its own saved result and its own hold, under ids that are derived from the caller's. So all other rules
// apply as for a single budget. But a reset keeps the key's part of a reservation, because its commit will still succeed.

// savedID returns the id under which op's result is saved. Callers can't use control characters.
func savedID(op *bucket.Op) string {
	if op.Budget.Index == 0 {
		return op.RequestID
	}
	return op.RequestID + string(rune(op.Budget.Index))
}

// holdID returns the id of the hold that op makes.
func holdID(op *bucket.Op) wire.HoldID { return budgetID(op.Hold.ID, op.Budget.Index) }

// callersID returns the id that the caller knows h by.
func callersID(h *bucket.Hold) wire.HoldID { return budgetID(h.ID, h.Budget.Index) }

// budgetID maps the caller's id to that of a budget's hold, and back. It keeps the slot.
func budgetID(id wire.HoldID, index uint8) wire.HoldID {
	if index != 0 {
		binary.LittleEndian.PutUint64(id[2:], binary.LittleEndian.Uint64(id[2:])^table.Mix(uint64(index)))
	}
	return id
}

// firstHold returns the first live hold that a caller knows by an id, or nil.
func (d *Decider) firstHold(id wire.HoldID) *bucket.Hold {
	for index := range uint8(wire.MaxBudgets) {
		if h := d.Store.Holds.Get(budgetID(id, index)); h != nil && h.Budget.Index == index {
			return h
		}
	}
	return nil
}

// holdsWith returns the live holds of all budgets of h's request, in order. They include h.
func (d *Decider) holdsWith(h *bucket.Hold) []*bucket.Hold {
	if h.Budget.Count == 0 {
		return []*bucket.Hold{h}
	}
	var all []*bucket.Hold
	for index := range h.Budget.Count {
		other := d.Store.Holds.Get(budgetID(callersID(h), index))
		if other != nil && other.Budget == (wire.Budget{Index: index, Count: h.Budget.Count}) {
			all = append(all, other)
		}
	}
	return all
}

// rank says how well the end of a budget's hold describes the whole reservation. A budget that bills reports the stated
// cost, and one without tokens reports nothing of use.
func rank(h *bucket.Hold, ended *holds.Settled) [4]int64 {
	return [...]int64{
		int64(codec.FlagIf(accounting.IsBilled(h), 1)),
		int64(codec.FlagIf(h.Set.HasTokens, 1)),
		ended.Committed + ended.Refunded,
		ended.Refunded,
	}
}

var errBrokenBudgets = bucket.Invalidf("the budgets of the request are incomplete, or don't belong together")

// checkBudgets checks the requests with several budgets among some operations.
func checkBudgets(ops []bucket.Op) *api.Problem {
	for len(ops) > 0 {
		n := max(1, int(ops[0].Budget.Count))
		if n > len(ops) {
			return errBrokenBudgets
		}
		if n > 1 {
			if problem := checkRequest(ops[:n]); problem != nil {
				return problem
			}
		}
		ops = ops[n:]
	}
	return nil
}

// checkRequest checks the budgets of one request, and tells them whether they get receipts.
func checkRequest(ops []bucket.Op) *api.Problem {
	first, hasReceipts := &ops[0], false
	for i := range ops {
		op := &ops[i]
		isInPlace := op.Budget == wire.Budget{Index: uint8(i), Count: uint8(len(ops))}
		switch {
		case !isInPlace || !op.Kind.AllowsBudgets() || !asksTheSame(op, first):
			return errBrokenBudgets
		case op.Set.Pooled:
			return bucket.Invalidf("policy %q has a pool, so it needs a request of its own", op.Set.Policy)
		case op.Slot != first.Slot:
			return bucket.Invalidf("the keys %+.100q and %+.100q have different slots; "+
				"give all keys of a request the same tag, as in {acme}ann and {acme}", first.Key, op.Key)
		}
		for j := range i {
			if ops[j].Key == op.Key && ops[j].Set.Policy == op.Set.Policy {
				return bucket.Invalidf("the request has the key %+.100q of policy %q twice", op.Key, op.Set.Policy)
			}
		}
		hasReceipts = hasReceipts || op.Set.HasReceipts() || op.Set.Shadow // it may pay nothing while the others do
		hasReceipts = hasReceipts || op.AsksForTurn()
	}
	for i := range ops {
		ops[i].SharesReceipt = hasReceipts
	}
	return nil
}

// asksTheSame reports whether two budgets can belong to one request.
func asksTheSame(op, other *bucket.Op) bool {
	if op.Kind != other.Kind || op.Price() != other.Price() || op.RequestID != other.RequestID {
		return false
	}
	if op.Overdraw != other.Overdraw || op.Rejects {
		return false
	}
	return !op.Kind.MakesHold() || *op.Hold == *other.Hold
}

// checkLimitsOfBudgets returns a problem if a request that is no retry doesn't suit the limits of its budgets together.
func (d *Decider) checkLimitsOfBudgets(ops []bucket.Op) *api.Problem {
	op := &ops[0]
	if op.Costs == "" && op.Kind != wire.Acquire {
		return nil
	}
	sets := make([]*bucket.Set, 0, wire.MaxBudgets)
	for i := range ops {
		sets = append(sets, ops[i].Set)
	}
	hasPermits := slices.ContainsFunc(sets, func(s *bucket.Set) bool { return s.NeedsPermit || s.Denies })
	if op.Kind == wire.Acquire && !hasPermits {
		return op.Set.ErrNoPermits()
	}
	if allOff := !slices.ContainsFunc(sets, func(s *bucket.Set) bool { return !s.Off }); allOff {
		return nil
	}
	for i := range ops {
		if checked := d.Accounts.NamesInReceipt(&ops[i]); checked != "" {
			return bucket.CheckNames(op.Costs, checked, sets...)
		}
	}
	for _, s := range sets {
		if problem := checkRenamedMeters(s, op.Costs); problem != nil {
			return problem
		}
	}
	return bucket.CheckNames(op.Costs, "", sets...)
}

// checkRenamedMeters returns a problem if costs name a billed limit that an override has renamed. It would pay the default
// cost.
func checkRenamedMeters(s *bucket.Set, costs wire.Costs) *api.Problem {
	for i := range s.Meters {
		mt := &s.Meters[i]
		namesOnlyMeter := costs.Of(mt.Name, -1) >= 0 && costs.Of(mt.Follows, -1) < 0
		if s.Records() && mt.LimitIndex >= 0 && namesOnlyMeter {
			return s.ErrNoLimit(mt.Name)
		}
	}
	return nil
}

// checkWaits denies a request that would wait for one budget beyond the window in which another was charged. Charging
// that one to a later window instead would forfeit its tokens for all who share it.
//
// Otherwise, it moves the turn of the request's own key to the end of the longest wait.
func (r *request) checkWaits() {
	slowest := &r.steps[0]
	for i := range r.steps {
		if r.steps[i].res.WaitUS > slowest.res.WaitUS {
			slowest = &r.steps[i]
		}
	}
	res, own := &slowest.res, &r.steps[0]
	turn := bucket.Turn{Wait: slowest.Verdict.Wait, Due: own.Ask.Price}
	movesOwn := own.op.AsksForTurn() && own.Verdict.Outcome == bucket.Passed && own.Verdict.Wait < turn.Wait
	for i := range r.steps {
		s := &r.steps[i]
		isTooEarly := s.res.WaitUS < res.WaitUS && !s.draft.CountsAlike(s.res.WaitUS, res.WaitUS)
		cannotMove := s == own && movesOwn && !s.uncharged().AllowsTurn(turn)
		if s.Verdict.Outcome == bucket.Passed && (isTooEarly || cannotMove) {
			v := slowest.uncharged()
			res.Reset()
			beginResult(res, wire.StatusDenied, v.Bucket)
			v.DescribeDenial(res, slowest.Ask.Price, 0)
			v.DescribeObstacle(res, 0)
			slowest.lacks, slowest.exhausted, r.withdrawn = true, res.Exhausted, true
			return
		}
	}
	if movesOwn {
		r.moveTurn(own, &turn)
	}
}

// moveTurn decides a take again, for a later turn that its bucket permits.
func (r *request) moveTurn(s *step, turn *bucket.Turn) {
	s.draft.CopyFrom(&s.draft.before)
	v := s.view()
	s.res.Reset()
	beginResult(&s.res, wire.StatusAllowed, v.Bucket)
	s.Ask.Turn = turn
	v.Judge(&s.Ask, &s.Verdict) // it has had no problem before
	s.apply()
	v.Describe(&s.res, &s.Verdict)
}
