package fsm

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// transaction applies several operations, or none: those of an atomic batch, or the budgets of one request. It tries each
// on a copy of its bucket, and changes the state only if all pass.
//
//   - If several operations use the same bucket or pool, each sees the charges of the earlier ones.
//   - If one is denied, all are. The results show the limits' values from before the transaction.
//   - If one fails, all do. An operation without an error of its own gets the first error. If the shard doesn't own one
//     of the slots, all get that error, so that the caller sends them all elsewhere.
//   - Request ids are remembered with the results. If all operations are retries, they get their original
//     results. If only some are, or an id occurs twice, all fail.
//
// An atomic batch has these rules, too:
//
//   - It may contain only takes. Their Costs and Overdraw are ignored; package limiter rejects them.
//   - Together, the takes on one bucket or pool must not cost more than its burst.
//   - After a denial, each binding limit's RetryAfter is the batch's longest wait. After that wait, the batch passes if
//     nobody else takes tokens.
type transaction struct {
	steps   []step
	copies  bucketCopies
	isBatch bool

	requestIDs map[string]bool // only for a batch
	quota      int             // bytes of the new ids and holds, which must fit in the caller's quota together

	denied       bool
	retryAfterUS uint64 // the longest among the denied operations
}

// step is an operation of a transaction, with its possible answers.
type step struct {
	op       *operation
	err      opError
	res      result      // its own result, allowed or denied; for a saved request id, the original one
	ifDenied result      // replaces res if an atomic batch is denied
	copy     *bucketCopy // nil if res is a saved result
	due      int64       // its part of purse.due

	isRetry     bool
	lacks       bool // it is denied by its own limits
	startsBlock bool // its own denial blocks its key
}

// applyAtomic applies all operations of a batch, or none.
func (m *Machine) applyAtomic(in *batch, reply *replyWriter) error {
	ops := make([]operation, in.N)
	for i := range ops {
		if err := in.decodeNext(&ops[i]); err != nil {
			return err
		}
	}
	tx := transaction{isBatch: true, requestIDs: map[string]bool{}}
	tx.run(m, ops, reply)
	return nil
}

// run applies ops, and adds their results. It keeps the memory of tx for the next call.
func (tx *transaction) run(m *Machine, ops []operation, reply *replyWriter) {
	if e := checkBudgets(ops); e.failed() {
		reply.addErrors(e, len(ops))
		return
	}
	tx.steps, tx.quota, tx.denied, tx.retryAfterUS = slices.Grow(tx.steps[:0], len(ops))[:len(ops)], 0, false, 0
	defer tx.copies.release(m)

	var firstErr, notOwned opError
	retries := 0
	for i := range tx.steps {
		s := &tx.steps[i]
		s.op, s.copy, s.due, s.isRetry, s.startsBlock = &ops[i], nil, 0, false, false
		s.res.reset()
		switch s.err = tx.try(m, s); {
		case s.err.code == api.NotLeader:
			notOwned = cmp.Or(notOwned, s.err)
		case s.err.failed():
			firstErr = cmp.Or(firstErr, s.err)
		case s.isRetry:
			retries++
		}
	}
	if !tx.isBatch && retries == 0 && !firstErr.failed() {
		if firstErr = checkLimitsOfBudgets(ops); ops[0].MaxWaitMS != 0 && !tx.denied && !notOwned.failed() {
			tx.checkWaits()
		}
	}

	switch {
	case notOwned.failed():
		reply.addErrors(notOwned, len(ops))
	case firstErr.failed():
		for i := range tx.steps {
			reply.addErrors(cmp.Or(tx.steps[i].err, firstErr), 1)
		}
	case 0 < retries && retries < len(ops):
		reply.addErrors(errPartialRetry, len(ops))
	case tx.denied || tx.isDecidedByTrial(&ops[0]):
		tx.keepTrial(m)
		tx.answer(m, reply)
	default:
		tx.decideEach(m)
		tx.answer(m, reply)
	}
}

var errPartialRetry = opError{api.RequestIDReused,
	"some operations of the atomic batch repeat a request_id and others do not"}

// isDecidedByTrial reports whether trying op does all its work. Other operations are only checked at first.
func (tx *transaction) isDecidedByTrial(op *operation) bool {
	return tx.isBatch || op.Kind == wire.Take && !op.Overdraw
}

// asTried returns op without what an atomic batch ignores. After a denial, nothing is overdrawn either.
func (tx *transaction) asTried(op *operation) *operation {
	if tx.isBatch && op.Costs != "" || op.Overdraw {
		op = new(*op)
		op.Costs, op.Overdraw = "", false
	}
	return op
}

// keepTrial stores the charged copies, unless the transaction is denied, and completes the results.
func (tx *transaction) keepTrial(m *Machine) {
	tx.startBlocks(m)
	tx.copies.storeEdits(m)
	if !tx.denied {
		for i := range tx.steps {
			if s := &tx.steps[i]; s.due > 0 {
				s.copy.credits.due = s.due
				paid := m.pay(&s.copy.bucket, priceOf(&tx.asTried(s.op).Op))
				s.res.payment = payment{paid.allowance, slices.Clone(paid.draws)}
			}
		}
		tx.copies.store(m)
	}

	for i := range tx.steps {
		s := &tx.steps[i]
		if s.copy == nil {
			continue
		}
		if m.warnIfDenied(s.op, s.uncharged(), &s.res); tx.denied {
			tx.describeDenial(m, i)
		}
		if s.res.overflow {
			// loadOverflow has counted this already. Counting it twice was an accident, but it decides which
			// buckets the sweep deletes, so existing logs replay differently without it.
			m.effects.newBuckets++
		}
		if s.op.Kind == wire.Take && s.op.getsReceipt(s.res.set) {
			m.recordServed(tx.asTried(s.op), &s.res, nil)
		}
	}
}

// uncharged returns the bucket of s without the transaction's charges.
func (s *step) uncharged() *bucket {
	b := &s.copy.before
	b.blockedFor, b.priority = s.copy.blockedFor, s.op.Priority
	return b
}

// describeDenial gives step i its result in a denied transaction.
func (tx *transaction) describeDenial(m *Machine, i int) {
	s := &tx.steps[i]
	switch res := &s.res; {
	case tx.isBatch:
		*res = s.ifDenied
		request := tx.steps[i-int(s.op.Budget.Index):][:s.op.Budget.Len()]
		if s.lacks || !slices.ContainsFunc(request, func(other step) bool { return other.lacks }) {
			res.Limits[res.BindingIndex].RetryAfterUS = tx.retryAfterUS
		}
	case res.Status != wire.StatusDenied:
		b := s.uncharged()
		m.holds.attachPermits(b) // storing an edit clears them
		res.reset()
		res.Status, res.edition, res.overflow = wire.StatusDenied, b.edition, isOverflowKey(b.key)
		b.describeWithoutRetry(res)
	}
}

// startBlocks blocks the keys whose own operations were denied.
func (tx *transaction) startBlocks(m *Machine) {
	for i := range tx.steps {
		if s := &tx.steps[i]; s.startsBlock {
			wait := m.startBlock(s.res.set, s.op.Key)
			if s.res.describeBlock(wait, false); tx.isBatch {
				s.ifDenied.describeBlock(wait, false)
			}
			if s.res.Status == wire.StatusDenied {
				tx.retryAfterUS = max(tx.retryAfterUS, wire.CeilMicros(wait))
			}
		}
	}
}

// decideEach applies the operations one by one, now that none of them can fail. Only an overdraw can still be denied.
func (tx *transaction) decideEach(m *Machine) {
	for i := range tx.steps {
		if s := &tx.steps[i]; s.copy != nil {
			b := s.uncharged()
			b.place = m.findRecord(b.set, b.key, b.place.Hash) // storing the others may have moved it
			_ = m.decide(s.op, b, &s.res)
			tx.denied = tx.denied || s.res.Status == wire.StatusDenied
		}
	}
	for i := 0; tx.denied && i < len(tx.steps); i++ {
		tx.steps[i].res.Status, tx.steps[i].res.Shadowed = wire.StatusDenied, false
	}
}

// answer writes the results of a transaction without errors, and remembers their request ids.
func (tx *transaction) answer(m *Machine, reply *replyWriter) {
	for i := range tx.steps {
		s := &tx.steps[i]
		if s.res.fitTo(s.op); s.op.RequestID != "" && s.copy != nil {
			m.saveResult(s.op, &s.res)
		}
		reply.add(&s.res)
	}
}
