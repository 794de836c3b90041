package fsm

import (
	"errors"
	"fmt"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/internal/table"
)

// hashedOp is an operation with the hashes that locate its bucket.
type hashedOp struct {
	op      api.Op    // aliases the entry
	set     *limitSet // nil for an operation on a hold, which knows its bucket
	keyHash uint64    // api.Hash of the key
	hash    uint64    // of the bucket
	slot    uint16
}

var errTrailingBytes = errors.New("there are bytes after its last operation")

// applyEach applies the operations of a batch in order.
func (m *Machine) applyEach(dst []byte, in *batch) (_ []byte, err error) {
	ops := in.ops
	for first := 0; first < in.n; first += table.MaxPrefetch {
		next := m.upcoming[:min(table.MaxPrefetch, in.n-first)]
		var hashes [table.MaxPrefetch]uint64
		for i := range next {
			h := &next[i]
			if h.op, h.set, ops, err = in.decodeOp(ops); err != nil {
				return nil, fmt.Errorf("operation %d: %w", first+i, err)
			}
			if h.set != nil {
				h.keyHash, h.slot = h.set.hashAndSlot(h.op.Key)
				h.hash = h.set.bucketHash(h.keyHash)
				hashes[i] = h.hash
			}
		}
		m.table.Prefetch(hashes[:len(next)])
		for i := range next {
			if e := m.applyOp(&next[i], in.offset+uint32(first+i)); e.failed() {
				dst = m.appendError(dst, e)
			} else {
				dst = api.AppendResult(dst, &m.res)
			}
		}
		clear(next) // so that the entry can be freed
	}
	if len(ops) != 0 {
		return nil, errTrailingBytes
	}
	return dst, nil
}

// applyOp applies an operation that is not in an atomic batch. The result is in m.res.
func (m *Machine) applyOp(h *hashedOp, offset uint32) opError {
	op := &h.op
	if h.set == nil {
		return m.applyOnHold(op)
	}
	if e := m.checkOp(op, h.slot); e.failed() {
		return e
	}
	res := &m.res
	*res = api.Result{Limits: res.Limits[:0]}
	var id, fp uint64
	if op.RequestID != "" {
		id, fp = hashID(op.RequestID, m.caller), fingerprint(op, h.set, h.keyHash)
		if found, e := m.findRequestID(op.RequestID, id, fp); found || e.failed() {
			return e
		}
		if !m.quota.Fits(m.caller, requestIDBytes+len(op.RequestID)) {
			return errOverQuota
		}
	}
	if h.set.err.failed() { // after findRequestID, because a retry gets its original answer
		return h.set.err
	}
	if op.Costs != "" && !h.set.off {
		if e := h.set.checkNames(op.Costs, ""); e.failed() {
			return e
		}
	}
	b := &m.current
	m.loadBucket(b, h.set, op.Key, h.hash)
	overflow := !b.place.Found && op.Kind != api.Reset && !m.hasRoom(h.set, op.Key)
	if overflow {
		m.redirectToOverflow(h)
	}
	if !b.place.Found && op.Kind.Charges() && m.inlineIsFull(h.set) {
		return errInlineFull
	}
	if e := m.applyOnBucket(h); e.failed() || op.Kind == api.Reset { // a reset's result has no limits
		return e
	}

	res.Set = m.reply.index(m.current.set, overflow)
	if op.RequestID != "" {
		m.dedup.add(op.RequestID, m.caller, id, fp, m.current.set, overflow, res, m.commit(offset))
	}
	return opError{}
}

// redirectToOverflow points an operation at its key's overflow bucket, and fetches that bucket.
func (m *Machine) redirectToOverflow(h *hashedOp) {
	m.overflowed, m.overflowPolicy = m.overflowed+1, h.set.name
	m.newBuckets++ // so that the sweep makes room
	h.op.Key = h.set.overflowKey(h.keyHash)
	h.hash = h.set.bucketHash(api.Hash(h.op.Key))
	m.loadBucket(&m.current, h.set, h.op.Key, h.hash)
}

// applyOnBucket applies an operation to the fetched bucket, and stores the bucket if it has changed.
func (m *Machine) applyOnBucket(h *hashedOp) (e opError) {
	op, b, res := &h.op, &m.current, &m.res
	changed := false
	switch op.Kind {
	case api.Take:
		changed, e = b.take(op, res)
	case api.Refund:
		changed = b.refund(res, priceOf(op))
	case api.Sync:
		changed, e = b.sync(op, res)
	case api.Peek:
		return b.peek(op, res)
	case api.Reserve, api.Acquire:
		return m.makeHold(op, h.keyHash)
	case api.Lease:
		return m.makeLease(op, h.set, h.keyHash)
	case api.Reset:
		res.Status = api.StatusReset
		m.deleteRecord(b)
		m.holds.drop(h.set.keyspace, op.Key, &m.sets)
	}
	if changed {
		m.store(b)
	}
	return e
}

// checkOp returns an error for an operation that would fail regardless of its bucket's state. It
// checks only what the machine relies on. The node that made the entry has checked the rest.
func (m *Machine) checkOp(op *api.Op, slot uint16) opError {
	charges := op.Kind.Charges()
	switch {
	case (op.Kind.MakesHold() || op.Costs != "") && op.Check() != nil,
		!validKeyLen(op.Key),
		charges && (op.Cost < 1 && op.Kind != api.Sync || op.Cost < 0 || op.Cost > api.MaxCost),
		op.MaxWait < 0 || op.MaxWait > api.MaxWait,
		len(op.RequestID) > api.MaxRequestID:
		p := api.AsProblem(op.Check())
		return opError{p.Code, p.Detail}
	case op.Kind.MakesHold() && op.Hold.ID.Slot() != slot:
		return opError{api.InvalidRequest, "the id of the hold has another slot than the key"}
	case op.RequestID != "" && !charges:
		return opError{api.InvalidRequest, "a " + op.Kind.String() + " takes no request_id"}
	case !m.owned.has(slot):
		return m.errNotOwned(slot)
	}
	return opError{}
}

func validKeyLen(key string) bool { return 1 <= len(key) && len(key) <= api.MaxKey }

func (m *Machine) errNotOwned(slot uint16) opError {
	return opError{api.NotLeader, fmt.Sprintf("shard %d does not own slot %d", m.shard, slot)}
}

func errExceedsBurst(cost, burst int64, s *limitSet) opError {
	return opError{api.CostExceedsBurst, fmt.Sprintf("the cost is %d, but policy %q has a burst of %d", cost, s.name, burst)}
}
