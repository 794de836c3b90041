package fsm

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/internal/wire"
)

// operation is a decoded operation, with everything that its batch says about it.
type operation struct {
	wire.Op        // aliases the entry
	caller  uint64 // see wire.Batch
	offset  uint32 // its number in the entry

	sharesReceipt bool // another budget of its request has receipts

	// These locate its bucket. An operation on a hold has none of them, because the hold knows its bucket.
	edition
	slot       uint16
	keyHash    uint64 // api.Hash of the key
	bucketHash uint64
}

// locate finds the slot and the bucket of op's key under some limits.
func (op *operation) locate(e edition) {
	op.keyHash, op.slot = e.set.keyHashAndSlot(op.Key)
	op.edition, op.bucketHash, op.sharesReceipt = e, e.set.bucketHash(op.keyHash), false
}

// getsReceipt reports whether a take is recorded and described if its bucket has these limits.
func (op *operation) getsReceipt(s *limitSet) bool { return s.hasReceipts() || op.sharesReceipt }

// checkBurst returns an error if op can never pass these limits.
func (op *operation) checkBurst(s *limitSet) opError {
	if op.Kind == wire.Peek && op.Cost == 0 {
		return opError{}
	}
	return priceOf(&op.Op).checkBurst(s, op.Priority)
}

// applyOp applies an operation that is not in an atomic batch. It loads the operation's bucket into b.
func (m *Machine) applyOp(op *operation, b *bucket, res *result) opError {
	if op.Kind.ActsOnHold() {
		return m.applyToHold(op, res)
	}
	if e := m.checkOp(op); e.failed() {
		return e
	}
	if op.Kind == wire.Sync && op.Receipt != "" && !m.reportsErasedLease(op) {
		op.Cost = 0
	}
	if op.RequestID != "" {
		if found, e := m.replay(op, res); found {
			return e
		}
		if !m.callerMemory.Fits(op.caller, retries.IDBytes(op.RequestID)) {
			return errOverQuota
		}
	}
	if op.Kind == wire.Sync && m.recordStranded(op, res) {
		return opError{}
	}
	if op.set.err.failed() { // checked late, so a retry gets its original answer even if the policy is gone
		return op.set.err
	}
	if op.Costs != "" && !op.set.off && (op.Kind != wire.SetUsed || op.set.meters == nil) { // an import may name a meter
		if e := checkNames(op.Costs, "", op.set); e.failed() {
			return e
		}
	}
	if op.Kind == wire.Unblock {
		m.endBlock(op.set, op.Key)
		res.Status = wire.StatusReset
		return opError{}
	}
	m.loadBucket(b, op.edition, op.Key, op.bucketHash)
	if op.Kind.ChangesCredits() {
		return m.changeCredits(op, b, res)
	}
	if op.Kind == wire.Reset {
		m.reset(op, b)
		res.Status = wire.StatusReset
		return opError{}
	}
	b.blockedFor, b.priority = m.blockedFor(op, b.set), op.Priority
	if m.needsOverflowBucket(b) && op.Kind != wire.SetUsed && b.blockedFor == 0 {
		m.loadOverflow(b, op)
		res.overflow = true
	}
	if op.Kind.MovesTokensOfKey() && m.adHocIsFull(b) {
		return errAdHocFull
	}
	if e := m.decide(op, b, res); e.failed() {
		return e
	}
	if op.RequestID != "" {
		m.saveResult(op, res)
	}
	return opError{}
}

// decide applies an operation to the bucket that was chosen for it, and completes its result.
func (m *Machine) decide(op *operation, b *bucket, res *result) opError {
	if e := m.applyToBucket(op, b, res); e.failed() {
		return e
	}
	// The times in a peek's answer are true only if the new numbers apply from now on. Any other edit can wait, so
	// that looking at a bucket doesn't drop a limit that was renamed by mistake.
	if op.Kind != wire.Peek || b.edit == renumbered && m.format >= 3 {
		m.storeIfEdited(b)
	}
	if op.WantsUsed {
		m.describeUsed(op, b, res)
	}
	res.edition = b.edition
	m.applyBlock(op, b, res)
	m.warnIfDenied(op, b, res)
	res.fitTo(op)
	return opError{}
}

// applyToBucket applies an operation to its loaded bucket, stores the bucket if it has changed, and records the usage.
func (m *Machine) applyToBucket(op *operation, b *bucket, res *result) (e opError) {
	var before *perLimit // only where the charge can differ from the price, and that matters
	if b.set.keeps != nil || op.Overdraw && op.getsReceipt(b.set) {
		before = new(b.used())
	}
	changed := false
	switch op.Kind {
	case wire.Take:
		if changed, e = b.take(&op.Op, res, op.checkBurst(b.set)); !e.failed() && op.getsReceipt(b.set) {
			m.recordTake(op, b, res, before)
		}
	case wire.Refund:
		changed, e = m.refund(op, b, res)
	case wire.Sync:
		if changed, e = b.sync(op, res); !e.failed() && b.set.meters != nil {
			m.recordSync(op, b, res)
		}
	case wire.Peek:
		if op.WantsReceipt && b.set.hasReceipts() {
			res.Receipt = new(wire.Charge).Receipt("", "")
		}
		return b.peek(op, res)
	case wire.Reserve, wire.Acquire:
		return m.grantHold(op, b, res)
	case wire.Lease:
		return m.grantLease(op, b, res)
	case wire.SetUsed:
		return m.setUsed(op, b, res)
	}
	if changed {
		m.storeBucket(b)
		m.tallyChange(op, b, res, before)
	}
	return e
}

// checkOp returns an error for an operation that would fail regardless of its bucket's state.
func (m *Machine) checkOp(op *operation) opError {
	switch err := op.Check(); {
	case err != nil:
		return opErrorOf(err)
	case op.Kind.MakesHold() && op.Hold.ID.Slot() != op.slot:
		return opError{api.InvalidRequest, "the id of the hold has another slot than the key"}
	case op.RequestID != "" && !op.Kind.MovesTokensOfKey():
		return opError{api.InvalidRequest, "a " + op.Kind.String() + " takes no request_id"}
	case !m.owned.has(op.slot):
		return m.errNotOwned(op.slot)
	}
	return opError{}
}

func (m *Machine) errNotOwned(slot uint16) opError {
	return opErrorf(api.NotLeader, "shard %d does not own slot %d", m.shard, slot)
}

func errExceedsBurst(cost, burst int64, s *limitSet) opError {
	return opErrorf(api.CostExceedsBurst, "the cost is %d, but policy %q has a burst of %d", cost, s.policyName, burst)
}
