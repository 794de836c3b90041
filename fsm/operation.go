package fsm

import (
	"errors"
	"fmt"

	"github.com/rlstore/rlstore/api"
)

// located is an operation and the place of its bucket.
type located struct {
	op      api.Op // aliases the entry
	set     *set   // nil for an operation on a hold, which knows its bucket
	keyHash uint64 // api.Hash of the key
	hash    uint64 // of the bucket
	slot    uint16
}

// applyEach applies the operations of a batch in order.
func (m *Buckets) applyEach(dst []byte, in *batch) (_ []byte, err error) {
	ops := in.ops
	for first := 0; first < in.n; first += lookahead {
		next := m.located[:min(lookahead, in.n-first)]
		for i := range next {
			l := &next[i]
			if l.op, l.set, ops, err = in.next(ops); err != nil {
				return nil, fmt.Errorf("operation %d: %w", first+i, err)
			}
			if l.set != nil {
				l.keyHash, l.slot = l.set.hashes(l.op.Key)
				l.hash = l.set.bucketHash(l.keyHash)
			}
		}
		m.table.prefetch(next)
		for i := range next {
			if e := m.applyOp(&next[i], in.offset+uint32(first+i)); e.code != "" {
				dst = m.appendError(dst, e)
			} else {
				dst = api.AppendResult(dst, &m.res)
			}
		}
		clear(next) // so that the entry can be freed
	}
	if len(ops) != 0 {
		return nil, errors.New("there are bytes after its last operation")
	}
	return dst, nil
}

// applyOp applies an operation that is not in an atomic batch. The result is in m.res.
func (m *Buckets) applyOp(l *located, offset uint32) opError {
	op, hash, b := &l.op, l.hash, &m.b
	if l.set == nil {
		return m.applyOnHold(op)
	}
	if e := m.checkOp(op, l.slot); e.code != "" {
		return e
	}
	res := &m.res
	*res = api.Result{Limits: res.Limits[:0]}
	var id, fp uint64
	if op.RequestID != "" {
		id, fp = hashID(op.RequestID, m.caller), fingerprint(op, l.set, l.keyHash)
		if found, e := m.recall(op.RequestID, id, fp); found || e.code != "" {
			return e
		}
		if !m.quota.Fits(m.caller, requestIDBytes+len(op.RequestID)) {
			return overQuota
		}
	}
	if l.set.refusal.code != "" { // after recall, because a repetition gets its first answer
		return l.set.refusal
	}
	if op.Costs != "" && !l.set.off {
		if e := l.set.checkNames(op.Costs, ""); e.code != "" {
			return e
		}
	}
	where := m.fetch(b, hash, op.Key, l.set)
	overflow := !where.found && op.Kind != api.Reset && !m.hasRoom(l.set, op.Key)
	if overflow {
		m.overflowed, m.overflowPolicy = m.overflowed+1, l.set.name
		m.newBuckets++ // so that the sweep makes room
		op.Key = l.set.overflowKey(l.keyHash)
		hash = l.set.bucketHash(api.Hash(op.Key))
		where = m.fetch(b, hash, op.Key, l.set)
	}
	if !where.found && op.Kind.Charges() && m.inlineIsFull(l.set) {
		return inlineFull
	}
	switch op.Kind {
	case api.Take:
		changed, e := b.take(op, res)
		if e.code != "" {
			return e
		}
		if changed {
			m.store(hash, where, op.Key, b)
		}
	case api.Peek:
		if e := b.peek(op, res); e.code != "" {
			return e
		}
	case api.Refund:
		res.Status = api.StatusRefunded
		if b.refund(res, priceOf(op)) {
			m.store(hash, where, op.Key, b)
		}
	case api.Reset:
		res.Status = api.StatusReset
		if where.found {
			m.table.drop(hash, where.loc, &m.sets)
		}
		m.holds.drop(l.set.keyspace, op.Key, &m.sets)
		return opError{}
	case api.Reserve, api.Acquire:
		if e := m.makeHold(op, l.keyHash, hash, where); e.code != "" {
			return e
		}
	case api.Lease:
		if e := m.makeLease(op, l.set, l.keyHash, hash, where); e.code != "" {
			return e
		}
	case api.Sync:
		if (b.set.concurrency || b.set.pooled) && !b.set.off {
			return notFromMemory(b.set)
		}
		res.Status = api.StatusState
		if op.Cost > 0 && !b.set.off {
			b.owe(op.Cost)
			m.store(hash, where, op.Key, b)
		}
		b.describe(res, 1)
	}
	res.Set = m.reply.index(b.set, overflow)
	if op.RequestID != "" {
		m.dedup.add(op.RequestID, m.caller, id, fp, b.set, overflow, res, m.commit(offset))
	}
	return opError{}
}

// checkOp returns an error for an operation that fails whatever the state of its bucket. It
// checks only what the machine relies on. The node that made the entry has checked the rest.
func (m *Buckets) checkOp(op *api.Op, slot uint16) opError {
	charges := op.Kind.Charges()
	switch {
	case (op.Kind.MakesHold() || op.Costs != "") && op.Check() != nil,
		len(op.Key) < 1 || len(op.Key) > api.MaxKey,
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
		return m.notOwned(slot)
	}
	return opError{}
}

func (m *Buckets) notOwned(slot uint16) opError {
	return opError{api.NotLeader, fmt.Sprintf("shard %d does not own slot %d", m.shard, slot)}
}

func exceeds(cost, burst int64, s *set) opError {
	return opError{api.CostExceedsBurst, fmt.Sprintf("the cost is %d, but policy %q has a burst of %d", cost, s.name, burst)}
}
