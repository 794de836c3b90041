package fsm

import (
	"fmt"

	"github.com/rlstore/rlstore/api"
)

// atomicBatch decides an atomic batch on copies of its buckets, in two passes. The first pass
// charges the copies, into debt if necessary, and decides whether the batch passes. The second
// one starts again and writes the results. The copies are stored only if the batch passes.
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
//
// Between batches, only the buffers are kept, for reuse.
type atomicBatch struct {
	m *Machine

	copies  []bucketCopy
	byHash  map[uint64]int32     // the last copy with this hash
	pools   map[string]*poolCopy // by set.keyspace
	ids     map[string]struct{}
	idBytes int // memory needed to remember ids

	errs        []atomicError
	notOwned    opError
	duplicates  int    // operations whose request id is remembered
	longestWait uint64 // among the denied takes
	denied      bool
}

type atomicError struct {
	op int
	opError
}

// bucketCopy is a batch's working copy of a bucket. Its key aliases the entry.
type bucketCopy struct {
	b         bucket
	before    bucket    // b without the charges of the batch
	spent     int64     // by the batch so far, and charged to b
	pool      *poolCopy // nil if b has none
	countedAs *limitSet // the limits under which a new bucket was counted; nil if it isn't new
	sameHash  int32     // an earlier copy with the same hash, or -1
}

// poolCopy holds the levels of a pool after the last take of the batch that uses it.
type poolCopy struct {
	b     bucket
	spent int64
}

func (a *atomicBatch) reset() {
	for i := range a.copies {
		a.copies[i].count(a.m, -1)
	}
	const keep = 1024 // don't pin the memory of an unusually large batch
	if cap(a.copies) > keep {
		a.copies, a.byHash = nil, nil
	}
	clear(a.copies)
	a.copies = a.copies[:0]
	clear(a.byHash)
	clear(a.pools)
	clear(a.ids)
}

// count adds delta, 1 or -1, to the usage counters if the bucket is new. This stops a single batch from
// exceeding the key and memory limits.
func (c *bucketCopy) count(m *Machine, delta int) {
	if c.countedAs != nil {
		m.countBucket(c.countedAs, c.b.key, delta)
	}
}

// copyOf returns the batch's copy of a bucket, creating it on first use. If there is no room for a new
// bucket, it returns a copy of the key's overflow bucket.
func (a *atomicBatch) copyOf(key string, keyHash uint64, s *limitSet) *bucketCopy {
	hash := s.bucketHash(keyHash)
	last, ok := a.byHash[hash]
	if !ok {
		last = -1
	}
	for i := last; i >= 0; i = a.copies[i].sameHash {
		if c := &a.copies[i]; c.b.key == key && c.b.set.keyspace == s.keyspace {
			c.b.adopt(s)
			c.before.adopt(s)
			a.joinPool(c)
			return c
		}
	}
	a.copies = append(a.copies, bucketCopy{sameHash: last})
	c := &a.copies[len(a.copies)-1]
	a.m.loadBucket(&c.b, s, key, hash)
	if !c.b.place.Found {
		if !isOverflowKey(key) && !a.m.hasRoom(s, key) {
			a.copies = a.copies[:len(a.copies)-1]
			a.m.newBuckets++
			key = s.overflowKey(keyHash)
			return a.copyOf(key, api.Hash(key), s)
		}
		c.countedAs = s
		c.count(a.m, 1)
	}
	c.before = c.b
	if a.byHash == nil {
		a.byHash = map[uint64]int32{}
	}
	a.byHash[hash] = int32(len(a.copies) - 1)
	a.joinPool(c)
	return c
}

// joinPool updates a copy with the current levels of its pool.
func (a *atomicBatch) joinPool(c *bucketCopy) {
	if !c.b.set.pooled {
		return
	}
	c.pool = a.pools[c.b.set.keyspace]
	if c.pool != nil {
		c.b.joinPool(&c.pool.b)
		return
	}
	if a.pools == nil {
		a.pools = map[string]*poolCopy{}
	}
	c.pool = &poolCopy{b: c.b}
	a.pools[c.b.set.keyspace] = c.pool
}

// totalAndBurst returns the batch's total charge including cost, and the burst that it must fit into. They
// refer to the pool if its burst is exceeded, and otherwise to the key.
func (c *bucketCopy) totalAndBurst(cost int64) (total, burst int64) {
	if c.pool != nil && c.pool.spent+cost > c.b.set.poolBurst {
		return c.pool.spent + cost, c.b.set.poolBurst
	}
	return c.spent + cost, c.b.set.minBurst
}

// apply appends the results of an atomic batch.
func (a *atomicBatch) apply(dst []byte, in *batch) ([]byte, error) {
	m := a.m
	defer a.reset()
	if err := a.try(in); err != nil {
		return nil, err
	}
	m.reply.begin() // the first pass may have added sets
	switch {
	case a.notOwned.failed():
		return m.appendErrors(dst, a.notOwned, in.n), nil
	case len(a.errs) > 0:
		errs := a.errs
		for i := range in.n {
			e := a.errs[0].opError
			if len(errs) > 0 && errs[0].op == i {
				e, errs = errs[0].opError, errs[1:]
			}
			dst = m.appendError(dst, e)
		}
		return dst, nil
	case a.duplicates > 0 && a.duplicates < in.n:
		e := opError{api.RequestIDReused, "some operations of the atomic batch repeat a request_id and others do not"}
		return m.appendErrors(dst, e, in.n), nil
	}
	return a.finish(dst, in)
}

// try is the first pass. It collects errors and decides whether the batch is denied.
func (a *atomicBatch) try(in *batch) error {
	a.errs, a.notOwned, a.duplicates, a.longestWait, a.denied = a.errs[:0], opError{}, 0, 0, false
	a.idBytes = 0
	ops := in.ops
	for i := range in.n {
		op, s, rest, err := in.decodeOp(ops)
		if err != nil {
			return fmt.Errorf("operation %d: %w", i, err)
		}
		ops = rest
		if e := a.tryOp(&op, s); e.code == api.NotLeader {
			if !a.notOwned.failed() {
				a.notOwned = e
			}
		} else if e.failed() {
			a.errs = append(a.errs, atomicError{i, e})
		}
	}
	if len(ops) != 0 {
		return errTrailingBytes
	}
	return nil
}

func (a *atomicBatch) tryOp(op *api.Op, s *limitSet) opError {
	if op.Kind != api.Take {
		return opError{api.InvalidRequest, "an atomic batch holds takes only, not a " + op.Kind.String()}
	}
	keyHash, slot := s.hashAndSlot(op.Key)
	if e := a.m.checkOp(op, slot); e.failed() {
		return e
	}
	if op.RequestID != "" {
		if _, twice := a.ids[op.RequestID]; twice {
			return opError{api.RequestIDReused, "the atomic batch has the request_id " + op.RequestID + " twice"}
		}
		if a.ids == nil {
			a.ids = map[string]struct{}{}
		}
		a.ids[op.RequestID] = struct{}{}
		found, e := a.m.findRequestID(op.RequestID, hashID(op.RequestID, a.m.caller), fingerprint(op, s, keyHash))
		if e.failed() {
			return e
		}
		if found {
			a.duplicates++
			return opError{}
		}
		a.idBytes += requestIDBytes + len(op.RequestID)
		if !a.m.quota.Fits(a.m.caller, a.idBytes) {
			return errOverQuota
		}
	}
	if s.err.failed() {
		return s.err
	}
	c := a.copyOf(op.Key, keyHash, s)
	if !c.b.place.Found && a.m.inlineIsFull(s) {
		return errInlineFull
	}
	if c.b.set.concurrency && !c.b.set.off {
		return errPermitRequired(c.b.set)
	}
	if total, burst := c.totalAndBurst(op.Cost); total > burst && c.b.set.enforced() {
		return errExceedsBurst(total, burst, c.b.set)
	}
	if w, ok := c.take(op); !ok && !c.b.set.shadow {
		a.denied, a.longestWait = true, max(a.longestWait, w)
	}
	return opError{}
}

// take charges a take of the batch to the copy. If ok is false, the take is denied, and would
// pass after wait. It is charged anyway, so that later takes in the batch report longer waits. Shadow mode
// skips that charge, because it denies nothing.
func (c *bucketCopy) take(op *api.Op) (wait uint64, ok bool) {
	if c.b.set.off {
		return 0, true
	}
	if total, burst := c.totalAndBurst(op.Cost); total > burst && c.b.set.shadow {
		return 0, false
	}
	if wait, ok = c.b.borrow(flat(op.Cost), op.MaxWait); !ok {
		retry := c.b.retryAfter(wait, flat(op.Cost), op.MaxWait)
		if c.b.set.shadow {
			return retry, false
		}
		c.b.charge(flat(op.Cost), wait)
		wait = retry
	}
	c.spent += op.Cost
	if c.pool != nil {
		c.pool.b = c.b
		c.pool.spent += op.Cost
	}
	return wait, ok
}

// finish is the second pass, for a batch without errors.
func (a *atomicBatch) finish(dst []byte, in *batch) ([]byte, error) {
	m, res := a.m, &a.m.res
	a.reset()
	ops := in.ops
	for i := range in.n {
		op, s, rest, err := in.decodeOp(ops)
		if err != nil {
			return nil, err
		}
		ops = rest
		keyHash := api.Hash(op.Key)
		*res = api.Result{Limits: res.Limits[:0]}
		var id, fp uint64
		if op.RequestID != "" {
			id, fp = hashID(op.RequestID, m.caller), fingerprint(&op, s, keyHash)
		}
		if a.duplicates > 0 {
			m.findRequestID(op.RequestID, id, fp)
			dst = api.AppendResult(dst, res)
			continue
		}
		c := a.copyOf(op.Key, keyHash, s)
		if a.denied {
			res.Status = api.StatusDenied
			c.deny(res, &op)
			res.Limits[res.Binding].RetryAfter = micros(a.longestWait)
			c.take(&op)
		} else {
			c.allow(res, &op)
		}
		overflow := isOverflowKey(c.b.key)
		if overflow {
			m.overflowed, m.overflowPolicy = m.overflowed+1, s.name
		}
		res.Set = m.reply.index(c.b.set, overflow)
		dst = api.AppendResult(dst, res)
		if op.RequestID != "" {
			m.dedup.add(op.RequestID, m.caller, id, fp, c.b.set, overflow, res, m.commit(in.offset+uint32(i)))
		}
	}
	if !a.denied {
		a.store()
	}
	return dst, nil
}

// store writes the charged copies back to the table.
func (a *atomicBatch) store() {
	m := a.m
	for i := range a.copies {
		c := &a.copies[i]
		// Storing the copies before this one may have moved its record.
		if c.spent > 0 {
			c.b.place = m.findRecord(c.b.set, c.b.key, c.b.place.Hash)
			m.storeKey(&c.b)
		}
	}
	for _, p := range a.pools { // order-free: they have different buckets
		if p.spent > 0 {
			m.storePool(&p.b)
		}
	}
}

// allow charges and describes one take in an allowed batch.
func (c *bucketCopy) allow(res *api.Result, op *api.Op) {
	res.Status = api.StatusAllowed
	if wait, ok := c.take(op); ok {
		res.Wait = micros(wait)
		c.b.describe(res, 0)
	} else {
		res.Shadowed = true
		c.describeDenial(res, op)
	}
}

// deny describes the bucket as it was before the batch, except that the waits account for the batch's
// earlier takes.
func (c *bucketCopy) deny(res *api.Result, op *api.Op) {
	c.describeDenial(res, op)
	b := &c.before
	for i := range b.set.limits {
		l, v := &b.set.limits[i], b.levels[i]
		res.Limits[i].Remaining = max(0, l.Left(v, b.at.Now))
		res.Limits[i].ResetAfter = micros(b.untilFresh(i))
	}
	if b.set.concurrency {
		b.describePermits(res)
	}
}

func (c *bucketCopy) describeDenial(res *api.Result, op *api.Op) {
	if op.Cost > c.b.set.minBurst { // only in shadow mode; no wait would help
		c.b.describe(res, 0)
	} else {
		c.b.describeDenial(res, flat(op.Cost), op.MaxWait)
	}
}
