package fsm

import (
	"encoding/binary"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/internal/hashindex"
	"github.com/rlstore/rlstore/internal/fair"
	"github.com/rlstore/rlstore/internal/wire"
)

// DedupWindow is how long a request id is remembered: 5 minutes of cluster time, in nanoseconds.
const DedupWindow = 5 * 60 * 1_000_000_000

// dedup remembers the results of operations with a request id, in the order in which they were
// applied. It doesn't remember errors, because a failed operation applies nothing. Each caller has its own ids.
//
// A record is the same in memory and in a snapshot:
//
//	u32      id of its set, or the number of the set in a snapshot
//	u64      fingerprint
//	u8       length of the request id, and its bytes
//	u8       status; bit 5: of an overflow bucket; bit 6: it has a wait; bit 7: shadowed
//	u8       binding limit
//	u8       number of limits; bit 7: there is a caller
//	u64      caller, if there is one
//	u32 shard, u64 index, u32 offset, u64 time_ns    of the commit
//	uvarint  tokens refunded
//	uvarint  wait, in microseconds, if it has one
//	         for each limit: uvarint remaining, retry-after, reset-after
//	16 bytes id of the hold, if the operation made one
type dedup struct {
	expiryQueue[dedupEntry]
	index   hashindex.Index // see indexTag and indexValue
	chunk   []byte          // the latest records; the garbage collector frees older chunks
	scratch []byte
	quota   *fair.Share
}

// dedupEntry is a record, with the fields that find and expire need.
type dedupEntry struct {
	record []byte
	hash   uint64 // see hashID
	stamp  uint64
}

// The index maps the high bits of hashID to the low bits of a number in the queue. The quota keeps the
// queue much shorter than 2³¹.
func indexTag(idHash uint64) uint32   { return uint32(idHash >> 32) }
func indexValue(number uint64) uint32 { return uint32(number % (1 << 31)) }

const (
	dedupChunk = 64 << 10
	dedupHead  = 12 // bytes before the length of the id

	dedupOverflow  = 1 << 5
	dedupHasWait   = 1 << 6
	dedupShadowed  = 1 << 7
	dedupHasCaller = 1 << 7
)

// hashID hashes a request id together with its caller, so that callers don't share ids.
func hashID(id string, caller uint64) uint64 { return api.Hash(id) ^ caller }

// fingerprint identifies an operation. A retry has the same fingerprint, even if the policy was edited in
// between.
func fingerprint(kind wire.Kind, s *limitSet, keyHash uint64, cost price) uint64 {
	if kind == wire.Lease { // its hold doesn't record how much it asked for
		cost.defaultCost = 0
	}
	kindAndPolicy := mix(s.nameHash + uint64(kind))
	return mix(mix(kindAndPolicy^keyHash) ^ uint64(cost.id()))
}

func (op *operation) fingerprint() uint64 {
	return fingerprint(op.Kind, op.set, op.keyHash, priceOf(&op.Op))
}

// find returns the record of op's request id, or nil if there is none or it has expired.
func (d *dedup) find(op *operation, now uint64) (record []byte) {
	d.index.Find(indexTag(op.idHash), func(value uint32) bool {
		position := indexValue(uint64(value) - d.head)
		e := d.get(d.head + uint64(position))
		if e.hash == op.idHash && !expired(e.stamp, now, DedupWindow) && string(requestIDOf(e.record)) == op.RequestID {
			record = e.record
		}
		return record != nil
	})
	return record
}

// add remembers a result. find must have returned nil for its id.
func (d *dedup) add(op *operation, res *result, commit api.Commit) {
	res.set.refs++
	rec := d.scratch[:0]
	rec = binary.LittleEndian.AppendUint32(rec, res.set.id)
	rec = binary.LittleEndian.AppendUint64(rec, op.fingerprint())
	rec = append(rec, byte(len(op.RequestID)))
	rec = append(rec, op.RequestID...)
	flags := flagIf(res.overflow, dedupOverflow) | flagIf(res.WaitUS != 0, dedupHasWait) | flagIf(res.Shadowed, dedupShadowed)
	rec = append(rec, byte(res.Status)|flags, byte(res.Binding), byte(len(res.Limits))|flagIf(op.caller != 0, dedupHasCaller))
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
		rec = append(rec, res.outcome.ID[:]...)
	}
	d.scratch = rec
	d.appendRecord(rec, op.idHash, commit.TimeNS)
}

// requestIDOf returns the request id in a record.
func requestIDOf(rec []byte) []byte { return rec[dedupHead+1:][:rec[dedupHead]] }

// callerOf returns the caller in a record.
func callerOf(rec []byte) uint64 {
	limits := dedupHead + 1 + len(requestIDOf(rec)) + 2 // skip the status and the binding limit
	if rec[limits]&dedupHasCaller == 0 {
		return 0
	}
	return binary.LittleEndian.Uint64(rec[limits+1:])
}

// count charges a record to its caller's quota if delta is 1, and releases it if delta is -1.
func (d *dedup) count(rec []byte, delta int) {
	d.quota.Add(callerOf(rec), delta*(requestIDBytes+len(requestIDOf(rec))))
}

// appendRecord adds a copy of a whole record.
func (d *dedup) appendRecord(rec []byte, hash, stamp uint64) {
	d.count(rec, 1)
	if cap(d.chunk)-len(d.chunk) < len(rec) {
		d.chunk = make([]byte, 0, dedupChunk)
	}
	start := len(d.chunk)
	d.chunk = append(d.chunk, rec...)
	number := d.push(dedupEntry{d.chunk[start:], hash, stamp})
	d.index.Add(indexTag(hash), indexValue(number))
}

// expire forgets at most budget records that have expired.
func (d *dedup) expire(now uint64, budget int, sets *internedSets) {
	for ; budget > 0 && d.len() > 0 && expired(d.oldest().stamp, now, DedupWindow); budget-- {
		e := d.oldest()
		d.count(e.record, -1)
		if s := sets.get(binary.LittleEndian.Uint32(e.record)); s != nil {
			sets.unref(s)
		}
		d.index.Remove(indexTag(e.hash), indexValue(d.head))
		d.pop()
		if d.len() == 0 { // an idle shard keeps no chunks
			*d = dedup{quota: d.quota}
		}
	}
}

// replay answers op with the result in rec, the record of its request id.
func (m *Machine) replay(rec []byte, op *operation, res *result) opError {
	id := op.RequestID
	if binary.LittleEndian.Uint64(rec[4:]) != op.fingerprint() {
		return opError{api.RequestIDReused, "the request_id " + id + " was used for another operation, policy, key or cost"}
	}
	res.set = m.sets.get(binary.LittleEndian.Uint32(rec))
	// A damaged record must not look like a new request, which would be charged twice.
	truncated := decodeDedupRecord(rec, res) == 0
	if truncated || res.set == nil || len(res.Limits) != len(res.set.limits) || res.Binding >= len(res.Limits) {
		return opError{api.Internal, "the stored result of the request_id " + id + " is damaged; this request was not applied"}
	}
	return opError{}
}

// decodeDedupRecord reads a record's result into res. It returns the record's size, or 0 if the record is
// truncated.
func decodeDedupRecord(rec []byte, res *result) int {
	r := wire.NewReader(rec)
	r.Bytes(dedupHead)
	r.Bytes(r.Fixed(1)) // the id
	status, binding, limits := r.Byte(), r.Byte(), r.Byte()
	if limits&dedupHasCaller != 0 {
		limits &^= dedupHasCaller
		r.Bytes(8)
	}
	res.overflow = status&dedupOverflow != 0
	res.Result = wire.Result{
		Status: wire.Status(status &^ (dedupOverflow | dedupHasWait | dedupShadowed)), Binding: int(binding), Limits: res.Limits[:0],
		Duplicate: true, OwnCommit: true, Shadowed: status&dedupShadowed != 0,
		Commit:   api.Commit{Shard: uint32(r.Fixed(4)), Index: r.Fixed(8), Offset: uint32(r.Fixed(4)), TimeNS: r.Fixed(8)},
		Refunded: int64(r.Uvarint()),
	}
	if status&dedupHasWait != 0 {
		res.WaitUS = r.Uvarint()
	}
	for range limits {
		values := wire.LimitValues{Remaining: int64(r.Uvarint()), RetryAfterUS: r.Uvarint(), ResetAfterUS: r.Uvarint()}
		res.Limits = append(res.Limits, values)
	}
	if res.Status == wire.StatusHeld {
		copy(res.outcome.ID[:], r.Bytes(16))
	}
	if r.Err() != nil {
		return 0
	}
	return len(rec) - r.Len()
}
