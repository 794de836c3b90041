package fsm

import (
	"cmp"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/internal/wire"
)

// atomicBatch decides an atomic batch. It applies each take to a copy of its bucket, with the same [bucket.take]
// as any other batch, and stores the copies only if all takes pass.
//
//   - A batch may contain only takes. Their Costs and Overdraw are ignored; package limiter rejects them.
//   - If several takes use the same bucket or pool, each sees the charges of the earlier ones.
//     Together, they must not cost more than the burst.
//   - If one take is denied, all are. The results show the limits' values from before the batch. The binding
//     limit's RetryAfter is the batch's longest wait. After that wait, the batch passes if nobody else takes tokens.
//   - If one operation fails, all do. An operation without an error of its own gets the batch's first
//     error. If the shard doesn't own one of the slots, all get that error, so that the caller sends the
//     whole batch elsewhere.
//   - Request ids are remembered with the results. If all operations are retries, they get their original
//     results. If only some are, or an id occurs twice, the batch fails.
type atomicBatch struct {
	takes  []atomicTake
	copies bucketCopies

	requestIDs map[string]bool
	idBytes    int // of the new ids, which must fit in the caller's quota together

	denied       bool
	retryAfterUS uint64 // the longest among the denied takes
}

// atomicTake is an operation of an atomic batch, with its possible answers.
type atomicTake struct {
	op       operation
	err      opError
	res      result // the take's own result, allowed or denied; for a retry, the original one
	ifDenied result // replaces res if any take of the batch is denied

	startsBlock bool // its own denial blocks its key
}

// applyAtomic applies all operations of a batch, or none.
func (m *Machine) applyAtomic(in *batch, reply *replyWriter) error {
	a := atomicBatch{takes: make([]atomicTake, in.N), copies: newBucketCopies(), requestIDs: map[string]bool{}}
	defer a.copies.releaseRoom(m)
	var firstErr, notOwned opError
	retries := 0
	for i := range a.takes {
		t := &a.takes[i]
		if err := in.decodeNext(&t.op); err != nil {
			return err
		}
		switch t.err = a.try(m, t); {
		case t.err.code == api.NotLeader:
			notOwned = cmp.Or(notOwned, t.err)
		case t.err.failed():
			firstErr = cmp.Or(firstErr, t.err)
		case t.res.Duplicate:
			retries++
		}
	}
	switch {
	case notOwned.failed():
		reply.addErrors(notOwned, in.N)
	case firstErr.failed():
		for i := range a.takes {
			reply.addErrors(cmp.Or(a.takes[i].err, firstErr), 1)
		}
	case 0 < retries && retries < in.N:
		reply.addErrors(errPartialRetry, in.N)
	default:
		a.startBlocks(m)
		a.copies.storeEdits(m)
		if !a.denied {
			a.copies.store(m)
		}
		a.answer(m, reply)
	}
	return nil
}

var errPartialRetry = opError{api.RequestIDReused,
	"some operations of the atomic batch repeat a request_id and others do not"}

// try checks an operation, and applies it to a copy of its bucket unless it is a retry.
func (a *atomicBatch) try(m *Machine, t *atomicTake) opError {
	op := &t.op
	if op.Kind != wire.Take {
		return opError{api.InvalidRequest, "an atomic batch holds takes only, not a " + op.Kind.String()}
	}
	if e := m.checkOp(op); e.failed() {
		if e.code == api.NotLeader && op.RequestID != "" && m.format >= 4 { // it may be a retry from before a fork
			if found, e := m.replay(op, &t.res); found {
				return e
			}
		}
		return e
	}
	if op.RequestID != "" {
		if a.requestIDs[op.RequestID] {
			return opError{api.RequestIDReused, "the atomic batch has the request_id " + op.RequestID + " twice"}
		}
		a.requestIDs[op.RequestID] = true
		if found, e := m.replay(op, &t.res); found {
			return e
		}
		a.idBytes += retries.IDBytes(op.RequestID)
		if !m.callerMemory.Fits(op.caller, a.idBytes) {
			return errOverQuota
		}
	}
	if op.set.err.failed() {
		return op.set.err
	}
	c := a.copies.load(m, op)
	if m.adHocIsFull(&c.bucket) {
		return errAdHocFull
	}
	a.copies.updateFromPool(c)
	c.blockedFor = m.blockedFor(op, c.set)
	c.describeUncharged(&t.ifDenied, op)
	t.res.edition, t.res.overflow = t.ifDenied.edition, t.ifDenied.overflow
	charged, e := c.take(&wire.Op{Cost: op.Cost, MaxWaitMS: op.MaxWaitMS}, &t.res, c.checkTotal(op.Cost))
	if e.code == api.CostExceedsBurst && m.format >= 4 {
		e = c.withKey(e, op.Key)
	}
	if !e.failed() {
		t.startsBlock = c.blockedFor == 0 && startsBlock(op, &t.res)
		t.res.describeBlock(c.blockedFor, true)
		t.ifDenied.describeBlock(c.blockedFor, true)
	}
	if t.res.Status == wire.StatusDenied {
		a.denied = true
		a.retryAfterUS = max(a.retryAfterUS, t.res.Limits[t.res.BindingIndex].RetryAfterUS)
	}
	if t.res.Status == wire.StatusDenied && !c.set.denies {
		// Charge it anyway, so that the waits of later takes include it. The copy won't be stored.
		c.charge(uniformPrice(op.Cost), c.wait(uniformPrice(op.Cost)))
		charged = true
	}
	if charged {
		c.addSpent(op.Cost)
	}
	return e
}

// startBlocks blocks the keys whose own takes were denied.
func (a *atomicBatch) startBlocks(m *Machine) {
	for i := range a.takes {
		if t := &a.takes[i]; t.startsBlock {
			wait := m.startBlock(t.res.set, t.op.Key)
			t.res.describeBlock(wait, false)
			t.ifDenied.describeBlock(wait, false)
			if t.res.Status == wire.StatusDenied {
				a.retryAfterUS = max(a.retryAfterUS, wire.CeilMicros(wait))
			}
		}
	}
}

// answer writes the results of a batch without errors, records their usage, and remembers their request ids.
func (a *atomicBatch) answer(m *Machine, reply *replyWriter) {
	for i := range a.takes {
		t := &a.takes[i]
		res := &t.res
		if a.denied {
			res = &t.ifDenied
			res.Limits[res.BindingIndex].RetryAfterUS = a.retryAfterUS
		}
		if res.overflow && !res.Duplicate {
			// loadOverflow has counted this already. Counting it twice was an accident, but it decides which
			// buckets the sweep deletes, so existing logs replay differently without it.
			m.effects.newBuckets++
		}
		if !t.res.Duplicate && res.set.meters != nil {
			plain := t.op
			plain.Costs, plain.Overdraw = "", false
			m.recordServed(&plain, res, nil)
		}
		if t.op.RequestID != "" && !res.Duplicate {
			m.saveResult(&t.op, res)
		}
		reply.add(res)
	}
}
