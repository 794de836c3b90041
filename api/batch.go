package api

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"math/bits"
)

// The binary batch, version 1. Clients send it with the content type [MediaBatch], and nodes
// forward it to each other. Log entries store the operations in the same encoding.
//
//	u8       version, 1
//	u8       flags: 1 atomic, 2 session, 4 caller; other bits are 0
//	         if session: 16 bytes id, uvarint seq, uvarint acked
//	         if caller: u64, little-endian; nodes ignore that of a client
//	uvarint  number of policies, 0 if no operation needs one; each
//	           u8       0 a policy name, for anonymous takes with ":anonymous"
//	                    after it; 1 inline limits as a JSON array
//	           uvarint  length, then the bytes
//	uvarint  number of operations, 1 to 10,000; then each as written by [AppendOp]
//
// A uvarint is encoded as in encoding/binary. Nothing follows the last operation.
const batchVersion = 1

const (
	flagAtomic  = 1
	flagSession = 2
	flagCaller  = 4

	opRequestID = 1 << 4
	opMaxWait   = 1 << 5
	opCost      = 1 << 6
	opOverdraw  = 1 << 7
)

// Kind is what an operation does.
type Kind uint8

// The kinds of operations.
const (
	Take   Kind = 0
	Peek   Kind = 1
	Refund Kind = 2
	Reset  Kind = 3

	// Reservations charge an estimate first. Settle commits the actual cost.
	Reserve Kind = 4
	Settle  Kind = 5
	Cancel  Kind = 6
	Extend  Kind = 12

	// Permits count towards each concurrency limit for a limited time.
	Acquire Kind = 7
	Renew   Kind = 8
	Release Kind = 9

	// Clients and nodes that spend tokens from memory use these, only in binary batches.
	// A Lease charges tokens before they are spent; Settle returns the rest. A Sync charges
	// tokens that were spent already, even if the bucket goes into debt.
	Lease Kind = 10
	Sync  Kind = 11
)

var kindNames = [...]string{"take", "peek", "refund", "reset", "reserve", "commit", "cancel", "acquire", "renew", "release", "lease", "sync", "extend"}

// String returns the kind's name in routes, metrics and messages.
func (k Kind) String() string {
	if int(k) < len(kindNames) {
		return kindNames[k]
	}
	return fmt.Sprintf("kind %d", uint8(k))
}

// hasCost reports whether operations of this kind always have a cost.
func (k Kind) hasCost() bool {
	return k == Settle || k.Charges()
}

// Charges reports whether operations of this kind take tokens from a key's bucket or return
// tokens to it. They have a cost, and all but a Lease can have a request id.
func (k Kind) Charges() bool { return k == Take || k == Refund || k == Sync || k.MakesHold() }

// Op is one operation of a batch.
type Op struct {
	Kind      Kind
	Overdraw  bool   // for a Take: charge it even if it is denied
	Policy    int    // index into Batch.Policies; 0 if OnHold
	Cost      int64  // 1 to MaxCost, for Settle and Sync from 0; for a Peek, the cost of the take it asks about (0 means 1)
	Costs     Costs  // replace Cost for the limits that they name; a Settle then keeps the estimate of the others
	Key       string // "" if OnHold
	RequestID string // "" if there is none
	MaxWait   int64  // for a Take: longest wait in milliseconds, 0 to [MaxWait]
	Hold      *Hold  // for the kinds that make a hold or act on one, else nil
	Instance  uint64 // for a Sync: identifies the process that spent the tokens
}

// Session makes a whole batch exactly-once. The state machine stores the reply to (ID, Seq)
// and returns it again for a retry. See section 6.3 of Ongaro's dissertation "Consensus:
// Bridging Theory and Practice" (2014).
//
// For each shard, the sender numbers its batches from 1. Acked tells the state machine which
// replies it can forget. It rejects those batches if they come again.
type Session struct {
	ID    [16]byte
	Seq   uint64 // 0 if the batch has no session
	Acked uint64 // the sender has the replies up to this number; Acked < Seq
}

// PolicyRef names a policy or contains the limits themselves.
type PolicyRef struct {
	Name   string
	Inline []byte // JSON array of limits; nil if there is a name

	// Denied is why the caller must not use the policy, or nil. Package httpapi sets it. It is not
	// encoded.
	Denied *Problem
}

// Batch is a batch whose operations are still encoded. [Batch.All] decodes them.
type Batch struct {
	Atomic   bool
	Session  Session
	Policies []PolicyRef
	N        int    // number of operations
	Ops      []byte // encoded by [AppendOp]

	// Caller identifies who sent the batch to the cluster: a hash of the token's name or of the client
	// address. It is 0 for the nodes themselves.
	Caller uint64

	NoReset bool // the caller must not reset buckets; set by package httpapi, not encoded
}

// Add appends an operation.
func (b *Batch) Add(op Op) {
	b.Ops = AppendOp(b.Ops, op)
	b.N++
}

// Ref returns the index of a policy in b.Policies. It adds the policy if necessary.
func (b *Batch) Ref(name string) int {
	for i := range b.Policies {
		if b.Policies[i].Name == name && b.Policies[i].Inline == nil {
			return i
		}
	}
	b.Policies = append(b.Policies, PolicyRef{Name: name})
	return len(b.Policies) - 1
}

// All iterates over the operations. It panics if an operation is malformed,
// which can't happen after [DecodeBatch] or [Batch.Add].
func (b *Batch) All() iter.Seq2[int, Op] {
	return func(yield func(int, Op) bool) {
		rest := b.Ops
		for i := range b.N {
			op, after, err := DecodeOp(rest)
			if err != nil {
				panic(err)
			}
			rest = after
			if !yield(i, op) {
				return
			}
		}
	}
}

// AppendOp appends op's encoding to dst. The first byte has the kind in bits 0-3. Its other bits say which
// optional fields are present: 4 request id, 5 wait, 6 costs (for a peek: cost). Bit 7 marks a take that
// overdraws. The fields follow:
//
//	 0 take     [costs] policy cost [wait] key [request id]
//	 1 peek     policy [cost] key
//	 2 refund   [costs] policy cost key [request id]
//	 3 reset    policy key
//	 4 reserve  [costs] policy cost key [request id] hold ttl flags
//	 5 commit   [costs] cost hold
//	 6 cancel   hold
//	 7 acquire  [costs] policy cost key [request id] hold ttl
//	 8 renew    hold ttl
//	 9 release  hold
//	10 lease    policy cost key hold ttl need
//	11 sync     policy cost key [request id] instance
//	12 extend   hold ttl
//
// They are encoded like this:
//
//	costs, key, request id  uvarint length, then the bytes
//	policy                  uvarint index into the batch's policies
//	cost                    uvarint; a lease's most tokens, or a sync's spent tokens
//	need                    uvarint, the fewest tokens that are useful
//	wait, ttl               uvarint milliseconds
//	hold                    16 bytes id
//	flags                   u8: 1 cancel on expiry, 2 hold slots
//	instance                u64, little-endian
func AppendOp(dst []byte, op Op) []byte {
	onHold := op.Kind.OnHold()
	peekCost := op.Kind == Peek && op.Cost != 0
	head := byte(op.Kind)
	if op.RequestID != "" && !onHold {
		head |= opRequestID
	}
	if op.MaxWait != 0 {
		head |= opMaxWait
	}
	if peekCost || op.Costs != "" {
		head |= opCost
	}
	if op.Overdraw {
		head |= opOverdraw
	}
	dst = append(dst, head)
	if op.Costs != "" {
		dst = AppendString(dst, string(op.Costs))
	}
	if !onHold {
		dst = binary.AppendUvarint(dst, uint64(op.Policy))
	}
	if op.Kind.hasCost() || peekCost {
		dst = binary.AppendUvarint(dst, uint64(op.Cost))
	}
	if op.MaxWait != 0 {
		dst = binary.AppendUvarint(dst, uint64(op.MaxWait))
	}
	if !onHold {
		dst = AppendString(dst, op.Key)
	}
	if head&opRequestID != 0 {
		dst = AppendString(dst, op.RequestID)
	}
	if op.Kind == Sync {
		return binary.LittleEndian.AppendUint64(dst, op.Instance)
	}
	if onHold || op.Kind.MakesHold() {
		dst = appendHold(dst, &op)
	}
	return dst
}

// DecodeOp decodes the first operation in b and returns the bytes after it. Key and RequestID
// share b's memory. DecodeOp checks only the encoding; use [Op.Check] to check the values.
func DecodeOp(b []byte) (op Op, rest []byte, err error) {
	if len(b) == 0 {
		return op, nil, errShort
	}
	head := b[0]
	b = b[1:]
	op.Kind, op.Overdraw = Kind(head&0x0f), head&opOverdraw != 0
	if head&opCost != 0 && op.Kind.takesCosts() {
		var costs string
		if costs, b, err = CutString(b); err != nil || costs == "" {
			return op, nil, errShort
		}
		op.Costs, head = Costs(costs), head&^opCost
	}
	if op.Kind > Extend || head&(opMaxWait|opOverdraw) != 0 && op.Kind != Take || head&opCost != 0 && op.Kind != Peek {
		return op, nil, fmt.Errorf("unknown operation %#02x", head)
	}
	if op.Kind.OnHold() {
		if head != byte(op.Kind) {
			return op, nil, fmt.Errorf("invalid flags %#02x for a %s", head, op.Kind)
		}
		r := reader{b: b}
		if op.Kind.hasCost() {
			op.Cost = r.number(0, maxNumber)
		}
		op.Hold = r.hold(op.Kind)
		return op, r.b, r.err
	}
	v, n := uvarint(b)
	if n <= 0 || v > MaxBatch {
		return op, nil, errShort
	}
	op.Policy = int(v)
	b = b[n:]
	if op.Kind.hasCost() || head&opCost != 0 {
		v, n = uvarint(b)
		if n <= 0 || v > maxNumber || v == 0 && head&opCost != 0 {
			return op, nil, errShort
		}
		op.Cost = int64(v)
		b = b[n:]
	}
	if head&opMaxWait != 0 {
		v, n = uvarint(b)
		if n <= 0 || v == 0 || v > maxNumber {
			return op, nil, errShort
		}
		op.MaxWait = int64(v)
		b = b[n:]
	}
	if op.Key, b, err = CutString(b); err != nil {
		return op, nil, err
	}
	if head&opRequestID != 0 {
		if op.RequestID, b, err = CutString(b); err != nil {
			return op, nil, err
		}
		if op.RequestID == "" {
			return op, nil, errors.New("empty request id")
		}
	}
	switch {
	case op.Kind.MakesHold():
		r := reader{b: b}
		op.Hold = r.hold(op.Kind)
		b, err = r.b, r.err
	case op.Kind == Sync:
		if len(b) < 8 {
			return op, nil, errShort
		}
		op.Instance, b = binary.LittleEndian.Uint64(b), b[8:]
	}
	return op, b, err
}

// Check returns an [InvalidRequest] problem if a value of the operation is invalid.
func (op *Op) Check() error {
	if op.Costs != "" {
		if err := op.checkCosts(); err != nil {
			return err
		}
	}
	if op.Kind.OnHold() {
		return op.checkOnHold()
	}
	if err := CheckKey(op.Key); err != nil {
		return err
	}
	switch {
	case op.Kind == Sync:
		if op.Cost < 0 || op.Cost > MaxCost {
			return NewProblem(InvalidRequest, "cost is %d; the cost of a sync must be 0 to %d", op.Cost, MaxCost)
		}
	case op.Kind.hasCost() || op.Kind == Peek && op.Cost != 0:
		if err := CheckCost(op.Cost); err != nil {
			return err
		}
	}
	if op.Overdraw && (op.Kind != Take || op.MaxWait != 0) {
		return NewProblem(InvalidRequest, "overdraw is only for takes that don't wait")
	}
	if op.MaxWait != 0 {
		if err := CheckMaxWait(op.MaxWait); err != nil {
			return err
		}
	}
	if op.Kind.MakesHold() {
		if err := op.checkHold(); err != nil {
			return err
		}
	}
	if op.RequestID != "" {
		return CheckRequestID(op.RequestID)
	}
	return nil
}

// AppendBatch appends the whole batch to dst.
func AppendBatch(dst []byte, b *Batch) []byte {
	var flags byte
	if b.Atomic {
		flags |= flagAtomic
	}
	if b.Session.Seq != 0 {
		flags |= flagSession
	}
	if b.Caller != 0 {
		flags |= flagCaller
	}
	dst = append(dst, batchVersion, flags)
	if b.Session.Seq != 0 {
		dst = append(dst, b.Session.ID[:]...)
		dst = binary.AppendUvarint(dst, b.Session.Seq)
		dst = binary.AppendUvarint(dst, b.Session.Acked)
	}
	if b.Caller != 0 {
		dst = binary.LittleEndian.AppendUint64(dst, b.Caller)
	}
	dst = binary.AppendUvarint(dst, uint64(len(b.Policies)))
	for _, p := range b.Policies {
		if p.Inline != nil {
			dst = append(dst, 1)
			dst = AppendBytes(dst, p.Inline)
		} else {
			dst = append(dst, 0)
			dst = AppendString(dst, p.Name)
		}
	}
	dst = binary.AppendUvarint(dst, uint64(b.N))
	return append(dst, b.Ops...)
}

// DecodeBatch decodes a batch and checks its encoding, including all operations. The caller
// must check their values with [Op.Check]. The batch shares body's memory. Errors are
// [InvalidRequest] problems.
func DecodeBatch(body []byte) (*Batch, error) {
	b, err := decodeBatch(body)
	if err != nil {
		return nil, NewProblem(InvalidRequest, "malformed binary batch: %v", err)
	}
	return b, nil
}

func decodeBatch(body []byte) (*Batch, error) {
	r := reader{b: body}
	if v := r.byte(); v != batchVersion && r.err == nil {
		return nil, fmt.Errorf("unsupported version %d; this node uses version %d", v, batchVersion)
	}
	flags := r.byte()
	if flags&^(flagAtomic|flagSession|flagCaller) != 0 {
		return nil, fmt.Errorf("unknown flags %#02x", flags)
	}
	b := &Batch{Atomic: flags&flagAtomic != 0}
	if s := &b.Session; flags&flagSession != 0 {
		r.fixed(s.ID[:])
		s.Seq, s.Acked = r.uvarint(), r.uvarint()
		if s.Acked >= s.Seq && r.err == nil {
			return nil, fmt.Errorf("session sequence number %d is already acknowledged (up to %d)", s.Seq, s.Acked)
		}
	}
	if flags&flagCaller != 0 {
		var caller [8]byte
		r.fixed(caller[:])
		b.Caller = binary.LittleEndian.Uint64(caller[:])
	}
	n := r.number(0, MaxBatch)
	b.Policies = make([]PolicyRef, 0, min(n, 16))
	for range n {
		inline := r.byte()
		s := r.string()
		switch {
		case r.err != nil || inline > 1:
			return nil, errShort
		case inline == 1:
			b.Policies = append(b.Policies, PolicyRef{Inline: []byte(s)})
		default:
			b.Policies = append(b.Policies, PolicyRef{Name: s})
		}
	}
	b.N = int(r.number(1, MaxBatch))
	b.Ops = r.b
	if r.err != nil {
		return nil, r.err
	}
	rest := b.Ops
	for i := range b.N {
		var op Op
		var err error
		if op, rest, err = DecodeOp(rest); err != nil {
			return nil, fmt.Errorf("operation %d: %w", i, err)
		}
		if op.Policy >= len(b.Policies) && !op.Kind.OnHold() {
			return nil, fmt.Errorf("operation %d: no policy %d; the batch has %d", i, op.Policy, len(b.Policies))
		}
	}
	if len(rest) != 0 {
		return nil, fmt.Errorf("%d bytes after the last operation", len(rest))
	}
	return b, nil
}

// uvarint is a faster [binary.Uvarint]: it reads up to 8 bytes at once. The first byte whose
// highest bit is 0 ends the number. Three shifts then join the lower 7 bits of each byte.
func uvarint(b []byte) (uint64, int) {
	if len(b) > 0 && b[0] < 0x80 {
		return uint64(b[0]), 1
	}
	if len(b) >= 8 {
		x := binary.LittleEndian.Uint64(b)
		if stop := ^x & 0x8080808080808080; stop != 0 {
			x &= (stop ^ (stop - 1)) & 0x7f7f7f7f7f7f7f7f
			x = x&0x007f007f007f007f | x&0x7f007f007f007f00>>1
			x = x&0x00003fff00003fff | x&0x3fff00003fff0000>>2
			x = x&0x000000000fffffff | x&0x0fffffff00000000>>4
			return x, bits.TrailingZeros64(stop)/8 + 1
		}
	}
	return binary.Uvarint(b)
}

// AppendString appends the length of s as a uvarint, then s.
func AppendString(dst []byte, s string) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(s)))
	return append(dst, s...)
}

// AppendBytes appends the length of s as a uvarint, then s.
func AppendBytes(dst, s []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(s)))
	return append(dst, s...)
}
