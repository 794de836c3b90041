package fsm

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/internal/wire"
)

// operation is a decoded operation, with everything that its batch says about it.
type operation struct {
	wire.Op        // aliases the entry
	caller  uint64 // see wire.Batch
	offset  uint32 // its number in the entry

	// These locate its bucket. An operation on a hold has none of them, because the hold knows its bucket.
	edition
	slot       uint16
	keyHash    uint64 // api.Hash of the key
	bucketHash uint64
}

// locate finds the slot and the bucket of op's key under some limits.
func (op *operation) locate(e edition) {
	op.keyHash, op.slot = e.set.keyHashAndSlot(op.Key)
	op.edition, op.bucketHash = e, e.set.bucketHash(op.keyHash)
}

// applyEach applies the operations of a batch in order. It decodes several at a time, to prefetch their records.
func (m *Machine) applyEach(in *batch, reply *replyWriter) error {
	buf, usedOps := &m.buffers, 0
	metered := slices.ContainsFunc(in.sets, func(e edition) bool { return e.set.meters != nil })
	for in.decoded < in.N {
		first, n := in.decoded, min(table.MaxPrefetch, in.N-in.decoded)
		for i := range n {
			var plain bool
			if !m.options.noShortcut {
				buf.hashes[i], plain = in.cutPlainTake(&buf.takes[i])
			}
			if !plain {
				if err := in.decodeNext(&buf.ops[i]); err != nil {
					return err
				}
				buf.hashes[i] = buf.ops[i].bucketHash
			}
		}
		if n > 1 {
			if m.table.Prefetch(buf.hashes[:n]); metered {
				m.ledger.Prefetch(buf.hashes[:n])
			}
		}
		for i := range n {
			op := &buf.ops[i]
			if t := &buf.takes[i]; t.edition != nil {
				if t.set.plain && m.takePlain(t, buf.hashes[i], reply) {
					continue
				}
				t.expand(op, buf.hashes[i])
				op.caller, op.offset = in.CallerID, in.offset+uint32(first+i)
			}
			buf.result.reset()
			if e := m.applyOp(op, &buf.bucket, &buf.result); e.failed() {
				reply.addErrors(e, 1)
			} else {
				reply.add(&buf.result)
			}
			usedOps = max(usedOps, i+1)
		}
	}
	buf.bucket.key = "" // so that the entry can be freed
	clear(buf.takes[:min(in.N, len(buf.takes))])
	clear(buf.ops[:usedOps])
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
		if e := op.set.checkNames(op.Costs, ""); e.failed() {
			return e
		}
	}
	if op.Kind == wire.Unblock {
		m.endBlock(op.set, op.Key)
		res.Status = wire.StatusReset
		return opError{}
	}
	m.loadBucket(b, op.edition, op.Key, op.bucketHash)
	if op.Kind == wire.Reset {
		m.reset(op, b)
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
		m.describeUsed(op, b, res)
	}
	res.edition = b.edition
	m.applyBlock(op, b, res)
	if op.RequestID != "" {
		m.saveResult(op, res)
	}
	return opError{}
}

// applyToBucket applies an operation to its loaded bucket, stores the bucket if it has changed, and records the usage.
func (m *Machine) applyToBucket(op *operation, b *bucket, res *result) (e opError) {
	var before *perLimit // only where the charge can differ from the price, and that matters
	if b.set.keeps != nil || op.Overdraw && b.set.meters != nil {
		before = new(b.used())
	}
	changed := false
	switch op.Kind {
	case wire.Take:
		if changed, e = b.take(&op.Op, res, priceOf(&op.Op).checkBurst(b.set)); !e.failed() && b.set.meters != nil {
			m.recordTake(op, b, res, before)
		}
	case wire.Refund:
		changed, e = m.refund(op, b, res)
	case wire.Sync:
		if changed, e = b.sync(op, res); !e.failed() && b.set.meters != nil {
			m.recordSync(op, b, res)
		}
	case wire.Peek:
		if op.WantsReceipt && b.set.meters != nil {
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
