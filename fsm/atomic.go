package fsm

import (
	"errors"
	"fmt"

	"github.com/rlstore/rlstore/api"
)

// atomicBatch decides an atomic batch on copies of its buckets, in two passes. The first pass
// charges the copies, into debt if necessary, and decides whether the batch passes. The second
// one starts again and writes the results. The copies are stored only if the batch passes.
//
//   - A batch has only takes.
//   - If several takes use the same bucket, each sees the charges of the earlier ones.
//     Together, they must not cost more than the burst.
//   - The same is true for takes of a policy with a pool. A copy of the pool's bucket passes the levels from one
//     take to the next.
//   - If one take is denied, all are. The results have the limits' values from before the
//     batch. RetryAfter of the binding limit is the longest wait of the batch. After that, the
//     batch passes if nobody else takes tokens.
//   - If one operation fails, all do. An operation without an error of its own gets the first
//     one. If the shard doesn't own one of the slots, all get that error, so that the caller
//     sends the whole batch elsewhere.
//   - Request ids are remembered with the results. If all operations are repetitions, they get
//     their first results. If only some are, or an id occurs twice, the batch fails.
//
// Between batches, an atomicBatch keeps only its memory.
type atomicBatch struct {
	m *Buckets

	copies []tentative
	byHash map[uint64]int32     // the last copy with this hash
	pools  map[string]*poolCopy // by set.keyspace
	ids    map[string]struct{}
	bytes  int // of the records for ids

	errs     []atomicError
	notOwned opError
	known    int    // operations whose request id is remembered
	longest  uint64 // wait
	denied   bool
}

type atomicError struct {
	op int
	opError
}

// tentative is the copy of a bucket. It aliases the entry.
type tentative struct {
	b      bucket
	before bucket // b without the charges of the batch
	hash   uint64
	key    string
	where  place
	spent  int64     // by the batch so far, and charged to b
	pool   *poolCopy // nil if b has none
	room   *set      // counted as a new bucket with these limits; nil if it isn't new
	next   int32     // an earlier copy with the same hash, or -1
}

// poolCopy has the levels of a pool after the last take of the batch that uses it.
type poolCopy struct {
	b     bucket
	spent int64
}

func (a *atomicBatch) reset() {
	for i := range a.copies {
		a.copies[i].count(a.m, -1)
	}
	const keep = 1024
	if cap(a.copies) > keep {
		a.copies, a.byHash = nil, nil
	}
	clear(a.copies)
	a.copies = a.copies[:0]
	clear(a.byHash)
	clear(a.pools)
	clear(a.ids)
}

// count adds by, which is 1 or -1, to the counters for a new bucket. So the batch itself doesn't
// exceed them.
func (t *tentative) count(m *Buckets, by int) {
	if t.room != nil {
		m.table.count(t.room.usage, recordSize(len(t.key), t.room.words), t.key[0], by)
	}
}

// copyOf returns the batch's copy of a bucket. It makes one if there is none yet. If there is no
// room for a new bucket, it returns that of an overflow bucket.
func (a *atomicBatch) copyOf(key string, keyHash uint64, s *set) *tentative {
	hash := s.bucketHash(keyHash)
	last, ok := a.byHash[hash]
	if !ok {
		last = -1
	}
	for i := last; i >= 0; i = a.copies[i].next {
		if t := &a.copies[i]; t.key == key && t.b.set.keyspace == s.keyspace {
			t.b.adopt(s)
			t.before.adopt(s)
			a.join(t)
			return t
		}
	}
	a.copies = append(a.copies, tentative{hash: hash, key: key, next: last})
	t := &a.copies[len(a.copies)-1]
	t.where = a.m.fetch(&t.b, hash, key, s)
	if !t.where.found {
		if key[0] != overflowMark && !a.m.hasRoom(s, key) {
			a.copies = a.copies[:len(a.copies)-1]
			a.m.newBuckets++
			key = s.overflowKey(keyHash)
			return a.copyOf(key, api.Hash(key), s)
		}
		t.room = s
		t.count(a.m, 1)
	}
	t.before = t.b
	if a.byHash == nil {
		a.byHash = map[uint64]int32{}
	}
	a.byHash[hash] = int32(len(a.copies) - 1)
	a.join(t)
	return t
}

// join gives t the current levels of its pool.
func (a *atomicBatch) join(t *tentative) {
	if !t.b.set.pooled {
		return
	}
	t.pool = a.pools[t.b.set.keyspace]
	if t.pool != nil {
		t.b.join(&t.pool.b)
		return
	}
	if a.pools == nil {
		a.pools = map[string]*poolCopy{}
	}
	t.pool = &poolCopy{b: t.b}
	a.pools[t.b.set.keyspace] = t.pool
}

// totalAndBurst returns what the batch takes from a limit of t, with a take of cost, and that limit's burst. The take can
// never pass if the first is larger.
func (t *tentative) totalAndBurst(cost int64) (total, burst int64) {
	if t.pool != nil && t.pool.spent+cost > t.b.set.poolBurst {
		return t.pool.spent + cost, t.b.set.poolBurst
	}
	return t.spent + cost, t.b.set.minBurst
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
	case a.notOwned.code != "":
		for range in.n {
			dst = m.appendError(dst, a.notOwned)
		}
		return dst, nil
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
	case a.known > 0 && a.known < in.n:
		e := opError{api.RequestIDReused, "some operations of the atomic batch repeat a request_id and others do not"}
		for range in.n {
			dst = m.appendError(dst, e)
		}
		return dst, nil
	}
	return a.finish(dst, in)
}

// try is the first pass.
func (a *atomicBatch) try(in *batch) error {
	a.errs, a.notOwned, a.known, a.longest, a.denied = a.errs[:0], opError{}, 0, 0, false
	a.bytes = 0
	ops := in.ops
	for i := range in.n {
		op, s, rest, err := in.next(ops)
		if err != nil {
			return fmt.Errorf("operation %d: %w", i, err)
		}
		ops = rest
		if e := a.tryOp(&op, s); e.code == api.NotLeader {
			if a.notOwned.code == "" {
				a.notOwned = e
			}
		} else if e.code != "" {
			a.errs = append(a.errs, atomicError{i, e})
		}
	}
	if len(ops) != 0 {
		return errors.New("bytes follow its last operation")
	}
	return nil
}

func (a *atomicBatch) tryOp(op *api.Op, s *set) opError {
	if op.Kind != api.Take {
		return opError{api.InvalidRequest, "an atomic batch holds takes only, not a " + op.Kind.String()}
	}
	keyHash, slot := s.hashes(op.Key)
	if e := a.m.checkOp(op, slot); e.code != "" {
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
		found, e := a.m.recall(op.RequestID, hashID(op.RequestID, a.m.caller), fingerprint(op, s, keyHash))
		if e.code != "" {
			return e
		}
		if found {
			a.known++
			return opError{}
		}
		a.bytes += requestIDBytes + len(op.RequestID)
		if !a.m.quota.Fits(a.m.caller, a.bytes) {
			return overQuota
		}
	}
	if s.refusal.code != "" {
		return s.refusal
	}
	t := a.copyOf(op.Key, keyHash, s)
	if !t.where.found && a.m.inlineIsFull(s) {
		return inlineFull
	}
	if t.b.set.concurrency && !t.b.set.off {
		return permitRequired(t.b.set)
	}
	if total, burst := t.totalAndBurst(op.Cost); total > burst && !t.b.set.off && !t.b.set.shadow {
		return exceeds(total, burst, t.b.set)
	}
	if w, ok := t.take(op); !ok && !t.b.set.shadow {
		a.denied, a.longest = true, max(a.longest, w)
	}
	return opError{}
}

// take charges a take of the batch to the copy. If ok is false, the take is denied, and would
// pass after wait. It is charged nevertheless, so that later takes of the batch wait for
// longer. In shadow mode, it is not, because nothing is denied.
func (t *tentative) take(op *api.Op) (wait uint64, ok bool) {
	if t.b.set.off {
		return 0, true
	}
	if total, burst := t.totalAndBurst(op.Cost); total > burst && t.b.set.shadow {
		return 0, false
	}
	if wait, ok = t.b.borrow(flat(op.Cost), op.MaxWait); !ok {
		retry := t.b.retryAfter(wait, flat(op.Cost), op.MaxWait)
		if t.b.set.shadow {
			return retry, false
		}
		t.b.charge(flat(op.Cost), wait)
		wait = retry
	}
	t.spent += op.Cost
	if t.pool != nil {
		t.pool.b = t.b
		t.pool.spent += op.Cost
	}
	return wait, ok
}

// finish is the second pass, for a batch without errors.
func (a *atomicBatch) finish(dst []byte, in *batch) ([]byte, error) {
	m, res := a.m, &a.m.res
	a.reset()
	ops := in.ops
	for i := range in.n {
		op, s, rest, err := in.next(ops)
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
		if a.known > 0 {
			m.recall(op.RequestID, id, fp)
			dst = api.AppendResult(dst, res)
			continue
		}
		t := a.copyOf(op.Key, keyHash, s)
		if a.denied {
			res.Status = api.StatusDenied
			t.deny(res, &op)
			res.Limits[res.Binding].RetryAfter = micros(a.longest)
			t.take(&op)
		} else {
			res.Status = api.StatusAllowed
			if wait, ok := t.take(&op); ok {
				res.Wait = micros(wait)
				t.b.describe(res, 0)
			} else {
				res.Shadowed = true
				if op.Cost > t.b.set.minBurst {
					t.b.describe(res, 0)
				} else {
					t.b.describeDenial(res, flat(op.Cost), op.MaxWait)
				}
			}
		}
		overflow := t.key[0] == overflowMark
		if overflow {
			m.overflowed, m.overflowPolicy = m.overflowed+1, s.name
		}
		res.Set = m.reply.index(t.b.set, overflow)
		dst = api.AppendResult(dst, res)
		if op.RequestID != "" {
			m.dedup.add(op.RequestID, m.caller, id, fp, t.b.set, overflow, res, m.commit(in.offset+uint32(i)))
		}
	}
	if !a.denied {
		for i := range a.copies {
			t := &a.copies[i]
			// Storing the copies before this one may have moved its record.
			if t.spent > 0 {
				t.where = m.table.find(t.hash, t.b.set.keyspace, t.key, &m.sets)
				m.storeKey(t.hash, t.where, t.key, &t.b)
			}
		}
		for _, p := range a.pools { // order-free: they have different buckets
			if p.spent > 0 {
				m.storePool(&p.b)
			}
		}
	}
	return dst, nil
}

// deny describes the bucket as it was before the batch, but with the waits after the earlier
// takes of the batch.
func (t *tentative) deny(res *api.Result, op *api.Op) {
	if op.Cost > t.b.set.minBurst { // only in shadow mode; no wait would help
		t.b.describe(res, 0)
	} else {
		t.b.describeDenial(res, flat(op.Cost), op.MaxWait)
	}
	b := &t.before
	for i := range b.set.limits {
		l, v := &b.set.limits[i], b.levels[i]
		res.Limits[i].Remaining = max(0, l.left(v, b.at.now))
		res.Limits[i].ResetAfter = micros(b.untilFresh(i))
	}
	if b.set.concurrency {
		b.describePermits(res)
	}
}
