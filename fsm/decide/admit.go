package decide

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/accounting"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// admit checks an operation, answers it if it repeats a request id, and otherwise gives it the draft of its bucket.
//
// It charges nothing. But three things stay even if the operation then fails: the note that a key has overflowed, the end
// of an expired lease with the same id, and the usage of a sync whose policy is gone.
func (r *request) admit(s *step) *api.Problem {
	op := s.op
	if r.batch != nil && op.Kind != wire.Take {
		return bucket.Invalidf("an atomic batch holds takes only, not a %s", op.Kind)
	}
	if problem := r.checkOp(op); problem != nil {
		return r.unlessRetryFromBeforeFork(s, problem)
	}
	if op.Kind == wire.Sync && op.Receipt != "" && !r.Accounts.ReportsErasedLease(op) {
		op.Cost = 0
	}
	if op.RequestID != "" {
		if problem := r.admitRequestID(s); problem != nil || s.isRetry {
			return problem
		}
	}
	if op.Kind == wire.Sync && r.Accounts.RecordStranded(op) {
		s.res.Status = wire.StatusReset // without limits, so that the sender stops spending
		return nil
	}
	if op.Set.Problem != nil { // checked late, so a retry gets its original answer even if the policy is gone
		return op.Set.Problem
	}
	mayHaveTypos := op.Costs != "" && op.Kind != wire.Sync // its names may be from before an edit
	if mayHaveTypos && !r.isGroup && !op.Set.Off {         // for budgets, see checkLimitsOfBudgets
		if problem := bucket.CheckNames(op.Costs, r.Accounts.NamesInReceipt(op), op.Set); problem != nil {
			return problem
		}
	}

	s.draft = r.draftFor(op)
	if r.mayAddAdHoc(op) && r.Store.AdHocIsFull(&s.draft.Bucket) {
		return errAdHocFull
	}
	if r.batch != nil {
		r.drafts.joinPool(s.draft)
	}
	if op.Kind.MakesHold() {
		return r.admitHoldID(s)
	}
	return nil
}

var (
	errOverShare = refused(retries.OverShare)
	errAdHocFull = api.NewProblem(api.TooManyRequests,
		"inline limits have used up their share of the bucket memory; use fewer different limits, or a policy")
)

func refused(r retries.Rejection) *api.Problem { return api.NewProblem(r.Code, "%s", r.Detail) }

// checkOp returns a problem for an operation that would fail regardless of its bucket's state.
func (d *Decider) checkOp(op *bucket.Op) *api.Problem {
	switch err := op.Check(); {
	case err != nil:
		return api.AsProblem(err)
	case op.Kind.MakesHold() && op.Hold.ID.Slot() != op.Slot:
		return bucket.Invalidf("the id of the hold has another slot than the key")
	case op.RequestID != "" && !op.Kind.MovesTokensOfKey():
		return bucket.Invalidf("a %s takes no request_id", op.Kind)
	case !d.Store.Owned.Has(op.Slot):
		return d.errNotOwned(op.Slot)
	}
	return nil
}

func (d *Decider) errNotOwned(slot uint16) *api.Problem {
	return api.NewProblem(api.NotLeader, "shard %d does not own slot %d", d.Shard, slot)
}

// unlessRetryFromBeforeFork returns problem, unless it says that the slot has moved and s has a saved result. No shard
// could answer the retry of a group otherwise, if a fork has separated its keys.
func (r *request) unlessRetryFromBeforeFork(s *step, problem *api.Problem) *api.Problem {
	hasMoved := problem.Code == api.NotLeader && formats.Splits.In(r.Store.Format)
	if !hasMoved || !r.isGroup || s.op.RequestID == "" {
		return problem
	}
	found, reused := r.replay(s.op, &s.res)
	if !found {
		return problem
	}
	s.isRetry = true
	return reused
}

// admitRequestID answers s if its id has a saved result, and otherwise checks that there is room to save one.
func (r *request) admitRequestID(s *step) (problem *api.Problem) {
	op := s.op
	if r.batch != nil && op.Budget.Index == 0 {
		if r.batch.requestIDs[op.RequestID] {
			return api.NewProblem(api.RequestIDReused, "the atomic batch has the request_id %s twice", op.RequestID)
		}
		r.batch.requestIDs[op.RequestID] = true
	}
	s.isRetry, problem = r.replay(op, &s.res)
	if !s.isRetry && !r.fitsShare(op, retries.IDBytes(op.RequestID)) {
		return errOverShare
	}
	return problem
}

// draftFor returns the draft of op's bucket, or of an overflow bucket if there is no room for that. It loads it, unless an
// earlier step has.
func (r *request) draftFor(op *bucket.Op) *draft {
	if r.isGroup {
		if d := r.drafts.find(r.Store, op.Edition, op.Key); d != nil {
			return r.recheckBlock(d, op)
		}
	}
	d := r.drafts.spare()
	blockedFor, isOverflow := r.chooseBucket(&d.Bucket, op, (*accounting.Accounts).Load)
	d.blockedFor, d.pausedFor = blockedFor, r.Accounts.PausedFor(op, d.Set)
	if op.Overdraw {
		d.QueuedFor = r.Accounts.QueuedFor(&d.Bucket)
	}
	if isOverflow {
		r.countOverflow(op)
	}
	if r.isGroup {
		return r.recheckBlock(r.drafts.addToGroup(r.Store, d, op.Edition), op)
	}
	r.drafts.add(d)
	return d
}

func (d *Decider) countOverflow(op *bucket.Op) {
	d.Store.NoteOverflow(op.Set, op.KeyHash, op.Slot)
	if o := d.Store.Reports().Observer; o != nil {
		o.Overflowed(op.Offset)
	}
}

// reader is [accounting.Accounts.Load] or [accounting.Accounts.View].
type reader func(bk *accounting.Accounts, b *bucket.Bucket, e bucket.Edition, key string, hash uint64)

// chooseBucket reads the bucket of op's key into b, or an overflow bucket if there is no room for that. A key that is blocked
// needs none.
func (d *Decider) chooseBucket(b *bucket.Bucket, op *bucket.Op, read reader) (blockedFor uint64, isOverflow bool) {
	read(d.Accounts, b, op.Edition, op.Key, op.BucketHash)
	blockedFor = d.Accounts.BlockedFor(op, b.Set)
	if blockedFor > 0 || !d.Store.NeedsOverflowBucket(b) {
		return blockedFor, false
	}
	key := store.OverflowKey(op.Set, op.KeyHash)
	read(d.Accounts, b, op.Edition, key, op.Set.BucketHashOf(key))
	return 0, true
}

// admitHoldID finds out whether s repeats the operation that created the hold with its id, and fails if another one did.
//
// The caller chooses the id, so the same operation with the same id is a retry, even if the hold has ended. Only the id of
// a lease can be used again once that is over.
func (r *request) admitHoldID(s *step) *api.Problem {
	op, id := s.op, holdID(s.op)
	if op.Kind == wire.Lease && r.forgetEndedLease(id) {
		b := &s.draft.Bucket
		r.Accounts.Load(b, op.Edition, b.Key, b.Place.Hash)
	}
	if live := r.Store.Holds.Get(id); live != nil { // compare kinds too, because an attacker can craft equal fingerprints
		s.isRetry = live.Kind == op.Kind && fingerprintOfHold(live) == fingerprintOf(op)
	} else if ended := r.Settled.Find(id, r.Store.Timestamp); ended != nil {
		s.isRetry = op.Kind != wire.Lease && ended.Fingerprint == fingerprintOf(op) // settled leases are never remembered
	} else {
		return nil
	}
	if !s.isRetry {
		return api.NewProblem(api.RequestIDReused, "the id of the hold was used for another operation, policy, key or cost")
	}
	return nil
}
