package decide

import (
	"cmp"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/accounting"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// judge decides an admitted operation, charges its draft, and writes its result as far as that is known. It changes nothing
// in the shard.
func (r *request) judge(s *step) (problem *api.Problem) {
	op, v := s.op, s.view()
	beginResult(&s.res, wire.StatusAllowed, v.Bucket)
	switch op.Kind {
	case wire.Take:
		problem = r.judgeTake(s)
	case wire.Peek:
		problem = v.Peek(op, &s.res)
	case wire.Sync:
		s.charges, problem = v.Sync(op, &s.res, &s.moved)
	case wire.Refund: // what it gives back depends on the ledger, so the rest is up to commit
		return r.Accounts.Cashier().CheckRefund(op)
	default:
		problem = r.judgeHold(s)
	}
	if problem != nil {
		return r.withKey(s, problem)
	}
	if !s.isRetry {
		r.noteDenial(s)
	}
	return nil
}

func (r *request) judgeTake(s *step) *api.Problem {
	op, v := s.op, s.view()
	s.Ask.Begin(op.Price())
	s.Ask.MaxWaitMS, s.Ask.Overdraw, s.Ask.Rejects = op.MaxWaitMS, op.Overdraw, op.Rejects
	s.Ask.MayReject = !op.WantsReceipt
	if op.AsksForTurn() {
		r.askForTurn(s)
	}
	if r.batch != nil {
		r.askInBatch(s)
	}
	if problem := v.Judge(&s.Ask, &s.Verdict); problem != nil {
		return problem
	}
	s.apply()
	s.describe()
	if r.isGroup && !s.Ask.Overdraw {
		s.addToGroup()
	}
	return nil
}

// askForTurn offers a take that may wait a free turn. If there is no room to remember its turn, it can't wait.
func (r *request) askForTurn(s *step) {
	s.ClearTurn()
	switch v := s.view(); {
	case !r.Accounts.HasRoomForTurn(v.Bucket):
		s.Ask.MaxWaitMS = 0
	case !r.isGroup:
		r.Accounts.OfferFreeTurn(v, &s.Take)
	}
}

// askInBatch adapts the ask of s to an atomic batch, and prepares its result for the case that the batch is denied.
func (r *request) askInBatch(s *step) {
	s.Ask.Price.Named, s.Ask.Overdraw = "", false
	s.Ask.InBatch, s.Ask.Earlier, s.Ask.EarlierInPool = true, s.draft.spent, s.draft.spentInPool()

	ifDenied, v := &r.batch.ifDenied[s.index], s.view()
	beginResult(ifDenied, wire.StatusDenied, v.Bucket)
	v.DescribeInDeniedBatch(ifDenied, &s.Ask, &s.draft.before)
	v.DescribeObstacle(ifDenied, s.Ask.MaxWaitMS)
}

// addToGroup lets the later takes of a group see that of s.
func (s *step) addToGroup() {
	d := s.draft
	switch {
	case s.charges:
		d.addSpent(s.op.Cost)
	case s.res.Status == wire.StatusDenied && !d.Set.Denies: // so the draft won't be saved
		s.view().Assume(s.Ask.Price)
		d.addSpent(s.op.Cost)
	}
}

// apply charges the draft of s as its verdict says.
func (s *step) apply() {
	var charged *bucket.PerLimit
	if s.isForAccounting() || s.draft.Set.HasTallies() {
		charged = &s.Charged
	}
	s.charges = s.view().Apply(&s.Verdict, charged)
}

// maxLeases is how many leases one bucket may have; further requests fail as overloaded. The bound matters
// because describing a bucket visits each of its leases.
const maxLeases = 4096

// judgeHold decides a reservation, a permit or a lease. A retry is answered as a duplicate, with the current state of the
// bucket, even if the policy has changed.
func (r *request) judgeHold(s *step) *api.Problem {
	op, v := s.op, s.view()
	s.res.Status = wire.StatusHeld
	if op.Kind == wire.Lease {
		s.res.Status = wire.StatusLeased
	}
	if s.isRetry {
		s.res.Duplicate = true
		v.DescribeState(&s.res)
		return nil
	}

	fitsShare := r.fitsShare(op, store.HoldBytes(v.Key, op.Costs))
	if problem := r.judgeNewHold(s); problem != nil {
		return problem
	}
	isGranted := s.Verdict.Outcome != bucket.Denied || v.Set.Shadow
	leases, _ := v.Leases()
	switch {
	case isGranted && !fitsShare:
		return errOverShare
	case isGranted && op.Kind == wire.Lease && leases >= maxLeases:
		return api.NewProblem(api.Overloaded, "the bucket has as many leases as it can store")
	}
	s.apply()
	if !s.charges || op.Kind != wire.Lease { // a bucket can't be described without its leases; see addHold
		s.describe()
	}
	if isGranted && !s.charges {
		r.assumeOnOverflow(s)
	}
	return nil
}

func (r *request) judgeNewHold(s *step) *api.Problem {
	op, v := s.op, s.view()
	s.Ask.Begin(op.Price())
	if op.Kind == wire.Lease {
		return v.JudgeLease(op.Hold.Need, op.Cost, &s.Verdict)
	}
	hasPermits := v.Set.NeedsPermit || v.Set.Denies
	if op.Kind == wire.Acquire && !hasPermits && !r.isGroup { // for budgets, see checkLimitsOfBudgets
		return v.Set.ErrNoPermits()
	}
	if r.countsAsPermit(op) {
		s.Ask.PermitExpires = r.expiryAfter(op.Hold.TTLMS)
	}
	return v.Judge(&s.Ask, &s.Verdict)
}

// noteDenial adds a block or a pause to the result of s, and notes what follows if it is a denial.
func (r *request) noteDenial(s *step) {
	res, isHeldBack := &s.res, s.draft.blockedFor > 0 || s.draft.pausedFor > 0
	switch isTake := s.op.Kind == wire.Take; {
	case !isHeldBack, isTake && s.Verdict.Outcome == bucket.Passed: // it has a turn after the pause
	case isTake:
		s.view().DescribeObstacle(res, s.Ask.MaxWaitMS)
	default:
		s.view().DescribeObstacle(res, 0)
	}
	if res.Status != wire.StatusDenied && !res.Shadowed {
		return
	}
	s.exhausted = res.Exhausted
	s.startsBlock = !isHeldBack && accounting.StartsBlock(s.op, res)
	if r.isGroup && res.Status == wire.StatusDenied {
		stopsOverdraw := res.Set.Denies && !formats.Postings.In(r.Store.Format) // up to format 4, a banned key spares all budgets
		s.lacks = !s.Ask.Overdraw || stopsOverdraw
		r.withdrawn = r.withdrawn || s.lacks
	}
	if r.batch != nil && s.lacks {
		r.batch.retryAfterUS = max(r.batch.retryAfterUS, res.Limits[res.BindingIndex].RetryAfterUS)
	}
}

// withKey adds the key of s to the problem of a cost that exceeds a burst, because the other steps of a group get that
// problem too. The key is quoted as ASCII, because what counts as printable depends on the version of Go.
func (r *request) withKey(s *step, problem *api.Problem) *api.Problem {
	if !r.isGroup || problem.Code != api.CostExceedsBurst || !formats.KeysInBurstErrors.In(r.Store.Format) {
		return problem
	}
	if s.draft.spent > 0 || s.draft.spentInPool() > 0 {
		return api.NewProblem(problem.Code, "key %+.100q: with the batch's earlier takes, %s", s.op.Key, problem.Detail)
	}
	return api.NewProblem(problem.Code, "key %+.100q: %s", s.op.Key, problem.Detail)
}

var errPartialRetry = api.NewProblem(api.RequestIDReused,
	"some operations of the atomic batch repeat a request_id and others do not")

// judgeGroup applies the rules that concern the steps of a group together. Afterwards, all have a problem, or none has.
func (r *request) judgeGroup(ops []bucket.Op) {
	var first, notOwned *api.Problem
	retries := 0
	for i := range r.steps {
		switch s := &r.steps[i]; {
		case s.problem != nil && s.problem.Code == api.NotLeader:
			notOwned = cmp.Or(notOwned, s.problem)
		case s.problem != nil:
			first = cmp.Or(first, s.problem)
		case s.isRetry:
			retries++
		}
	}
	if notOwned != nil {
		if retries > 0 && formats.RecalledAnswers.In(r.Store.Format) { // as if no fork had divided the batch
			notOwned = errPartialRetry
		}
		r.failAll(notOwned)
		return
	}

	isNewBudgets := r.batch == nil && retries == 0
	if first == nil && isNewBudgets {
		first = r.checkLimitsOfBudgets(ops)
	}
	switch {
	case first != nil:
		for i := range r.steps {
			r.steps[i].problem = cmp.Or(r.steps[i].problem, first)
		}
	case 0 < retries && retries < len(ops):
		r.failAll(errPartialRetry)
	case isNewBudgets && !r.withdrawn && ops[0].MaxWaitMS != 0:
		r.checkWaits()
	}
}
