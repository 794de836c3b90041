package fsm

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// atomicBatch decides an atomic batch. It charges each take to a copy of its bucket, and prepares two results
// for it: one in case the batch passes, and one in case it doesn't. The copies are stored only if it passes.
//
//   - A batch may contain only takes. Their Costs and Overdraw are ignored; package limiter rejects them.
//   - If several takes use the same bucket, each sees the charges of the earlier ones.
//     Together, they must not cost more than the burst.
//   - The same is true for takes of a policy with a pool. A copy of the pool's bucket passes the levels from one
//     take to the next.
//   - If one take is denied, all are. The results show the limits' values from before the
//     batch. The binding limit's RetryAfter is the batch's longest wait. After that, the
//     batch passes if nobody else takes tokens.
//   - If one operation fails, all do. An operation without an error of its own gets the batch's first
//     error. If the shard doesn't own one of the slots, all get that error, so that the caller sends the
//     whole batch elsewhere.
//   - Request ids are remembered with the results. If all operations are retries, they get their original
//     results. If only some are, or an id occurs twice, the batch fails.
type atomicBatch struct {
	takes  []atomicTake
	copies []bucketCopy         // in the order of their first use
	byName map[bucketName]int   // index into copies
	pools  map[string]*poolCopy // by limitSet.keyspace

	requestIDs map[string]bool
	idBytes    int // see Machine.admit

	denied      bool
	longestWait uint64 // among the denied takes
}

// atomicTake is an operation of an atomic batch, with its possible answers.
type atomicTake struct {
	op         operation
	err        opError
	ifAllowed  result // for a retry, the original result
	ifDenied   result
	redirected bool // to an overflow bucket
}

// bucketCopy is a batch's working copy of a bucket.
type bucketCopy struct {
	bucket
	before bucket    // without the charges of the batch
	spent  int64     // by the batch so far
	pool   *poolCopy // nil if the policy has none

	// A new bucket is counted under these limits while the batch runs, so that a single batch can't exceed the key
	// and memory limits.
	countedAs *limitSet
}

// poolCopy holds the levels of a pool after the last take of the batch that uses it.
type poolCopy struct {
	bucket
	spent int64
}

// applyAtomic applies all operations of a batch, or none.
func (m *Machine) applyAtomic(in *batch, reply *replyWriter) error {
	a := &m.buffers.atomic
	a.begin(in.n)
	defer a.end(m)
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
		case t.ifAllowed.Duplicate:
			retries++
		}
	}
	switch {
	case notOwned.failed():
		reply.addErrors(notOwned, in.n)
	case firstErr.failed():
		for i := range a.takes {
			reply.addErrors(cmp.Or(a.takes[i].err, firstErr), 1)
		}
	case 0 < retries && retries < in.n:
		reply.addErrors(errPartialRetry, in.n)
	default:
		a.answer(m, reply)
		if !a.denied {
			a.store(m)
		}
	}
	return nil
}

var errPartialRetry = opError{api.RequestIDReused, "some operations of the atomic batch repeat a request_id and others do not"}

// begin prepares for a batch of n operations.
func (a *atomicBatch) begin(n int) {
	if a.byName == nil {
		a.byName, a.pools, a.requestIDs = map[bucketName]int{}, map[string]*poolCopy{}, map[string]bool{}
	}
	a.takes, a.copies = slices.Grow(a.takes[:0], n)[:n], a.copies[:0]
	a.idBytes, a.denied, a.longestWait = 0, false, 0
}

// end discards the copies, and everything else that aliases the entry.
func (a *atomicBatch) end(m *Machine) {
	for i := range a.copies {
		if c := &a.copies[i]; c.countedAs != nil {
			m.countBucket(c.countedAs, c.key, -1)
		}
	}
	if len(a.takes) > 1024 { // don't pin the memory of an unusually large batch
		*a = atomicBatch{}
	}
	for i := range a.takes {
		t := &a.takes[i]
		t.op, t.redirected = operation{}, false
		t.ifAllowed.reset()
		t.ifDenied.reset()
	}
	clear(a.copies)
	clear(a.byName)
	clear(a.pools)
	clear(a.requestIDs)
}

// try is the counterpart of [Machine.applyOp]. It charges a take to its copy, and prepares its results.
func (a *atomicBatch) try(m *Machine, t *atomicTake) opError {
	op := &t.op
	if op.Kind != wire.Take {
		return opError{api.InvalidRequest, "an atomic batch holds takes only, not a " + op.Kind.String()}
	}
	if e := m.checkOp(op); e.failed() {
		return e
	}
	if op.RequestID != "" {
		if a.requestIDs[op.RequestID] {
			return opError{api.RequestIDReused, "the atomic batch has the request_id " + op.RequestID + " twice"}
		}
		a.requestIDs[op.RequestID] = true
	}
	if e := m.admit(op, &t.ifAllowed, &a.idBytes); e.failed() || t.ifAllowed.Duplicate {
		return e
	}
	c := a.copyOf(m, op.set, op.Key, op.bucketHash)
	a.joinPool(c)
	total, burst := c.totalAndBurst(op.Cost)
	switch {
	case !c.place.Found && m.inlineIsFull(op.set):
		return errInlineFull
	case c.set.concurrency && !c.set.off:
		return errPermitRequired(c.set)
	case total > burst && c.set.enforced():
		return errExceedsBurst(total, burst, c.set)
	}

	t.redirected = c.key != op.Key
	allowed, denied := &t.ifAllowed, &t.ifDenied
	allowed.Status, allowed.set, allowed.overflow = wire.StatusAllowed, c.set, isOverflowKey(c.key)
	denied.Status, denied.set, denied.overflow = wire.StatusDenied, c.set, isOverflowKey(c.key)
	c.describeWaits(denied, op)
	c.describeBefore(denied)
	switch wait, ok := c.spend(op); {
	case ok:
		allowed.WaitUS = ceilMicros(wait)
		c.describe(allowed, 0)
	case c.set.shadow:
		allowed.Shadowed = true
		c.describeWaits(allowed, op)
	default:
		a.denied, a.longestWait = true, max(a.longestWait, wait)
	}
	return opError{}
}

// copyOf returns the batch's copy of a bucket, creating it on first use. If there is no room for a new
// bucket, it returns a copy of the key's overflow bucket.
func (a *atomicBatch) copyOf(m *Machine, s *limitSet, key string, hash uint64) *bucketCopy {
	name := bucketName{s.keyspace, key}
	if i, ok := a.byName[name]; ok {
		c := &a.copies[i]
		c.adopt(s)
		c.before.adopt(s)
		return c
	}
	i := len(a.copies)
	a.copies = append(a.copies, bucketCopy{})
	c := &a.copies[i]
	m.loadBucket(&c.bucket, s, key, hash)
	if !m.fits(&c.bucket) && !isOverflowKey(key) {
		a.copies = slices.Delete(a.copies, i, i+1)
		m.effects.newBuckets++ // answer counts it again, which format 1 requires
		key = s.overflowKey(api.Hash(key))
		return a.copyOf(m, s, key, s.hashOf(key))
	}
	if !c.place.Found {
		c.countedAs = s
		m.countBucket(s, key, 1)
	}
	c.before = c.bucket
	a.byName[name] = i
	return c
}

// joinPool updates a copy with the current levels of its pool.
func (a *atomicBatch) joinPool(c *bucketCopy) {
	if !c.set.pooled {
		return
	}
	if a.pools[c.set.keyspace] == nil {
		a.pools[c.set.keyspace] = &poolCopy{bucket: c.bucket}
	}
	c.pool = a.pools[c.set.keyspace]
	c.joinPool(&c.pool.bucket)
}

// answer writes the results of a batch without errors, and remembers its request ids.
func (a *atomicBatch) answer(m *Machine, reply *replyWriter) {
	for i := range a.takes {
		t := &a.takes[i]
		res := &t.ifAllowed
		if a.denied {
			res = &t.ifDenied
			res.Limits[res.Binding].RetryAfterUS = ceilMicros(a.longestWait)
		}
		if t.redirected {
			m.countOverflow(t.op.set)
		}
		if t.op.RequestID != "" && !res.Duplicate {
			m.dedup.add(&t.op, res, m.commit(t.op.offset))
		}
		reply.add(res)
	}
}

// store writes the charged copies back to the table.
func (a *atomicBatch) store(m *Machine) {
	for i := range a.copies {
		if c := &a.copies[i]; c.spent > 0 {
			c.place = m.findRecord(c.set, c.key, c.place.Hash) // storing the others may have moved it
			m.storeKey(&c.bucket)
		}
	}
	for _, pool := range a.pools { // order-free: they have different buckets
		if pool.spent > 0 {
			m.storePool(&pool.bucket)
		}
	}
}

// totalAndBurst returns the batch's total charge including cost, and the burst that it must fit into. They
// refer to the pool if its burst is exceeded, and otherwise to the key.
func (c *bucketCopy) totalAndBurst(cost int64) (total, burst int64) {
	if c.pool != nil && c.pool.spent+cost > c.set.poolBurst {
		return c.pool.spent + cost, c.set.poolBurst
	}
	return c.spent + cost, c.set.minBurst
}

// spend charges a take to the copy. If ok is false, the take is denied, and would pass after wait. It is charged
// anyway, so that later takes in the batch report longer waits. Shadow mode skips that charge, because it denies nothing.
func (c *bucketCopy) spend(op *operation) (wait uint64, ok bool) {
	if c.set.off {
		return 0, true
	}
	cost := flat(op.Cost)
	if total, burst := c.totalAndBurst(op.Cost); total <= burst {
		wait, ok = c.borrow(cost, op.MaxWaitMS)
	}
	if !ok {
		if c.set.shadow {
			return 0, false
		}
		retry := c.retryAfter(wait, cost, op.MaxWaitMS)
		c.charge(cost, wait)
		wait = retry
	}
	c.spent += op.Cost
	if c.pool != nil {
		c.pool.bucket = c.bucket
		c.pool.spent += op.Cost
	}
	return wait, ok
}

// describeWaits describes the copy as if it denied op.
func (c *bucketCopy) describeWaits(res *result, op *operation) {
	if op.Cost > c.set.minBurst { // only if the limits are not enforced; no wait would help
		c.describe(res, 0)
	} else {
		c.describeDenial(res, flat(op.Cost), op.MaxWaitMS)
	}
}

// describeBefore replaces the values in res with those from before the batch, except for the waits.
func (c *bucketCopy) describeBefore(res *result) {
	b := &c.before
	for i := range b.set.limits {
		res.Limits[i].Remaining = max(0, b.set.limits[i].Left(b.levels[i], b.at.Now))
		res.Limits[i].ResetAfterUS = ceilMicros(b.untilFresh(i))
	}
	if b.set.concurrency {
		b.describePermits(res)
	}
}
