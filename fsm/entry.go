package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/policy"
)

// The entries of a bucket shard. Each begins with the header of package header, followed by one
// of these bodies. A uvarint is that of encoding/binary. Other integers are little-endian.
//
// Kind 1, takes: operations of any number of callers. Each caller has a batch.
//
//	uvarint  number of distinct sets of limits; each
//	           uvarint  length, and the bytes of api.AppendSetInfo
//	batches, at least 1, until the end of the entry; each
//	  u8       flags: 1 atomic, 2 session, 4 caller; other bits are 0
//	           if session: 16 bytes id, uvarint seq, uvarint acked
//	           if caller: u64
//	  uvarint  number of policies; each
//	             uvarint  index of its set in the table above
//	  uvarint  number of operations, 1 to 10,000
//	  uvarint  length in bytes of the operations, and these as in the binary
//	           batch of package api
//
// Kind 2, own: the slots that the shard owns from now on.
//
//	uvarint  version of the slot map
//	uvarint  number of ranges; each
//	           u16 first slot, u16 last slot, u32 shard
//
// Ranges of other shards are ignored.
//
// Kind 3, tick: no body, only the stamp of the header.
//
// Kind 4, clock: sets the time of day.
//
//	i64      time of day minus the stamp of the header, nanoseconds
//
// Kind 5, memory: limits the memory for the buckets of the cluster.
//
//	uvarint  bytes; 0 means no limit
//
// Kinds 6 and 7, part and restore: see archive_restore.go.
const (
	kindTakes  = 1
	kindOwn    = 2
	kindTick   = 3
	kindClock  = 4
	kindMemory = 5

	kindPart    = 6
	kindRestore = 7
)

const (
	groupAtomic  = 1
	groupSession = 2
	groupCaller  = 4
)

// EntryWriter builds an entry of operations. Call Reset before you build another one. It is not
// safe for concurrent use.
type EntryWriter struct {
	sets    []byte // the table of sets, without their number
	batches []byte
	n       int // sets in the table
	ops     int

	bySet   map[*policy.Set]int
	byBytes map[string]int // keys are the sets' Encoded
}

// Reset removes everything that was added.
func (w *EntryWriter) Reset() {
	w.sets, w.batches, w.n, w.ops = w.sets[:0], w.batches[:0], 0, 0
	clear(w.bySet)
	clear(w.byBytes)
}

// Add adds b as a batch. sets has one set for each of b's policies. Add copies b and doesn't
// check it: b must come from api.DecodeBatch or have the same form. A malformed entry stops all
// replicas of the shard.
func (w *EntryWriter) Add(b *api.Batch, sets []*policy.Set) {
	var flags byte
	if b.Atomic {
		flags |= groupAtomic
	}
	if b.Session.Seq != 0 {
		flags |= groupSession
	}
	if b.Caller != 0 {
		flags |= groupCaller
	}
	w.batches = append(w.batches, flags)
	if b.Session.Seq != 0 {
		w.batches = append(w.batches, b.Session.ID[:]...)
		w.batches = binary.AppendUvarint(w.batches, b.Session.Seq)
		w.batches = binary.AppendUvarint(w.batches, b.Session.Acked)
	}
	if b.Caller != 0 {
		w.batches = binary.LittleEndian.AppendUint64(w.batches, b.Caller)
	}
	w.batches = binary.AppendUvarint(w.batches, uint64(len(sets)))
	for _, s := range sets {
		w.batches = binary.AppendUvarint(w.batches, uint64(w.ref(s)))
	}
	w.batches = binary.AppendUvarint(w.batches, uint64(b.N))
	w.batches = api.AppendBytes(w.batches, b.Ops)
	w.ops += b.N
}

// ref returns the index of s in the table. It adds s if necessary.
func (w *EntryWriter) ref(s *policy.Set) int {
	if i, ok := w.bySet[s]; ok {
		return i
	}
	if w.bySet == nil {
		w.bySet, w.byBytes = map[*policy.Set]int{}, map[string]int{}
	}
	i, ok := w.byBytes[string(s.Encoded)]
	if !ok {
		i = w.n
		w.n++
		w.byBytes[string(s.Encoded)] = i
		w.sets = api.AppendBytes(w.sets, s.Encoded)
	}
	w.bySet[s] = i
	return i
}

// Size returns how many bytes Seal would return now, or up to 3 more.
func (w *EntryWriter) Size() int { return header.Size + 3 + len(w.sets) + len(w.batches) }

// Ops returns the number of operations added.
func (w *EntryWriter) Ops() int { return w.ops }

// Seal returns the entry with its stamp. The caller owns it. At least one batch must have been
// added.
func (w *EntryWriter) Seal(stamp uint64) []byte {
	e := header.Begin(make([]byte, 0, w.Size()), kindTakes)
	e = binary.AppendUvarint(e, uint64(w.n))
	e = append(e, w.sets...)
	e = append(e, w.batches...)
	return header.Seal(e, stamp)
}

// EncodeOwn returns an entry that sets which slots the shard owns: those of the ranges with its
// number. version is that of the slot map.
func EncodeOwn(stamp, version uint64, ranges []api.SlotRange) []byte {
	e := header.Begin(nil, kindOwn)
	e = binary.AppendUvarint(e, version)
	e = binary.AppendUvarint(e, uint64(len(ranges)))
	for _, r := range ranges {
		e = binary.LittleEndian.AppendUint16(e, r.From)
		e = binary.LittleEndian.AppendUint16(e, r.To)
		e = binary.LittleEndian.AppendUint32(e, r.Shard)
	}
	return header.Seal(e, stamp)
}

// EncodeTick returns an entry that has only a stamp.
func EncodeTick(stamp uint64) []byte {
	e := header.Begin(nil, kindTick)
	return header.Seal(e, stamp)
}

// EncodeClock returns an entry that sets the time of day to wall, in nanoseconds since
// 1970.
func EncodeClock(stamp uint64, wall int64) []byte {
	offset := min(max(wall, 0), maxWall) - int64(min(stamp, maxWall))
	e := header.Begin(nil, kindClock)
	e = binary.LittleEndian.AppendUint64(e, uint64(min(max(offset, -maxOffset), maxOffset)))
	return header.Seal(e, stamp)
}

// batch is a decoded batch of an entry. Its operations are still encoded.
type batch struct {
	atomic  bool
	session api.Session
	caller  uint64 // see api.Batch
	sets    []*set // of its policies
	n       int
	ops     []byte // aliases the entry
	offset  uint32 // number of its first operation in the entry
}

// opsEntry is a decoded entry of operations.
type opsEntry struct {
	sets      []*set // the table of the entry
	groupSets []*set // memory for batch.sets
	batches   []batch
	ops       int
}

// decode reads the body of an entry, except the operations of the batches. It interns the sets.
// It allocates no more than a constant times len(body).
func (t *opsEntry) decode(body []byte, sets *sets) error {
	r := reader{b: body}
	t.sets, t.groupSets, t.batches, t.ops = t.sets[:0], t.groupSets[:0], t.batches[:0], 0
	for n := r.uvarint(); uint64(len(t.sets)) < n; {
		encoded := r.text()
		if r.bad {
			return errShort
		}
		s, err := sets.intern(encoded)
		if err != nil {
			return fmt.Errorf("set %d: %w", len(t.sets), err)
		}
		t.sets = append(t.sets, s)
	}
	for len(r.b) > 0 {
		in, err := t.group(&r)
		if err != nil {
			return fmt.Errorf("batch %d: %w", len(t.batches), err)
		}
		t.batches = append(t.batches, in)
		t.ops += in.n
	}
	if len(t.batches) == 0 {
		return errors.New("there are no batches")
	}
	return nil
}

func (t *opsEntry) group(r *reader) (in batch, err error) {
	flags := r.fixed(1)
	if flags&^(groupAtomic|groupSession|groupCaller) != 0 {
		return in, fmt.Errorf("unknown flags %#02x", flags)
	}
	in.atomic, in.offset = flags&groupAtomic != 0, uint32(t.ops)
	if flags&groupSession != 0 {
		copy(in.session.ID[:], r.bytes(16))
		in.session.Seq, in.session.Acked = r.uvarint(), r.uvarint()
		if in.session.Acked >= in.session.Seq {
			return in, fmt.Errorf("session sequence %d with %d acknowledged", in.session.Seq, in.session.Acked)
		}
	}
	if flags&groupCaller != 0 {
		in.caller = r.fixed(8)
	}
	first := len(t.groupSets)
	for n := r.uvarint(); n > 0; n-- {
		i := r.uvarint()
		if r.bad || i >= uint64(len(t.sets)) {
			return in, fmt.Errorf("set %d of %d", i, len(t.sets))
		}
		t.groupSets = append(t.groupSets, t.sets[i])
	}
	in.sets = t.groupSets[first:len(t.groupSets):len(t.groupSets)]
	n := r.uvarint()
	if n == 0 || n > api.MaxBatch {
		return in, fmt.Errorf("%d operations, not 1 to %d", n, api.MaxBatch)
	}
	in.n, in.ops = int(n), r.bytes(r.uvarint())
	if r.bad || in.n > len(in.ops)/3 { // the shortest operation has 3 bytes
		return in, errShort
	}
	return in, nil
}

// next decodes the first operation of ops, and returns the rest of ops. s is the operation's
// set, or nil if it acts on a hold.
func (in *batch) next(ops []byte) (op api.Op, s *set, rest []byte, err error) {
	if op, rest, err = api.DecodeOp(ops); err != nil {
		return op, nil, nil, err
	}
	if op.Kind.OnHold() {
		return op, nil, rest, nil
	}
	if op.Policy >= len(in.sets) {
		return op, nil, nil, fmt.Errorf("policy %d of %d", op.Policy, len(in.sets))
	}
	return op, in.sets[op.Policy], rest, nil
}
