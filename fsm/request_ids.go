package fsm

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/internal/wire"
)

var errOverQuota = refused(retries.OverQuota)

func refused(r retries.Refusal) opError { return opError{r.Code, r.Detail} }

// fingerprint identifies an operation. A retry has the same fingerprint, even if the policy was edited in
// between.
func fingerprint(kind wire.Kind, s *limitSet, keyHash uint64, p price, budget wire.Budget) uint64 {
	if kind == wire.Lease { // its hold doesn't record how much it asked for
		p.defaultCost = 0
	}
	kindAndPolicy := table.Mix(s.nameHash + uint64(kind) + uint64(budget.Count)<<8)
	return table.Mix(table.Mix(kindAndPolicy^keyHash) ^ uint64(p.id()))
}

func (op *operation) fingerprint() uint64 {
	return fingerprint(op.Kind, op.set, op.keyHash, priceOf(&op.Op), op.Budget)
}

// replay answers op with its saved result, if its request id has one.
func (m *Machine) replay(op *operation, res *result) (found bool, e opError) {
	saved := m.requestIDs.Find(op.caller, op.savedID(), m.stamp)
	if saved == nil {
		return false, opError{}
	}
	res.reset()
	res.Hold = &res.holdResult
	fingerprint, overflow := saved.Decode(&res.Result)
	if fingerprint != op.fingerprint() {
		return true, opError{api.RequestIDReused,
			"the request_id " + op.RequestID + " was used for another operation, policy, key or cost"}
	}
	res.edition, res.overflow = edition{m.sets.get(saved.SetID), saved.Revision}, overflow
	res.fitTo(op)
	return true, opError{}
}

// saveResult remembers the result of an operation with a new request id.
func (m *Machine) saveResult(op *operation, res *result) {
	res.set.refs++
	res.Commit, res.Hold = m.position(op.offset), &res.holdResult
	req := retries.Request{Caller: op.caller, ID: op.savedID(), Fingerprint: op.fingerprint()}
	m.requestIDs.Add(req, retries.Limits{SetID: res.set.id, Revision: res.revision}, &res.Result, res.overflow, m.format)
}

// forgetResults removes at most budget expired results of each kind.
func (m *Machine) forgetResults(budget int) {
	m.requestIDs.Expire(m.stamp, budget, func(l retries.Limits) { m.sets.unref(m.sets.get(l.SetID)) })
}
