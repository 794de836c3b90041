package retries

import (
	"encoding/binary"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/internal/hashindex"
	"github.com/rlstore/rlstore/fsm/internal/queue"
	"github.com/rlstore/rlstore/internal/cluster/fair"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/codec"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// These are nanoseconds of cluster time, and part of the format.
const (
	// requestIDWindow is how long a request id is remembered.
	requestIDWindow = 5 * 60 * 1_000_000_000
	// disposableIDWindow replaces it for ids with [api.DisposableID] while memory is scarce, from format 3 on. Some
	// clients send such an id with every take, so the longer window would limit them to 3,000 takes a second.
	disposableIDWindow = 30 * 1_000_000_000
)

// IDs remembers the results of operations with a request id. It doesn't remember errors, because a failed
// operation applies nothing. Each caller has its own ids.
//
// To save memory, results stay encoded. A snapshot stores the same bytes:
//
//	u64      fingerprint
//	u8       length of the request id, and its bytes
//	u8       status; bit 4: it is disposable; bit 5: of an overflow bucket; bit 6: it has a wait; bit 7: shadowed
//	u8       binding limit; bit 5: there is a second slot; bit 6: there is a slot; bit 7: there are credits
//	u8       number of limits; bit 5: it has notes; bit 6: there is a receipt; bit 7: there is a caller
//	u16      from format 5 on, the slot of the key
//	u16      the slot of the first key of its atomic batch, if that is another one
//	u64      caller, if there is one
//	u32 shard, u64 index, u32 offset, u64 time_ns    of the commit
//	uvarint  tokens refunded
//	uvarint  wait, in microseconds, if it has one
//	         for each limit: uvarint remaining, retry-after, reset-after
//	16 bytes id of the hold, if the operation made one
//	uvarint  length of the receipt, and its bytes, if there is one
//	uvarint  credits, if there are any
//	uvarint  from format 6 on, if it has notes: twice Notes.LifeUS, plus 1 if it was paused
type IDs struct {
	lasting, disposable savedResults
	memory              *fair.Share
}

// NewIDs returns an empty store that counts against the given memory.
func NewIDs(memory *fair.Share) *IDs { return &IDs{memory: memory} }

// savedResults holds results in the order in which they were applied.
type savedResults struct {
	queue.Queue[Saved]
	index    hashindex.Index // see indexTag and low31
	division *division       // nil unless a fork is planned
}

// Saved is an encoded result, plus the fields needed to look it up and expire it.
type Saved struct {
	Limits
	Encoded   string
	caller    uint64
	timestamp uint64
}

// Limits says which limits a result describes. Only the caller knows what the numbers mean.
type Limits struct {
	SetID    uint32
	Revision uint64
}

// Request identifies an operation with a request id.
type Request struct {
	Caller      uint64
	ID          string
	Fingerprint uint64 // the same for a retry, and different for another operation
	Slot        uint16 // of its key
	FirstSlot   uint16 // of the first key of its atomic batch; otherwise, the same as Slot
}

// Notes is what is saved about a result, besides its fields.
type Notes struct {
	Overflow bool   // an overflow bucket has decided
	Paused   bool   // its last limit stands for a pause
	LifeUS   uint64 // unless it is 0, Find forgets the result after these microseconds. Its memory stays for as long as that of others
}

const savedIDOffset = 8 // position of the id's length byte

func (saved *Saved) requestID() string {
	return saved.Encoded[savedIDOffset+1:][:saved.Encoded[savedIDOffset]]
}

func (saved *Saved) isDisposable() bool {
	return saved.Encoded[savedIDOffset+1+len(saved.requestID())]&savedDisposable != 0
}

// isOver reports whether Find no longer returns the result.
func (saved *Saved) isOver(now uint64) bool {
	window := uint64(requestIDWindow)
	if saved.Encoded[savedIDOffset+len(saved.requestID())+3]&savedHasNotes != 0 {
		if _, notes := saved.Decode(&wire.Result{Hold: new(wire.HoldResult)}); notes.LifeUS != 0 {
			window = min(notes.LifeUS, window/1000) * 1000
		}
	}
	return expired(saved.timestamp, now, window)
}

// slots returns [Request.Slot] and [Request.FirstSlot], or anySlot twice.
func (saved *Saved) slots() (own, first uint16) {
	flags := saved.Encoded[savedIDOffset+1+len(saved.requestID()):]
	return readSlots(codec.NewReader(codec.Bytes(flags[3:])), flags[1])
}

func readSlots(r *codec.Reader, binding byte) (own, first uint16) {
	if binding&savedHasSlot == 0 {
		return anySlot, anySlot
	}
	own = uint16(r.Fixed(2)) % api.Slots // a backup can be forged
	if binding&savedHasFirstSlot == 0 {
		return own, own
	}
	return own, uint16(r.Fixed(2)) % api.Slots
}

// IDBytes returns how much of its caller's share a result without a receipt uses.
func IDBytes(id string) int { return idBytes + len(id) }

// bytes returns how much of its caller's share the result uses.
func (saved *Saved) bytes() int {
	if id := saved.requestID(); saved.Encoded[savedIDOffset+len(id)+3]&savedHasReceipt == 0 {
		return IDBytes(id)
	}
	return idBytes + len(saved.Encoded) // a receipt can be long
}

// The index maps a hash of the caller and the id to the low bits of a number in the queue. The callers' shares keep the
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

// Flags in the byte that holds the binding limit.
const (
	savedHasFirstSlot = 1 << 5
	savedHasSlot      = 1 << 6
	savedHasCredits   = 1 << 7
)

// Flags in the byte that holds the number of limits.
const (
	savedHasNotes   = 1 << 5
	savedHasReceipt = 1 << 6
	savedHasCaller  = 1 << 7
)

// Find returns the saved result for a caller's request id, or nil if there is none or it has expired.
func (ids *IDs) Find(caller uint64, id string, now uint64) *Saved {
	if strings.HasPrefix(id, api.DisposableID) {
		if saved := ids.disposable.find(caller, id, now); saved != nil {
			return saved
		}
	}
	return ids.lasting.find(caller, id, now) // before format 3, all ids went there
}

func (q *savedResults) find(caller uint64, id string, now uint64) (found *Saved) {
	q.index.Find(indexTag(caller, id), func(value uint32) bool {
		saved := q.Get(q.Head() + uint64(low31(uint64(value)-q.Head())))
		if saved.caller == caller && saved.requestID() == id && !saved.isOver(now) {
			found = saved
		}
		return found != nil
	})
	return found
}

// Add remembers a result, whose Commit must be set. Find must have returned nil for its id.
func (ids *IDs) Add(req Request, limits Limits, res *wire.Result, notes Notes, format uint8) {
	rec := make([]byte, 0, 256) // on the stack
	rec = binary.LittleEndian.AppendUint64(rec, req.Fingerprint)
	rec = append(rec, byte(len(req.ID)))
	rec = append(rec, req.ID...)
	flags := codec.FlagIf(notes.Overflow, savedOverflow) | codec.FlagIf(res.WaitUS != 0, savedHasWait) |
		codec.FlagIf(res.Shadowed, savedShadowed) |
		codec.FlagIf(formats.DisposableIDs.In(format) && strings.HasPrefix(req.ID, api.DisposableID), savedDisposable)
	hasSlot := formats.DividedAnswers.In(format)
	hasFirstSlot := hasSlot && req.FirstSlot != req.Slot
	rec = append(rec, byte(res.Status)|flags, byte(res.BindingIndex)|codec.FlagIf(res.Credits != 0, savedHasCredits)|
		codec.FlagIf(hasSlot, savedHasSlot)|codec.FlagIf(hasFirstSlot, savedHasFirstSlot))
	encodedNotes := min(notes.LifeUS, requestIDWindow/1000)<<1 | uint64(codec.FlagIf(notes.Paused, 1))
	rec = append(rec, byte(len(res.Limits))|codec.FlagIf(req.Caller != 0, savedHasCaller)|
		codec.FlagIf(res.Receipt != "", savedHasReceipt)|codec.FlagIf(encodedNotes != 0, savedHasNotes))
	if hasSlot {
		rec = binary.LittleEndian.AppendUint16(rec, req.Slot)
	}
	if hasFirstSlot {
		rec = binary.LittleEndian.AppendUint16(rec, req.FirstSlot)
	}
	rec = codec.AppendUnlessZero(rec, req.Caller)
	rec = binary.LittleEndian.AppendUint32(rec, res.Commit.Shard)
	rec = binary.LittleEndian.AppendUint64(rec, res.Commit.Index)
	rec = binary.LittleEndian.AppendUint32(rec, res.Commit.Offset)
	rec = binary.LittleEndian.AppendUint64(rec, res.Commit.TimeNS)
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
		rec = append(rec, res.Hold.ID[:]...)
	}
	if res.Receipt != "" {
		rec = codec.AppendString(rec, string(res.Receipt))
	}
	if res.Credits != 0 {
		rec = binary.AppendUvarint(rec, uint64(res.Credits))
	}
	if encodedNotes != 0 {
		rec = binary.AppendUvarint(rec, encodedNotes)
	}
	ids.insert(Saved{limits, string(rec), req.Caller, res.Commit.TimeNS})
}

// Load adds the result that r begins with, from a snapshot. It adds nothing if r fails.
func (ids *IDs) Load(r *codec.Reader, limits Limits) {
	rest, res := r.Rest(), wire.Result{Hold: new(wire.HoldResult)}
	if _, caller, _ := decode(r, &res); r.Err() == nil {
		ids.insert(Saved{limits, string(rest[:len(rest)-r.Len()]), caller, res.Commit.TimeNS})
	}
}

func (ids *IDs) insert(saved Saved) {
	ids.memory.Add(saved.caller, saved.bytes())
	q := &ids.lasting
	if saved.isDisposable() {
		q = &ids.disposable
	}
	q.push(&saved)
}

func (q *savedResults) push(saved *Saved) {
	q.index.Add(indexTag(saved.caller, saved.requestID()), low31(q.Push(*saved)))
}

// pop removes the oldest result, which must equal saved.
func (q *savedResults) pop(saved *Saved) {
	q.index.Remove(indexTag(saved.caller, saved.requestID()), low31(q.Head()))
	q.index.Shrink()
	q.Pop()
}

// Len returns the number of results.
func (ids *IDs) Len() int { return ids.lasting.Len() + ids.disposable.Len() }

// Capture returns the queues in the order in which a snapshot stores them.
func (ids *IDs) Capture() []queue.Queue[Saved] {
	return []queue.Queue[Saved]{ids.lasting.Capture(), ids.disposable.Capture()}
}

// Expire forgets at most budget expired results of each kind, and passes their limits to release.
func (ids *IDs) Expire(now uint64, budget int, release func(Limits)) {
	for n := 0; n < budget && ids.lasting.hasOlder(now, requestIDWindow); n++ {
		ids.forgetOldest(&ids.lasting, release)
	}
	for n := 0; n < budget && ids.disposable.hasOlder(now, ids.disposableWindow()); n++ {
		ids.forgetOldest(&ids.disposable, release)
	}
}

// disposableWindow is long while there is room, because a request may come from a node that was frozen for minutes.
// Every caller has room while at most a quarter of the memory is used.
func (ids *IDs) disposableWindow() uint64 {
	if ids.memory.Used() > ids.memory.Total/4 {
		return disposableIDWindow
	}
	return requestIDWindow
}

func (q *savedResults) hasOlder(now, window uint64) bool {
	return q.Len() > 0 && expired(q.Oldest().timestamp, now, window)
}

func (ids *IDs) forgetOldest(q *savedResults, release func(Limits)) {
	saved := q.Oldest()
	release(saved.Limits)
	ids.memory.Add(saved.caller, -saved.bytes())
	if d := q.division; d != nil && q.Head() < d.next {
		d.follow(saved, (*savedResults).pop, -1)
	}
	q.pop(saved)
}

// Decode writes the saved result to res, as a duplicate. res must be empty, except that its Hold is not nil.
func (saved *Saved) Decode(res *wire.Result) (fingerprint uint64, notes Notes) {
	fingerprint, _, notes = decode(codec.NewReader(codec.Bytes(saved.Encoded)), res)
	return fingerprint, notes
}

func decode(r *codec.Reader, res *wire.Result) (fingerprint, caller uint64, notes Notes) {
	fingerprint = r.Fixed(8)
	r.Bytes(r.Fixed(1)) // the id
	status, binding, limits := r.Byte(), r.Byte(), r.Byte()
	readSlots(r, binding)
	if limits&savedHasCaller != 0 {
		caller = r.Fixed(8)
	}
	res.Status = wire.Status(status &^ (savedDisposable | savedOverflow | savedHasWait | savedShadowed))
	res.BindingIndex = int(binding &^ (savedHasFirstSlot | savedHasSlot | savedHasCredits))
	res.Shadowed = status&savedShadowed != 0
	res.Duplicate, res.OwnCommit = true, true
	res.Commit = api.Commit{
		Shard: uint32(r.Fixed(4)), Index: r.Fixed(8), Offset: uint32(r.Fixed(4)), TimeNS: r.Fixed(8),
	}
	res.Refunded = int64(r.Uvarint())
	if status&savedHasWait != 0 {
		res.WaitUS = r.Uvarint()
	}
	for range limits &^ (savedHasCaller | savedHasReceipt | savedHasNotes) {
		values := wire.LimitValues{Remaining: int64(r.Uvarint()), RetryAfterUS: r.Uvarint(), ResetAfterUS: r.Uvarint()}
		res.Limits = append(res.Limits, values)
	}
	if res.Status == wire.StatusHeld {
		copy(res.Hold.ID[:], r.Bytes(16))
	}
	if limits&savedHasReceipt != 0 {
		res.Receipt = wire.Receipt(r.Text())
	}
	if binding&savedHasCredits != 0 {
		res.Credits = int64(r.Uvarint())
	}
	if limits&savedHasNotes != 0 {
		encoded := r.Uvarint()
		notes.LifeUS, notes.Paused = encoded>>1, encoded&1 != 0
	}
	notes.Overflow = status&savedOverflow != 0
	return fingerprint, caller, notes
}
