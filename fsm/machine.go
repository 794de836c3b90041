package fsm

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fair"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/policy"
)

// Buckets is the machine of one shard. The package comment has its contract.
type Buckets struct {
	shard uint32

	mu sync.RWMutex // held by Apply for a whole entry; guards everything below except stats
	state
	broken error // what Apply returned; nothing is applied after it

	// Counted since the process started; see [Stats].
	dropped        uint64
	expired        total
	overflowed     uint64
	overflowPolicy string
	resets         [ResetReasons]uint64

	stats atomic.Pointer[Stats] // may be read without mu

	// Only for the entry that is being applied. The memory is reused.
	at         moment
	entry      opsEntry
	caller     uint64 // of the batch
	newBuckets int    // new buckets, and operations that found no room for one
	located    located
	b          bucket
	pool       bucket
	res        api.Result
	held       api.HoldOutcome // of res
	reply      replySets
	swept      []uint64
	events     []api.Event
	atomic     atomicBatch
}

// state is what a snapshot has. It is equal on all replicas that have applied the same
// entries, except for the layout of its tables in memory.
type state struct {
	format uint8  // the newest format of any applied entry
	index  uint64 // of the last entry applied
	stamp  uint64 // cluster time, nanoseconds
	cursor uint64 // the next bucket hash that the sweep looks at
	owned  ownership
	offset int64 // of the time of day, see moment

	maxMemory int64 // for the buckets of all shards, in bytes; 0 means no limit

	loading loading

	sets     sets
	table    table
	dedup    dedup
	sessions sessions
	holds    holds
	quota    *fair.Share // memory of the last three; see records.go
}

func newState() state {
	shared, quota := &cow{}, &fair.Share{Total: MaxRecordBytes}
	return state{
		format:   1,
		sets:     sets{byBytes: map[string]*set{}, usage: map[string]*usage{}},
		table:    table{cow: shared},
		dedup:    dedup{quota: quota},
		sessions: sessions{byID: map[[16]byte]*sessionNode{}, cow: shared, quota: quota},
		holds:    newHolds(quota),
		quota:    quota,
	}
}

// Applied is the result of an entry.
type Applied struct {
	// Replies has the encoded reply of each batch, in order.
	Replies [][]byte
	// Events are the same on all replicas.
	Events []api.Event
}

// NewBuckets returns the machine of a new shard. It owns no slots before an entry of
// [EncodeOwn].
func NewBuckets(shard uint32) *Buckets {
	m := &Buckets{shard: shard, state: newState()}
	m.atomic.m = m
	m.publish()
	return m
}

// Apply applies one committed entry. index is its index in the log. After an error, the
// replica must stop; see the package comment.
func (m *Buckets) Apply(index uint64, entry []byte) (*Applied, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.broken != nil {
		return nil, m.broken
	}
	a, err := m.apply(index, entry)
	if err != nil {
		m.broken = fmt.Errorf("shard %d, log index %d: %w", m.shard, index, err)
		return nil, m.broken
	}
	m.publish()
	return a, nil
}

func (m *Buckets) apply(index uint64, entry []byte) (*Applied, error) {
	if index <= m.index {
		return nil, fmt.Errorf("fsm: the entries up to index %d have been applied already", m.index)
	}
	kind, stamp, body, err := header.Open(entry)
	if err != nil {
		return nil, err
	}
	m.format, m.index, m.stamp = max(m.format, header.Format(entry)), index, max(m.stamp, stamp)
	m.at = m.moment()
	m.newBuckets = 0
	a := &Applied{}
	switch kind {
	case kindTakes:
		a.Replies, err = m.applyOps(body)
	case kindOwn:
		m.owned, err = decodeOwn(body, m.shard)
	case kindTick:
		err = m.applyTick(body)
	case kindClock:
		m.offset, err = decodeClock(body)
	case kindMemory:
		m.maxMemory, err = decodeMemory(body)
	case kindPart:
		err = m.loading.add(body)
	case kindRestore:
		err = m.restoreParts(body)
	default:
		return nil, fmt.Errorf("fsm: unknown entry kind %d: a newer rlstore wrote the entry", kind)
	}
	if err != nil {
		return nil, fmt.Errorf("fsm: the entry is malformed: %w", err)
	}
	a.Events, m.events = m.events, nil
	m.sets.collect()
	clear(m.entry.batches)
	m.located = located{}
	return a, nil
}

func (m *Buckets) applyOps(body []byte) (replies [][]byte, err error) {
	if err := m.entry.decode(body, &m.sets); err != nil {
		return nil, err
	}
	m.expire(sweepAlways + 2*m.entry.ops)
	if replies, err = m.applyBatches(); err != nil {
		return nil, err
	}
	m.sweep(sweepAlways + m.entry.ops/sweepOps + m.newBuckets*sweepPerNew)
	return replies, nil
}

func (m *Buckets) applyTick(body []byte) error {
	if len(body) != 0 {
		return errors.New("a tick must have no body")
	}
	m.expire(sweepTick)
	m.sweep(sweepTick)
	return nil
}

// expire settles at most budget expired holds, and removes expired records.
func (m *Buckets) expire(budget int) {
	m.expireHolds(budget)
	budget += forgetAlways
	m.dedup.expire(m.stamp, budget, &m.sets)
	m.sessions.expire(m.stamp, budget)
	m.holds.settled.expire(m.stamp, budget)
}

// applyBatches returns the reply of every batch. They share one buffer, but a caller may append
// to each.
func (m *Buckets) applyBatches() ([][]byte, error) {
	size := 0
	batches := m.entry.batches
	for i := range batches {
		in := &batches[i]
		size += 64
		perOp := 0
		for _, s := range in.sets {
			size += len(s.inReply)
			perOp = max(perOp, 3+12*len(s.limits))
		}
		size += in.n * perOp
	}
	// This is an estimate, so that the buffer rarely grows.
	buf := make([]byte, 0, min(size, 1<<20))
	replies := make([][]byte, len(batches))
	ends := 0
	for i := range batches {
		var err error
		if buf, err = m.applyBatch(buf, &batches[i]); err != nil {
			return nil, fmt.Errorf("batch %d: %w", i, err)
		}
		replies[i] = buf[ends:len(buf):len(buf)]
		ends = len(buf)
	}
	return replies, nil
}

// applyBatch appends a batch's reply to dst.
func (m *Buckets) applyBatch(dst []byte, in *batch) ([]byte, error) {
	m.caller = in.caller
	var s *session
	if in.session.Seq != 0 {
		var stored []byte
		var e opError
		s, stored, e = m.sessions.begin(&in.session, in.caller, m.stamp)
		if e.code != "" {
			return m.failBatch(dst, in, e), nil
		}
		if stored != nil {
			start := len(dst)
			dst = append(dst, stored...)
			api.MarkReplayed(dst[start:])
			return dst, nil
		}
	}
	start := len(dst)
	dst = api.BeginReply(dst, in.n, m.commit(in.offset))
	m.reply.begin()
	var err error
	if in.atomic {
		dst, err = m.atomic.apply(dst, in)
	} else {
		dst, err = m.applyEach(dst, in)
	}
	if err != nil {
		return nil, err
	}
	dst = api.FinishReply(dst, start, m.reply.encoded)
	if s != nil {
		m.sessions.store(s, in.session.Seq, dst[start:])
	}
	return dst, nil
}

// opError says why an operation was not applied. If code is empty, there is no error.
type opError struct {
	code   api.Code
	detail string
}

// failBatch answers all operations of a batch with the same error.
func (m *Buckets) failBatch(dst []byte, in *batch, e opError) []byte {
	start := len(dst)
	dst = api.BeginReply(dst, in.n, m.commit(in.offset))
	for range in.n {
		dst = m.appendError(dst, e)
	}
	return api.FinishReply(dst, start, nil)
}

func (m *Buckets) appendError(dst []byte, e opError) []byte {
	m.res = api.Result{Status: api.StatusError, Code: e.code, Detail: e.detail, Limits: m.res.Limits[:0]}
	return api.AppendResult(dst, &m.res)
}

// commit returns the position of an operation in the log. offset is its number in the entry.
func (m *Buckets) commit(offset uint32) api.Commit {
	return api.Commit{Shard: m.shard, Index: m.index, Offset: offset, TimeNS: m.stamp}
}

// located is an operation and the place of its bucket.
type located struct {
	op      api.Op // aliases the entry
	set     *set   // nil for an operation on a hold, which knows its bucket
	keyHash uint64 // api.Hash of the key
	hash    uint64 // of the bucket
	slot    uint16
}

// applyEach applies the operations of a batch one by one.
func (m *Buckets) applyEach(dst []byte, in *batch) ([]byte, error) {
	ops, l := in.ops, &m.located
	for i := range in.n {
		var err error
		if l.op, l.set, ops, err = in.next(ops); err != nil {
			return nil, fmt.Errorf("operation %d: %w", i, err)
		}
		if l.set != nil {
			l.keyHash, l.slot = l.set.hashes(l.op.Key)
			l.hash = l.set.bucketHash(l.keyHash)
		}
		if e := m.applyOp(l, in.offset+uint32(i)); e.code != "" {
			dst = m.appendError(dst, e)
		} else {
			dst = api.AppendResult(dst, &m.res)
		}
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

// hashes returns the hash of a key and its slot.
func (s *set) hashes(key string) (hash uint64, slot uint16) {
	hash = api.Hash(key)
	if s.pooled {
		return hash, s.slot
	}
	if tag := api.Tag(key); len(tag) != len(key) {
		return hash, api.Slot(key)
	}
	return hash, uint16(hash % api.Slots)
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

// view unpacks a bucket into b, advanced to now and with the limits that apply; see [bucket]. If the bucket
// is missing or damaged, b starts fresh, and reason names the damage. view changes nothing in m.
func (m *Buckets) view(b *bucket, hash uint64, key string, s *set, now moment) (where place, reason ResetReason) {
	where = m.table.find(hash, s.keyspace, key, &m.sets)
	if where.found {
		reason = b.load(m.table.record(hash, where), &m.sets, m.stamp)
	}
	leases := len(m.holds.leaseCount) != 0
	if !where.found || reason != ResetNone {
		b.fresh(s, now)
		m.holds.countPermits(b, key)
		if leases {
			m.holds.countLeases(b, hash, key)
		}
	} else {
		if leases {
			m.advanceLeased(b, hash, key, now)
		} else {
			b.advance(now)
		}
		m.holds.countPermits(b, key)
		if b.set != s {
			b.adopt(s)
			m.holds.countPermits(b, key)
		}
	}
	if b.set.pooled && key != poolKey {
		var pool bucket
		m.view(&pool, b.set.poolHash(), poolKey, b.set, now)
		b.join(&pool)
	}
	return where, reason
}

// fetch is view for an operation that may change the bucket. It deletes an impossible one.
func (m *Buckets) fetch(b *bucket, hash uint64, key string, s *set) place {
	where, reason := m.view(b, hash, key, s, m.at)
	if reason != ResetNone {
		m.resets[reason]++
		m.table.drop(hash, where.loc, &m.sets)
		return place{}
	}
	return where
}

// store writes a changed bucket to where fetch found it.
func (m *Buckets) store(hash uint64, where place, key string, b *bucket) {
	m.storeKey(hash, where, key, b)
	if b.set.pooled {
		m.storePool(b)
	}
}

// storeKey does the same without the levels of the pool.
func (m *Buckets) storeKey(hash uint64, where place, key string, b *bucket) {
	if !where.found {
		m.newBuckets++
	}
	if b.set.concurrency {
		b.withoutPermits()
	}
	if !b.set.pooled {
		m.table.put(hash, where, key, b, &m.sets)
	} else {
		all := b.levels
		for i := b.set.keyLimits; i < len(b.set.limits); i++ {
			b.levels[i] = b.set.limits[i].fresh(b.at)
		}
		m.table.put(hash, where, key, b, &m.sets)
		b.levels = all
	}
	for i := range b.set.warnings {
		m.warn(&b.set.warnings[i], key, b)
	}
}

// replySets numbers the sets of one reply in the order of their first use.
type replySets struct {
	serial  uint64 // number of the reply; set.index is valid if set.mark is equal
	encoded [][]byte
}

func (r *replySets) begin() {
	r.serial++
	clear(r.encoded)
	r.encoded = r.encoded[:0]
}

// index returns the number of a set. overflow says that an overflow bucket has decided.
func (r *replySets) index(s *set, overflow bool) int {
	if overflow {
		if s.overflow == nil {
			s.overflow = s.ofOverflow()
		}
		s = s.overflow
	}
	if s.mark != r.serial {
		s.mark, s.index = r.serial, len(r.encoded)
		r.encoded = append(r.encoded, s.inReply)
	}
	return s.index
}

// StalePeek answers a peek without the log. The answer is as of the last entry that this
// replica has applied. ps has the limits that the caller knows. It may be called from any
// goroutine, and returns a reply with one result.
func (m *Buckets) StalePeek(op api.Op, ps *policy.Set) []byte {
	m.mu.RLock()
	defer m.mu.RUnlock()
	var sets [][]byte
	res := m.peek(&op, ps, &sets)
	reply := api.BeginReply(nil, 1, m.commit(0))
	reply = api.AppendResult(reply, &res)
	return api.FinishReply(reply, 0, sets)
}

// peek changes nothing, not even reused memory, because others may read at the same time.
func (m *Buckets) peek(op *api.Op, ps *policy.Set, sets *[][]byte) api.Result {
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
	keyHash, slot := s.hashes(op.Key)
	if e := m.checkOp(op, slot); e.code != "" {
		return fail(e)
	}
	if s.refusal.code != "" {
		return fail(s.refusal)
	}
	var b bucket
	where, _ := m.view(&b, s.bucketHash(keyHash), op.Key, s, m.moment())
	*sets = [][]byte{b.set.inReply}
	s.usage = m.sets.usage[s.account()]
	if s.usage == nil {
		s.usage = &usage{}
	}
	if !where.found && !m.hasRoom(s, op.Key) {
		shared := s.overflowKey(keyHash)
		m.view(&b, s.bucketHash(api.Hash(shared)), shared, s, m.moment())
		*sets = [][]byte{b.set.ofOverflow().inReply}
	}
	res := api.Result{Status: api.StatusState}
	b.describe(&res, 1)
	return res
}
