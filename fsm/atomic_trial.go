package fsm

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/internal/wire"
)

// try checks an operation of a transaction, and tries it on a copy of its bucket unless it is a retry.
func (tx *transaction) try(m *Machine, s *step) (e opError) {
	op, res := s.op, &s.res
	if e := tx.admit(m, s); e.failed() || s.isRetry {
		return e
	}
	c := tx.copies.load(m, op)
	if m.adHocIsFull(&c.bucket) {
		return errAdHocFull
	}
	tx.copies.updateFromPool(c)
	s.copy, c.blockedFor, c.priority = c, m.blockedFor(op, c.set), op.Priority
	res.Status, res.edition, res.overflow = wire.StatusAllowed, c.edition, isOverflowKey(c.key)

	switch {
	case tx.isDecidedByTrial(op):
		e = tx.tryTake(s)
	case op.Kind.MakesHold():
		e = tx.tryHold(m, s)
	case op.Kind == wire.Refund:
		e = op.checkReceipt()
	case op.Kind == wire.Peek && c.set.enforced():
		e = op.checkBurst(c.set)
	case op.Kind == wire.Take && c.set.denies && c.set.enforced(): // it can't overdraw, so no budget does
		c.deny(res, priceOf(&op.Op), 0)
	case op.Kind == wire.Take && c.set.needsPermit && !c.set.off && !c.set.denies:
		e = errPermitRequired(c.set)
	}
	if e.code == api.CostExceedsBurst && m.format >= 4 {
		e = c.withKey(e, op.Key)
	}

	if !e.failed() && len(res.Limits) > 0 {
		s.startsBlock = c.blockedFor == 0 && startsBlock(op, res)
		res.describeBlock(c.blockedFor, true)
	}
	if s.lacks = res.Status == wire.StatusDenied; s.lacks {
		tx.denied = true
		tx.retryAfterUS = max(tx.retryAfterUS, res.Limits[res.BindingIndex].RetryAfterUS)
	}
	return e
}

// admit makes the checks that need no bucket, and answers a repeated request id.
func (tx *transaction) admit(m *Machine, s *step) (e opError) {
	op := s.op
	if op.Kind != wire.Take && tx.isBatch {
		return opError{api.InvalidRequest, "an atomic batch holds takes only, not a " + op.Kind.String()}
	}
	if refusal := m.checkOp(op); refusal.failed() {
		if refusal.code == api.NotLeader && op.RequestID != "" && m.format >= 4 { // it may be a retry from before a fork
			if s.isRetry, e = m.replay(op, &s.res); s.isRetry {
				return e
			}
		}
		return refusal
	}
	if op.RequestID != "" {
		if tx.isBatch && op.Budget.Index == 0 {
			if tx.requestIDs[op.RequestID] {
				return opError{api.RequestIDReused, "the atomic batch has the request_id " + op.RequestID + " twice"}
			}
			tx.requestIDs[op.RequestID] = true
		}
		if s.isRetry, e = m.replay(op, &s.res); s.isRetry {
			return e
		}
		if tx.quota += retries.IDBytes(op.RequestID); !m.callerMemory.Fits(op.caller, tx.quota) {
			return errOverQuota
		}
	}
	return op.set.err
}

// tryTake applies a take to its copy, with the same [bucket.take] as any other.
func (tx *transaction) tryTake(s *step) opError {
	op, c := tx.asTried(s.op), s.copy
	burstErr := op.checkBurst(c.set)
	if tx.isBatch {
		burstErr = c.checkTotal(op.Cost)
		c.describeUncharged(&s.ifDenied, op, s.uncharged())
		s.ifDenied.describeBlock(c.blockedFor, true)
	}

	charged, e := c.take(&op.Op, &s.res, burstErr)
	if p := priceOf(&op.Op); s.res.Status == wire.StatusDenied && !c.set.denies {
		// Charge it anyway, so that the waits of later takes include it. The copy won't be stored.
		c.charge(p, c.wait(p))
		charged = true
	}
	if s.due, c.credits.due = c.credits.due, 0; charged {
		c.addSpent(op.Cost)
	}
	return e
}

// checkWaits denies a request that would wait for one budget beyond the window in which another was charged. Charging
// that one to a later window instead would forfeit its tokens for all who share it.
func (tx *transaction) checkWaits() {
	slowest := &tx.steps[0]
	for i := range tx.steps {
		if tx.steps[i].res.WaitUS > slowest.res.WaitUS {
			slowest = &tx.steps[i]
		}
	}
	for i := range tx.steps {
		if s, res := &tx.steps[i], &slowest.res; s.res.paid && s.res.WaitUS < res.WaitUS && !s.copy.countsAlike(s.res.WaitUS, res.WaitUS) {
			b := slowest.uncharged()
			res.reset()
			res.Status, res.edition, res.overflow, tx.denied = wire.StatusDenied, b.edition, isOverflowKey(b.key), true
			b.describeDenial(res, priceOf(&slowest.op.Op), 0)
			return
		}
	}
}

// countsAlike reports whether b's limits count a take in the same windows after two different waits.
func (b *bucket) countsAlike(shorterUS, longerUS uint64) bool {
	for i := range b.set.limits {
		l := &b.set.limits[i]
		if t := l.Algorithm.Traits(); t.Window && !b.set.isShadow(i) &&
			(!t.Calendar || l.Calendar().Count(b.at.Wall+int64(shorterUS)*1000, b.at.Wall+int64(longerUS)*1000) > 0) {
			return false
		}
	}
	return true
}

// tryHold finds out whether [Machine.grantHold] would grant a hold.
func (tx *transaction) tryHold(m *Machine, s *step) (e opError) {
	op, c, p := s.op, s.copy, priceOf(&s.op.Op)
	if s.isRetry, e = m.isRetry(op); s.isRetry || e.failed() {
		return e
	}
	op.Hold.NoPermit = false // only format 1 has it
	tx.quota += op.holdBytes(&c.bucket)

	switch burstErr := op.checkBurst(c.set); {
	case c.set.enforced() && burstErr.failed():
		return burstErr
	case c.set.enforced() && !c.allows(p):
		c.deny(&s.res, p, 0)
	case !m.callerMemory.Fits(op.caller, tx.quota):
		return errOverQuota
	default: // two budgets may share an overflow bucket
		c.charge(p, 0)
		c.countPermit(m.expiryAfter(op.Hold.TTLMS))
	}
	return opError{}
}
