package fsm

import (
	"cmp"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// StalePeek answers a peek without the log. The answer is as of the last entry that this
// replica has applied. ps is the caller's version of the limits. StalePeek may be called from any
// goroutine, and returns a reply with one result. It ignores op.Cost and reports the wait for one token.
func (m *Machine) StalePeek(op api.Op, ps *policy.Set) []byte {
	m.mu.RLock()
	defer m.mu.RUnlock()
	var sets [][]byte
	res := m.peek(&op, ps, &sets)
	reply := api.BeginReply(nil, 1, m.commit(0))
	reply = api.AppendResult(reply, &res)
	return api.FinishReply(reply, 0, sets)
}

// peek must not write to m, not even to its scratch space, because it runs under the read lock.
func (m *Machine) peek(op *api.Op, ps *policy.Set, sets *[][]byte) api.Result {
	fail := func(e opError) api.Result {
		return api.Result{Status: api.StatusError, Code: e.code, Detail: e.detail}
	}
	s, err := newSet(string(ps.Encoded))
	switch {
	case err != nil:
		return fail(opError{api.InvalidRequest, err.Error()})
	case op.Kind != api.Peek:
		return fail(opError{api.InvalidRequest, "a " + op.Kind.String() + " needs the log"})
	}
	keyHash, slot := s.hashAndSlot(op.Key)
	if e := m.checkOp(op, slot); e.failed() {
		return fail(e)
	}
	if s.err.failed() {
		return fail(s.err)
	}
	var b bucket
	m.viewBucket(&b, s, op.Key, s.bucketHash(keyHash))
	*sets = [][]byte{b.set.inReply}
	s.usage = cmp.Or(m.sets.usage[s.account()], &usage{})
	if !b.place.Found && !m.hasRoom(s, op.Key) {
		shared := s.overflowKey(keyHash)
		m.viewBucket(&b, s, shared, s.hashOf(shared))
		*sets = [][]byte{b.set.overflowVariant().inReply}
	}
	res := api.Result{Status: api.StatusState}
	b.describe(&res, 1)
	return res
}
