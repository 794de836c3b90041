package decide

import (
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// commitAll makes the verdicts of a request without problems true, and remembers the results of its request ids.
func (r *request) commitAll() {
	switch {
	case r.commitsAtOnce():
		r.commit(r.steps, r.drafts.list, true)
	case r.isGroup:
		r.commitOneByOne()
	case r.steps[0].draft != nil:
		r.commit(r.steps, r.drafts.list, false)
	}
	var lifeUS uint64
	if r.steps[0].res.Status == wire.StatusDenied {
		lifeUS = r.lifeOfDenial()
	}
	for i := range r.steps {
		s := &r.steps[i]
		s.res.FitTo(s.op)
		if s.op.RequestID != "" && s.draft != nil {
			r.saveResult(s.op, r.steps[0].op, &s.res, lifeUS)
		}
	}
}

// commitOneByOne commits each budget of a request as if it were alone. If one of them is a denied overdraw, the caller
// learns that all are.
func (r *request) commitOneByOne() {
	denied := false
	for i := range r.steps {
		s := &r.steps[i]
		if s.draft == nil {
			continue
		}
		if s.res.Overflow {
			r.commitOnOverflow(s)
		} else {
			r.commitAlone(s)
		}
		denied = denied || s.res.Status == wire.StatusDenied
	}
	if !denied {
		return
	}
	for i := range r.steps {
		r.steps[i].res.Status, r.steps[i].res.Shadowed = wire.StatusDenied, false
	}
}

// commitAlone commits one budget.
func (r *request) commitAlone(s *step) {
	r.Store.Relocate(&s.draft.Bucket) // saving the others may have moved it
	r.commit(r.steps[s.index:s.index+1], []*draft{s.draft}, false)
}

// commit pays for some steps, saves their drafts, and then tells the accounts what was served and denied. For
// atOnce, see [request.commitsAtOnce].
func (r *request) commit(steps []step, drafts []*draft, atOnce bool) {
	if len(drafts) == 0 { // all steps are retries
		return
	}
	if atOnce {
		r.beginAtOnce()
	}
	for i := range steps {
		if r.withdrawn {
			r.withdraw(&steps[i])
		} else {
			r.pay(&steps[i])
		}
	}
	for _, d := range drafts {
		if d.chargedBy != nil {
			r.save(d, atOnce)
		} else if !atOnce && r.savesEdit(steps[0].op, d) {
			r.Accounts.SaveIfEdited(&d.Bucket)
		}
	}
	if r.batch != nil && !r.withdrawn {
		r.savePools()
	}
	for i := range steps {
		r.post(&steps[i], atOnce)
	}
}

// pay does what must precede saving the draft of s. It pays for a take, adds a hold or applies a refund.
func (r *request) pay(s *step) {
	op, d := s.op, s.draft
	switch op.Kind {
	case wire.Take:
		if s.isForAccounting() {
			s.ClearPayment()
			r.Accounts.Cashier().PayTake(op, &d.Bucket, &s.Take, &s.res)
		}
		if s.Verdict.Wait > 0 {
			r.Accounts.AddTurn(&d.Bucket, &s.Take)
		}
	case wire.Sync:
		r.Accounts.Cashier().RecordSync(op, &d.Bucket, &s.moved, &s.res)
	case wire.Refund:
		r.refund(s)
	case wire.Reserve, wire.Acquire, wire.Lease:
		r.grantHold(s)
	}
	if s.charges {
		d.chargedBy = s
	}
}

// refund applies the refund of s to its draft and to the accounts, and describes it.
func (r *request) refund(s *step) {
	v := s.view()
	var given bucket.PerLimit
	v.MeasureForAccounting(&s.moved, func() { s.charges = r.Accounts.Cashier().Refund(s.op, v.Bucket, &given) })
	s.res.Status = wire.StatusRefunded
	v.DescribeForCost(&s.res, 1)
	s.res.Refunded = given[s.res.BindingIndex]
}

// grantHold adds the hold of s, unless it is denied or a retry, and completes its result.
func (r *request) grantHold(s *step) {
	op, res := s.op, &s.res
	if res.Status == wire.StatusDenied {
		return
	}
	var h *bucket.Hold
	if s.isRetry {
		h = r.Store.Holds.Get(holdID(op)) // that of a lease is always live
	} else {
		h = r.addHold(s)
	}
	res.HoldResult.ID = op.Hold.ID
	if op.Kind == wire.Lease {
		res.HoldResult.Granted = h.Cost
		r.Accounts.DescribeLease(op, h, res)
	}
}

func (r *request) addHold(s *step) *bucket.Hold {
	op, b := s.op, &s.draft.Bucket
	h := r.newHold(op, b)
	h.Uncharged, h.Unpaid = s.Verdict.Outcome != bucket.Passed, s.Verdict.Unpaid
	if h.Uncharged {
		s.Verdict.Price = h.Price()
	} else {
		h.Cost = s.Verdict.Price.Cost // a lease may get less than it wants
	}
	r.Accounts.Cashier().RecordHold(op, b, &s.Take, h)
	r.Store.AddHold(h)
	if s.charges && h.Kind == wire.Lease {
		r.Store.AttachLeases(b)
		s.view().Describe(&s.res, &s.Verdict)
	}
	return h
}

// withdraw replaces the verdict of s with a denial, because its group is denied.
func (r *request) withdraw(s *step) {
	s.Verdict = bucket.Verdict{Outcome: bucket.Denied}
	s.ClearPayment()
	if s.Ask.Overdraw { // nothing is overdrawn either
		s.Ask = bucket.Ask{Price: bucket.Uniform(s.op.Cost)}
	}
	switch res := &s.res; {
	case r.batch != nil:
		*res = r.batch.ifDenied[s.index]
		if s.lacks || !anyLacks(r.budgetsWith(s)) { // otherwise, that budget must bind
			res.Limits[res.BindingIndex].RetryAfterUS = r.batch.retryAfterUS
		}
	case !s.lacks:
		v := s.uncharged()
		r.Store.AttachPermits(v.Bucket) // saving an edit clears them
		res.Reset()
		beginResult(res, wire.StatusDenied, v.Bucket)
		v.DescribeState(res)
	}
}

// budgetsWith returns the steps of an atomic batch that belong to the same request as s.
func (r *request) budgetsWith(s *step) []step {
	first := s.index - int(s.op.Budget.Index)
	return r.steps[first : first+s.op.Budget.Len()]
}

func anyLacks(steps []step) bool {
	for i := range steps {
		if steps[i].lacks {
			return true
		}
	}
	return false
}

// save stores a draft that has been charged.
func (r *request) save(d *draft, atOnce bool) {
	b := &d.Bucket
	if r.isGroup {
		r.Store.Relocate(b) // saving the others may have moved it
	}
	if d.pool != nil {
		r.Accounts.SaveWithoutPool(b)
	} else {
		r.Accounts.Save(b)
	}
	if b.Set.HasTallies() {
		r.Accounts.Keeper().NoteChange(b, d.change(atOnce))
	}
	d.chargedBy = nil
}

func (r *request) savePools() {
	for _, pool := range r.drafts.pools { // order-free: they have different buckets
		if pool.spent > 0 {
			r.Store.PutPool(&pool.Bucket)
		}
	}
}

// savesEdit reports whether an operation that has charged nothing stores an edit of its limits.
//
// The times in a peek's answer are true only if the new numbers apply from now on. Any other edit can wait, so
// that looking at a bucket doesn't drop a limit that was renamed by mistake.
func (r *request) savesEdit(op *bucket.Op, d *draft) bool {
	if op.Kind != wire.Peek {
		return d.Edit != bucket.Unedited
	}
	return d.Edit == bucket.Renumbered && formats.IdleEdits.In(r.Store.Format)
}

// post does what follows saving the draft of s. It records usage, and draws the consequences of a denial.
func (r *request) post(s *step, atOnce bool) {
	op, res, b := s.op, &s.res, &s.draft.Bucket
	switch {
	case op.Kind == wire.Take && s.isForAccounting():
		r.Accounts.Cashier().RecordTake(op, &s.Take, res)
	case op.Kind == wire.Peek:
		r.completePeek(op, b, res)
	}
	if atOnce {
		b = &s.draft.before
	} else if s.startsBlock {
		r.startBlock(s)
	}
	if s.exhausted != 0 && s.draft.blockedFor == 0 && s.draft.pausedFor == 0 {
		r.Accounts.WarnOfDenial(b, s.exhausted)
	}
}

// completePeek adds what a peek learns from the accounts.
func (d *Decider) completePeek(op *bucket.Op, b *bucket.Bucket, res *bucket.Result) {
	if op.WantsReceipt && b.Set.HasReceipts() {
		res.Receipt = new(wire.Charge).Receipt("", "") // it only says that takes get one
	}
	if op.WantsUsed {
		d.Accounts.DescribeUsed(op, b, res)
	}
}

// startBlock blocks the key of s, and adds that to its result.
func (r *request) startBlock(s *step) {
	wait := r.Accounts.StartBlock(s.res.Set, s.op.Key)
	s.res.DescribeBlock(wait, false)
	if r.batch == nil {
		return
	}
	r.batch.ifDenied[s.index].DescribeBlock(wait, false)
	if s.lacks {
		r.batch.retryAfterUS = max(r.batch.retryAfterUS, wire.CeilMicros(wait))
	}
}
