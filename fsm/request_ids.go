package fsm

import (
	"encoding/binary"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/internal/hashindex"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/codec"
	"github.com/rlstore/rlstore/internal/fair"
	"github.com/rlstore/rlstore/internal/wire"
)

// These are nanoseconds of cluster time, and part of the format.
const (
	// requestIDWindow is how long a request id is remembered.
	requestIDWindow = 5 * 60 * 1_000_000_000
	// disposableIDWindow replaces it for ids with [api.DisposableID] while memory is scarce, from format 3 on. Some
	// clients send such an id with every take, so the longer window would limit them to 3,000 takes a second.
	disposableIDWindow = 30 * 1_000_000_000
)

// requestIDStore remembers the results of operations with a request id. It doesn't remember errors, because a failed
// operation applies nothing. Each caller has its own ids.
//
// To save memory, results stay encoded. A snapshot stores the same bytes, prefixed with the set's number as a u32, and
// from format 4 on with the revision as a uvarint:
//
//	u64      fingerprint
//	u8       length of the request id, and its bytes
//	u8       status; bit 4: it is disposable; bit 5: of an overflow bucket; bit 6: it has a wait; bit 7: shadowed
//	u8       binding limit
//	u8       number of limits; bit 6: there is a receipt; bit 7: there is a caller
//	u64      caller, if there is one
//	u32 shard, u64 index, u32 offset, u64 time_ns    of the commit
//	uvarint  tokens refunded
//	uvarint  wait, in microseconds, if it has one
//	         for each limit: uvarint remaining, retry-after, reset-after
//	16 bytes id of the hold, if the operation made one
//	uvarint  length of the receipt, and its bytes, if there is one
type requestIDStore struct {
	lasting, disposable savedResults
	callerMemory        *fair.Share
}

// savedResults holds results in the order in which they were applied.
type savedResults struct {
	expiryQueue[savedResult]
	index hashindex.Index // see indexTag and low31
}

// savedResult is an encoded result, plus the fields needed to look it up and expire it.
type savedResult struct {
	encoded string
	edition
	caller uint64
	stamp  uint64
}

const savedIDOffset = 8 // position of the id's length byte

func (saved *savedResult) requestID() string {
	return saved.encoded[savedIDOffset+1:][:saved.encoded[savedIDOffset]]
}

func (saved *savedResult) isDisposable() bool {
	return saved.encoded[savedIDOffset+1+len(saved.requestID())]&savedDisposable != 0
}

// bytes returns how much of its caller's quota the result uses.
func (saved *savedResult) bytes() int {
	if saved.set.meters != nil { // a receipt can be long
		return requestIDBytes + len(saved.encoded)
	}
	return requestIDBytes + len(saved.requestID())
}

// The index maps a hash of the caller and the id to the low bits of a number in the queue. The quota keeps the
// queue much shorter than 2³¹.
func indexTag(caller uint64, id string) uint32 { return uint32((api.Hash(id) ^ caller) >> 32) }
func low31(number uint64) uint32               { return uint32(number % (1 << 31)) }

// Flags in the status byte of an encoded result.
const (
	savedDisposable = 1 << 4
	savedOverflow   = 1 << 5
	savedHasWait    = 1 << 6
	savedShadowed   = 1 << 7
)

// Flags in the byte that holds the number of limits.
const (
	savedHasReceipt = 1 << 6
	savedHasCaller  = 1 << 7
)

// fingerprint identifies an operation. A retry has the same fingerprint, even if the policy was edited in
// between.
func fingerprint(kind wire.Kind, s *limitSet, keyHash uint64, p price) uint64 {
	if kind == wire.Lease { // its hold doesn't record how much it asked for
		p.defaultCost = 0
	}
	kindAndPolicy := table.Mix(s.nameHash + uint64(kind))
	return table.Mix(table.Mix(kindAndPolicy^keyHash) ^ uint64(p.id()))
}

func (op *operation) fingerprint() uint64 {
	return fingerprint(op.Kind, op.set, op.keyHash, priceOf(&op.Op))
}

// find returns the saved result for op's request id, or nil if there is none or it has expired.
func (ids *requestIDStore) find(op *operation, now uint64) *savedResult {
	tag := indexTag(op.caller, op.RequestID)
	if strings.HasPrefix(op.RequestID, api.DisposableID) {
		if saved := ids.disposable.find(op, tag, now); saved != nil {
			return saved
		}
	}
	return ids.lasting.find(op, tag, now) // before format 3, all ids went there
}

func (q *savedResults) find(op *operation, tag uint32, now uint64) (found *savedResult) {
	q.index.Find(tag, func(value uint32) bool {
		fromHead := low31(uint64(value) - q.head)
		saved := q.get(q.head + uint64(fromHead))
		same := saved.caller == op.caller && saved.requestID() == op.RequestID
		if same && !expired(saved.stamp, now, requestIDWindow) {
			found = saved
		}
		return found != nil
	})
	return found
}

// add remembers a result. find must have returned nil for its id.
func (ids *requestIDStore) add(op *operation, res *result, commit api.Commit, format uint8) {
	rec := make([]byte, 0, 256) // on the stack
	rec = binary.LittleEndian.AppendUint64(rec, op.fingerprint())
	rec = append(rec, byte(len(op.RequestID)))
	rec = append(rec, op.RequestID...)
	flags := codec.FlagIf(res.overflow, savedOverflow) | codec.FlagIf(res.WaitUS != 0, savedHasWait) |
		codec.FlagIf(res.Shadowed, savedShadowed) |
		codec.FlagIf(format >= 3 && strings.HasPrefix(op.RequestID, api.DisposableID), savedDisposable)
	rec = append(rec, byte(res.Status)|flags, byte(res.BindingIndex))
	rec = append(rec, byte(len(res.Limits))|codec.FlagIf(op.caller != 0, savedHasCaller)|
		codec.FlagIf(res.Receipt != "", savedHasReceipt))
	rec = appendCaller(rec, op.caller)
	rec = binary.LittleEndian.AppendUint32(rec, commit.Shard)
	rec = binary.LittleEndian.AppendUint64(rec, commit.Index)
	rec = binary.LittleEndian.AppendUint32(rec, commit.Offset)
	rec = binary.LittleEndian.AppendUint64(rec, commit.TimeNS)
	rec = binary.AppendUvarint(rec, uint64(res.Refunded))
	if res.WaitUS != 0 {
		rec = binary.AppendUvarint(rec, res.WaitUS)
	}
	for _, v := range res.Limits {
		rec = binary.AppendUvarint(rec, uint64(v.Remaining))
		rec = binary.AppendUvarint(rec, v.RetryAfterUS)
		rec = binary.AppendUvarint(rec, v.ResetAfterUS)
	}
	if res.Status == wire.StatusHeld {
		rec = append(rec, res.holdResult.ID[:]...)
	}
	if res.Receipt != "" {
		rec = codec.AppendString(rec, string(res.Receipt))
	}
	ids.insert(savedResult{string(rec), res.edition, op.caller, commit.TimeNS})
}

func (ids *requestIDStore) insert(saved savedResult) {
	saved.set.refs++
	ids.callerMemory.Add(saved.caller, saved.bytes())
	q := &ids.lasting
	if saved.isDisposable() {
		q = &ids.disposable
	}
	q.index.Add(indexTag(saved.caller, saved.requestID()), low31(q.push(saved)))
}

func (ids *requestIDStore) len() int { return ids.lasting.len() + ids.disposable.len() }

// capture returns the queues in the order in which a snapshot stores them.
func (ids *requestIDStore) capture() []expiryQueue[savedResult] {
	return []expiryQueue[savedResult]{ids.lasting.capture(), ids.disposable.capture()}
}

// expire forgets at most budget expired results of each kind.
func (ids *requestIDStore) expire(now uint64, budget int, sets *internedSets) {
	for n := 0; n < budget && ids.lasting.hasOlder(now, requestIDWindow); n++ {
		ids.forgetOldest(&ids.lasting, sets)
	}
	for n := 0; n < budget && ids.disposable.hasOlder(now, ids.disposableWindow()); n++ {
		ids.forgetOldest(&ids.disposable, sets)
	}
}

// disposableWindow is long while there is room, because a request may come from a node that was frozen for minutes.
// Every caller has room while at most a quarter of the memory is used.
func (ids *requestIDStore) disposableWindow() uint64 {
	if ids.callerMemory.Used() > ids.callerMemory.Total/4 {
		return disposableIDWindow
	}
	return requestIDWindow
}

func (q *savedResults) hasOlder(now, window uint64) bool {
	return q.len() > 0 && expired(q.oldest().stamp, now, window)
}

func (ids *requestIDStore) forgetOldest(q *savedResults, sets *internedSets) {
	saved := q.oldest()
	sets.unref(saved.set)
	ids.callerMemory.Add(saved.caller, -saved.bytes())
	q.index.Remove(indexTag(saved.caller, saved.requestID()), low31(q.head))
	q.pop()
}

// replay answers op with the saved result, which has the same request id.
func (saved *savedResult) replay(op *operation, res *result) opError {
	if fingerprint, _ := readSavedResult(codec.NewReader([]byte(saved.encoded)), res); fingerprint != op.fingerprint() {
		return opError{api.RequestIDReused,
			"the request_id " + op.RequestID + " was used for another operation, policy, key or cost"}
	}
	res.edition = saved.edition
	if !op.WantsReceipt {
		res.Receipt = ""
	}
	return opError{}
}

// readSavedResult decodes a result into res.
func readSavedResult(r *codec.Reader, res *result) (fingerprint, caller uint64) {
	fingerprint = r.Fixed(8)
	r.Bytes(r.Fixed(1)) // the id
	status, binding, limits := r.Byte(), r.Byte(), r.Byte()
	if limits&savedHasCaller != 0 {
		caller = r.Fixed(8)
	}
	res.reset()
	res.Status = wire.Status(status &^ (savedDisposable | savedOverflow | savedHasWait | savedShadowed))
	res.BindingIndex = int(binding)
	res.overflow = status&savedOverflow != 0
	res.Shadowed = status&savedShadowed != 0
	res.Duplicate, res.OwnCommit = true, true
	res.Commit = api.Commit{
		Shard: uint32(r.Fixed(4)), Index: r.Fixed(8), Offset: uint32(r.Fixed(4)), TimeNS: r.Fixed(8),
	}
	res.Refunded = int64(r.Uvarint())
	if status&savedHasWait != 0 {
		res.WaitUS = r.Uvarint()
	}
	for range limits &^ (savedHasCaller | savedHasReceipt) {
		values := wire.LimitValues{Remaining: int64(r.Uvarint()), RetryAfterUS: r.Uvarint(), ResetAfterUS: r.Uvarint()}
		res.Limits = append(res.Limits, values)
	}
	if res.Status == wire.StatusHeld {
		copy(res.holdResult.ID[:], r.Bytes(16))
	}
	if limits&savedHasReceipt != 0 {
		res.Receipt = wire.Receipt(r.Text())
	}
	return fingerprint, caller
}
