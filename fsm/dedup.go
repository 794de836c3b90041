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
// The records live in append-only chunks, so a capture can share them. A record is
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
	ring  []dedupEntry // n records from head on, oldest first; the length is a power of two
	head  int
	n     int
	index hashindex.Index // tag: high bits of hash; value: position in ring

	chunks [][]byte
	first  uint32 // number of chunks[0]

	scratch []byte
	quota   *fair.Share
}

// dedupEntry locates a record, and caches the fields that find and expire need.
type dedupEntry struct {
	hash  uint64 // see hashID
	stamp uint64
	chunk uint32 // number of the chunk; its index in dedup.chunks is chunk-dedup.first
	off   uint32
}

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
func fingerprint(kind api.Kind, s *limitSet, keyHash uint64, cost price) uint64 {
	if kind == api.Lease { // its hold doesn't record how much it asked for
		cost.defaultCost = 0
	}
	kindAndPolicy := mix(s.nameHash + uint64(kind))
	return mix(mix(kindAndPolicy^keyHash) ^ uint64(cost.id()))
}

func (op *operation) fingerprint() uint64 {
	return fingerprint(op.Kind, op.set, op.keyHash, priceOf(op))
}

func (d *dedup) record(r *dedupEntry) []byte { return d.chunks[r.chunk-d.first][r.off:] }

// find returns the record of op's request id, or nil if there is none or it has expired.
func (d *dedup) find(op *operation, now uint64) []byte {
	for i := range d.index.Lookup(uint32(op.idHash >> 32)) {
		r := &d.ring[i]
		if r.hash != op.idHash || expired(r.stamp, now, DedupWindow) {
			continue
		}
		if rec := d.record(r); string(requestIDOf(rec)) == op.RequestID {
			return rec
		}
	}
	return nil
}

// add remembers a result. find must have returned nil for its id.
func (d *dedup) add(op *operation, res *result, c api.Commit) {
	res.set.refs++
	r := d.scratch[:0]
	r = binary.LittleEndian.AppendUint32(r, res.set.id)
	r = binary.LittleEndian.AppendUint64(r, op.fingerprint())
	r = append(r, byte(len(op.RequestID)))
	r = append(r, op.RequestID...)
	flags := flagIf(res.overflow, dedupOverflow) | flagIf(res.Wait != 0, dedupHasWait) | flagIf(res.Shadowed, dedupShadowed)
	r = append(r, byte(res.Status)|flags, byte(res.Binding), byte(len(res.Limits))|flagIf(op.caller != 0, dedupHasCaller))
	if op.caller != 0 {
		r = binary.LittleEndian.AppendUint64(r, op.caller)
	}
	r = binary.LittleEndian.AppendUint32(r, c.Shard)
	r = binary.LittleEndian.AppendUint64(r, c.Index)
	r = binary.LittleEndian.AppendUint32(r, c.Offset)
	r = binary.LittleEndian.AppendUint64(r, c.TimeNS)
	r = binary.AppendUvarint(r, uint64(res.Refunded))
	if res.Wait != 0 {
		r = binary.AppendUvarint(r, res.Wait)
	}
	for _, v := range res.Limits {
		r = binary.AppendUvarint(r, uint64(v.Remaining))
		r = binary.AppendUvarint(r, v.RetryAfter)
		r = binary.AppendUvarint(r, v.ResetAfter)
	}
	if res.Status == api.StatusHeld {
		r = append(r, res.outcome.ID[:]...)
	}
	d.scratch = r
	d.appendRecord(r, op.idHash, c.TimeNS)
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
	n := len(d.chunks)
	if n == 0 || cap(d.chunks[n-1])-len(d.chunks[n-1]) < len(rec) {
		d.chunks = append(d.chunks, make([]byte, 0, dedupChunk))
		n++
	}
	chunk := &d.chunks[n-1]
	d.push(dedupEntry{hash: hash, stamp: stamp, chunk: d.first + uint32(n-1), off: uint32(len(*chunk))})
	*chunk = append(*chunk, rec...)
}

// push adds r to the ring and the index.
func (d *dedup) push(r dedupEntry) {
	if d.n == len(d.ring) {
		bigger := make([]dedupEntry, max(16, 2*len(d.ring)))
		d.index = hashindex.Index{}
		for i := range d.n {
			bigger[i] = d.ring[(d.head+i)&(len(d.ring)-1)]
			d.index.Add(uint32(bigger[i].hash>>32), uint32(i))
		}
		d.ring, d.head = bigger, 0
	}
	i := (d.head + d.n) & (len(d.ring) - 1)
	d.ring[i] = r
	d.n++
	d.index.Add(uint32(r.hash>>32), uint32(i))
}

// expire forgets at most budget records that have expired.
func (d *dedup) expire(now uint64, budget int, sets *setStore) {
	for ; budget > 0 && d.n > 0 && expired(d.ring[d.head].stamp, now, DedupWindow); budget-- {
		d.dropOldest(sets)
	}
}

// dropOldest removes the oldest record, and its chunk if it was the last one there.
func (d *dedup) dropOldest(sets *setStore) {
	r := &d.ring[d.head]
	d.count(d.record(r), -1)
	if s := sets.get(binary.LittleEndian.Uint32(d.record(r))); s != nil {
		sets.unref(s)
	}
	d.index.Remove(uint32(r.hash>>32), uint32(d.head))
	d.head = (d.head + 1) & (len(d.ring) - 1)
	d.n--
	if d.n == 0 {
		*d = dedup{scratch: d.scratch, quota: d.quota}
		return
	}
	for d.ring[d.head].chunk != d.first {
		d.chunks[0] = nil
		d.chunks = d.chunks[1:]
		d.first++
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
	if res.set == nil || decodeDedupRecord(rec, res) == 0 || len(res.Limits) != len(res.set.limits) || res.Binding >= len(res.Limits) {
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
	res.Result = api.Result{
		Status: api.Status(status &^ (dedupOverflow | dedupHasWait | dedupShadowed)), Binding: int(binding), Limits: res.Limits[:0],
		Duplicate: true, OwnCommit: true, Shadowed: status&dedupShadowed != 0,
		Commit:   api.Commit{Shard: uint32(r.Fixed(4)), Index: r.Fixed(8), Offset: uint32(r.Fixed(4)), TimeNS: r.Fixed(8)},
		Refunded: int64(r.Uvarint()),
	}
	if status&dedupHasWait != 0 {
		res.Wait = r.Uvarint()
	}
	for range limits {
		res.Limits = append(res.Limits, api.LimitValues{Remaining: int64(r.Uvarint()), RetryAfter: r.Uvarint(), ResetAfter: r.Uvarint()})
	}
	if res.Status == api.StatusHeld {
		copy(res.outcome.ID[:], r.Bytes(16))
	}
	if r.Err() != nil {
		return 0
	}
	return len(rec) - r.Len()
}
