package fsm

import (
	"cmp"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// StalePeek answers a peek without the log. The answer reflects the last entry that this
// replica has applied. ps is the caller's version of the limits. StalePeek may be called from any
// goroutine, and returns a reply with one result. It ignores op.Cost and reports the wait for one token.
func (m *Machine) StalePeek(op wire.Op, ps *policy.Set) []byte {
	m.mu.RLock()
	defer m.mu.RUnlock()
	var res result
	var sets [][]byte
	switch e := m.stalePeek(&operation{Op: op}, ps, &res); {
	case e.failed():
		res.Result = e.result()
	default:
		sets = [][]byte{res.replyVariant(res.variant())}
	}
	// Don't use a replyWriter: it modifies the sets, and we only hold the read lock.
	reply := wire.BeginReply(nil, 1, m.position(0))
	reply = wire.AppendResult(reply, &res.Result)
	return wire.FinishReply(reply, 0, sets)
}

// stalePeek must not write to m, not even to its buffers, because it runs under the read lock.
func (m *Machine) stalePeek(op *operation, ps *policy.Set, res *result) opError {
	e, err := decodeEdition(ps.Encoded, m.format)
	switch {
	case err != nil:
		return opError{api.InvalidRequest, err.Error()}
	case op.Kind != wire.Peek:
		return opError{api.InvalidRequest, "a " + op.Kind.String() + " needs the log"}
	}
	s := e.set
	s.memory = cmp.Or(m.sets.memory[s.memoryKey()], &policyMemory{})
	op.locate(e)
	if e := cmp.Or(m.checkOp(op), s.err); e.failed() {
		return e
	}
	b := bucket{priority: op.Priority}
	m.viewBucket(&b, e, op.Key, op.bucketHash)
	blockedFor := m.blockedFor(op, b.set)
	if m.needsOverflowBucket(&b) && blockedFor == 0 {
		key := s.overflowKey(op.keyHash)
		m.viewBucket(&b, e, key, s.bucketHashOf(key))
		res.overflow = true
	}
	res.Status, res.edition = wire.StatusState, b.edition
	b.describePeek(op, res, 1)
	if op.WantsUsed {
		m.describeUsed(op, &b, res)
	}
	res.describeBlock(blockedFor, true)
	res.fitTo(op)
	return opError{}
}
