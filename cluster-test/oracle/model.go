package oracle

import (
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models a shard as a whole. The rules are in the package comment of fsm.

// model is the state of a shard.
type model struct {
	shard       uint32
	format      byte   // the highest so far
	now         uint64 // cluster time: the highest timestamp so far
	offset      int64  // wall time minus cluster time; only fixed windows use it
	owned       [slotCount]bool
	version     uint64                 // of the slot map
	memory      int64                  // the limit for buckets, or 0
	buckets     map[BucketName]*bucket // as they were last stored
	keys        map[string]int         // buckets by policy, without shared ones
	blocks      map[BucketName]block
	parked      map[BucketName]parkedLevels
	hasAccounts map[string]bool // by policy; see [model.believes]
	holds       holdIndex
	endings     map[[16]byte]*ending // of holds, by id
	returned    []Returned           // by expired reservations, until a [Place] collects them
	canceled    [][16]byte           // likewise
	ids         idMemory
	sessions    sessionMemory
}

func newModel(shard uint32) *model {
	return &model{
		shard: shard, buckets: map[BucketName]*bucket{}, keys: map[string]int{}, blocks: map[BucketName]block{},
		parked: map[BucketName]parkedLevels{}, hasAccounts: map[string]bool{},
		holds:   holdIndex{byID: map[[16]byte]*hold{}, byBucket: map[BucketName][]*hold{}},
		endings: map[[16]byte]*ending{}, ids: idMemory{}, sessions: sessionMemory{},
	}
}

func (m *model) instant() instant {
	return instant{now: m.now, wall: min(max(0, int64(min(m.now, maxWall))+m.offset), maxWall)}
}

// Verdict is what happened to an operation.
type Verdict uint8

// The verdicts.
const (
	Failed      Verdict = iota // nothing changed
	Denied                     // nothing was charged
	Allowed                    // a take or a new hold
	Peeked                     // a peek
	Refunded                   // a refund
	WasReset                   // a reset
	Unblocked                  // an unblock
	Synced                     // a sync
	Recorded                   // a sync that only counts as usage
	Imported                   // an import
	Settled                    // a hold
	Renewed                    // a permit or a reservation
	Credited                   // a grant was added or voided
	Repeated                   // the request id is known: nothing changed
	Replayed                   // the session's number is known: nothing changed
	HoldRetried                // a retry of an operation on a hold or a grant: nothing changed
)

func (v Verdict) String() string {
	return [...]string{
		"Failed", "Denied", "Allowed", "Peeked", "Refunded", "WasReset", "Unblocked", "Synced", "Recorded", "Imported",
		"Settled", "Renewed", "Credited", "Repeated", "Replayed", "HoldRetried",
	}[v]
}

// Decided reports whether the operation was decided at this place, so that a request must explain it.
func (v Verdict) Decided() bool { return v != Failed && v < Repeated }

// outcome is the expected result of an operation.
type outcome struct {
	verdict Verdict
	code    api.Code // of a failure
	answer  *Answer  // the expected answer, without its Commit; nil for a reset
	used    []int64  // by each limit, if a peek asks for that
	first   *Place   // the original, if this is a retry

	believed bool // the numbers are the machine's

	bucket BucketName // that it uses, if it gets that far
	lease  *LimitSet  // the limits in the request for the lease that it ends
	back   int64      // tokens returned by the hold that it ends
}

func fail(code api.Code) outcome { return outcome{verdict: Failed, code: code} }

// own sets the slots of the shard.
func (m *model) own(ranges []slotRange) {
	m.owned = [slotCount]bool{}
	for _, r := range ranges {
		for s := int(r.from); r.shard == m.shard && s <= int(r.to); s++ {
			m.owned[s] = true
		}
	}
}

// begin does what the cluster does before the operations of an entry.
func (m *model) begin(e *logEntry) {
	m.format, m.now = max(m.format, e.format), max(m.now, e.timestamp)
	switch e.kind {
	case entryOwn:
		m.own(e.own)
		m.version = e.version
	case entryClock, entryGap:
		m.offset = e.offset
	case entryPurge:
		m.purge(e.policy, e.revision)
	case entryMemory:
		m.memory = e.memory
	case entryTick:
		m.expire(settledTick)
	case entryOps:
		most := settledEntry
		for i := range e.batches {
			most += settledOp * len(e.batches[i].ops)
		}
		m.expire(most)
	}
}

// slotOf returns the slot of a key; see [api.Slot].
func slotOf(key string) int {
	tag := key
	if _, after, ok := strings.Cut(key, "{"); ok {
		if inside, _, ok := strings.Cut(after, "}"); ok && inside != "" {
			tag = inside
		}
	}
	return int(xxhash.Sum64String(tag) % slotCount)
}

// slotInID returns the slot in the id of a hold; see [wire.HoldID].
func slotInID(id [16]byte) int { return int(id[0])<<8 | int(id[1]) }

// validate returns an error code if the operation fails for any state of its bucket.
func (m *model) validate(op *Op) api.Code {
	charges := op.Kind == wire.Take || op.Kind == wire.Refund || op.Kind.MakesHold() || op.Kind == wire.Sync
	switch {
	case len(op.Key) < 1 || len(op.Key) > api.MaxKey,
		charges && (op.Cost < 1 && op.Kind != wire.Sync || op.Cost > api.MaxCost),
		op.Kind.MakesHold() && (op.TTL < 1 || op.TTL > api.MaxTTL || slotInID(op.Hold) != op.Set.slot(op.Key)),
		op.Kind == wire.Lease && (op.Need < 1 || op.Need > op.Cost || op.RequestID != ""),
		len(op.RequestID) > api.MaxRequestID,
		op.RequestID != "" && !charges:
		return api.InvalidRequest
	case !m.owned[op.Set.slot(op.Key)]:
		return api.NotLeader
	}
	return ""
}

// recall returns the outcome of an operation that doesn't get to its bucket, because it is a retry or its limits
// are invalid.
func (m *model) recall(op *Op) (out outcome, ok bool) {
	switch first, code := m.ids.recall(op, m.now, m.format); {
	case code != "":
		return fail(code), true
	case first != nil:
		return outcome{verdict: Repeated, first: first}, true
	}
	return fail(op.Set.rejection), op.Set.rejection != ""
}

// apply applies an operation that is not in an atomic batch.
func (m *model) apply(op *Op) (out outcome) {
	if op.Kind.ActsOnHold() {
		return m.actOnHold(op)
	}
	if code := m.validate(op); code != "" {
		return fail(code)
	}
	if out, ok := m.recall(op); ok {
		return out
	}
	if op.Budget.Count == 0 && !op.Set.Off && op.Kind != wire.Sync && op.Price().misnames(op.Set, Price{}) {
		return fail(api.InvalidRequest)
	}
	switch op.Kind {
	case wire.Unblock:
		delete(m.blocks, op.name())
		return outcome{verdict: Unblocked}
	case wire.Reset:
		m.reset(op)
		return outcome{verdict: WasReset}
	case wire.SetUsed:
		return m.setUsed(op)
	case wire.Lease:
		m.freeLeaseID(op.Hold)
	}
	b := m.load(m.bucketFor(op, nil), op.Set)
	if b.priority = op.Priority; !b.name.isOverflow() {
		b.blockedFor = m.blockedFor(op, b.set)
	}
	changed := false
	switch op.Kind {
	case wire.Take:
		out, changed = b.take(op)
	case wire.Peek:
		if out = b.peek(); op.wantsUsed {
			out.used = b.used()
		}
		if one := (Price{Cost: 1}); op.Budget.Count != 0 && !b.admits(one) { // the longest wait binds
			out.answer = b.describe(b.deny(one, 0).binding, 1)
		}
	case wire.Refund:
		out, changed = b.refund(op, m.format)
	case wire.Sync:
		out, changed = b.sync(op)
	case wire.Lease:
		out, changed = m.makeLease(op, b)
	default:
		out, changed = m.makeHold(op, b)
	}
	if changed {
		m.store(b)
	} else if (op.Kind != wire.Peek || b.renumbered && m.format >= 3) && out.verdict != Failed {
		m.storeEdit(b)
	}
	if b.earnsBlock(op, out) {
		out.answer.addBlock(b.set, m.startBlock(op, b.set), false)
	} else if out.verdict.Decided() {
		out.answer.addBlock(b.set, b.blockedFor, true)
	}
	return out.from(b)
}

// reset removes a bucket with its parked levels, its holds and, unless it keeps usage, its block. Holds whose usage
// is still open stay, but no longer count against the limits.
func (m *model) reset(op *Op) {
	name := op.name()
	if !op.KeepUsage {
		delete(m.blocks, name)
	}
	m.delete(name)
	delete(m.parked, name)
	for _, h := range m.holds.byBucket[name] {
		switch {
		case h.lapsed:
		case h.awaitsReport():
			m.endLease(h)
		case op.KeepUsage && (h.kind == wire.Reserve || h.kind == wire.Lease && h.set.records()),
			h.kind == wire.Reserve && h.op.Budget.Count != 0:
			h.uncharged = true
		default:
			m.holds.remove(h)
		}
	}
}
