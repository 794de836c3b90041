package fsm

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/wire"
)

// operation is a decoded operation, with everything that its batch says about it.
type operation struct {
	wire.Op        // aliases the entry
	caller  uint64 // see wire.Batch
	offset  uint32 // its number in the entry

	// These locate its bucket. An operation on a hold has none of them, because the hold knows its bucket.
	set        *limitSet
	slot       uint16
	keyHash    uint64 // api.Hash of the key
	bucketHash uint64
}

// locate finds the slot and the bucket of op's key under the limits in s.
func (op *operation) locate(s *limitSet) {
	op.keyHash, op.slot = s.keyHashAndSlot(op.Key)
	op.set, op.bucketHash = s, s.bucketHash(op.keyHash)
}

// applyEach applies the operations of a batch in order.
func (m *Machine) applyEach(in *batch, reply *replyWriter) error {
	var b bucket
	var hashes [table.MaxPrefetch]uint64
	res := &m.buffers.result
	for in.decoded < in.N {
		ops := m.buffers.ops[:min(table.MaxPrefetch, in.N-in.decoded)]
		for i := range ops {
			if err := in.decodeNext(&ops[i]); err != nil {
				return err
			}
			hashes[i] = ops[i].bucketHash
		}
		if len(ops) > 1 {
			m.table.Prefetch(hashes[:len(ops)])
		}
		for i := range ops {
			res.reset()
			if e := m.applyOp(&ops[i], &b, res); e.failed() {
				reply.addErrors(e, 1)
			} else {
				reply.add(res)
			}
		}
		clear(ops) // so that the entry can be freed
	}
	return nil
}

// applyOp applies an operation that is not in an atomic batch. It loads the operation's bucket into b.
func (m *Machine) applyOp(op *operation, b *bucket, res *result) opError {
	if op.Kind.ActsOnHold() {
		return m.applyToHold(op, res)
	}
	if e := m.checkOp(op); e.failed() {
		return e
	}
	if op.RequestID != "" {
		if saved := m.requestIDs.find(op, m.stamp); saved != nil {
			return saved.replay(op, res)
		}
		if !m.callerMemory.Fits(op.caller, requestIDBytes+len(op.RequestID)) {
			return errOverQuota
		}
	}
	if op.set.err.failed() { // checked late, so a retry gets its original answer even if the policy is gone
		return op.set.err
	}
	if op.Costs != "" && !op.set.off {
		if e := op.set.checkNames(op.Costs, ""); e.failed() {
			return e
		}
	}
	m.loadBucket(b, op.set, op.Key, op.bucketHash)
	if op.Kind == wire.Reset {
		if b.talliesEdited {
			m.switchTallies(b)
		}
		m.deleteRecord(b)
		m.clearTallies(b)
		m.endBlock(op.set, op.Key)
		m.holds.removeAll(op.set.keyspace, op.Key, &m.sets)
		res.Status = wire.StatusReset
		return opError{}
	}
	b.blockedFor = m.blockedFor(op, b.set)
	if m.needsOverflowBucket(b) && op.Kind != wire.SetUsed && b.blockedFor == 0 {
		m.loadOverflow(b, op)
		res.overflow = true
	}
	if op.Kind.MovesTokensOfKey() && m.adHocIsFull(b) {
		return errAdHocFull
	}
	if e := m.applyToBucket(op, b, res); e.failed() {
		return e
	}
	// The times in a peek's answer are true only if the new numbers apply from now on. Any other edit can wait, so
	// that looking at a bucket doesn't drop a limit that was renamed by mistake.
	if op.Kind != wire.Peek || b.edit == renumbered && m.format >= 3 {
		m.storeIfEdited(b)
	}
	if op.WantsUsed {
		m.describeUsed(b, res)
	}
	res.set = b.set
	m.applyBlock(op, b, res)
	if op.RequestID != "" {
		m.requestIDs.add(op, res, m.position(op.offset), m.format)
	}
	return opError{}
}

// applyToBucket applies an operation to its loaded bucket, and stores the bucket if it has changed.
func (m *Machine) applyToBucket(op *operation, b *bucket, res *result) (e opError) {
	changed := false
	var before *perLimit
	if b.set.keeps != nil {
		before = new(b.used())
	}
	switch op.Kind {
	case wire.Take:
		changed, e = b.take(&op.Op, res, priceOf(&op.Op).checkBurst(b.set))
	case wire.Refund:
		changed = b.refund(res, priceOf(&op.Op))
	case wire.Sync:
		changed, e = b.sync(op, res)
	case wire.Peek:
		return b.peek(op, res)
	case wire.Reserve, wire.Acquire:
		return m.grantHold(op, b, res)
	case wire.Lease:
		return m.grantLease(op, b, res)
	case wire.SetUsed:
		return m.setUsed(op, b, res)
	}
	if !changed {
		return e
	}
	m.storeBucket(b)
	if res.paid { // a level may also have forfeited tokens, or be a shadow limit that had none
		m.tallyPrice(b, priceOf(&op.Op))
		return e
	}
	for i := range b.set.keeps {
		m.tallyTokens(b, i, b.set.limits[i].Used(b.levels[i], b.at.Stamp)-before[i])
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
