package oracle

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/rlstore/rlstore/internal/wire"
)

// This decoder follows the documentation of the header in package fsm/header, of entries in fsm/entry.go, of
// operations in internal/wire/op.go, and of limits in internal/wire/setinfo_encoding.go.
// It shares no code with the decoders of the store.

// The kinds of entries.
const (
	entryOps    = 1
	entryOwn    = 2
	entryTick   = 3
	entryClock  = 4
	entryMemory = 5

	entryCatalog = 64 // all changes of the catalog
)

const (
	maxBatch  = 10_000 // operations of a batch
	slotCount = 4096
)

// logEntry is a decoded entry. Its kind decides which of the last fields are set.
type logEntry struct {
	kind    byte
	stamp   uint64
	batches []logBatch
	own     []slotRange
	offset  int64 // of the leader's wall clock
	memory  int64 // the limit for buckets
	body    []byte
}

// logBatch is what one caller sent to one shard.
type logBatch struct {
	atomic bool
	// session is set if seq is above 0.
	session    [16]byte
	seq, acked uint64
	caller     uint64
	ops        []Op
}

// Op is an operation in a log.
type Op struct {
	Kind           wire.Kind
	Set            *Set // has no limits if the operation acts on a hold
	Key            string
	Cost           int64
	RequestID      string
	Hold           [16]byte // id of the hold that it creates or acts on, if any
	TTL            int64    // lifetime of the hold, in milliseconds
	Need           int64    // of a lease
	CancelOnExpiry bool     // of a reservation

	costs       string // per limit; see [Price]
	maxWait     int64  // milliseconds that a take may wait
	mayBePermit bool   // the reservation may count against a concurrency limit
	overdraw    bool
	caller      uint64 // request ids are scoped by caller
	overflowed  bool   // the machine found no room for a new bucket; see [Shard.Overflowed]
}

// renews reports whether the operation gives an existing hold a new TTL.
func (op *Op) renews() bool { return op.Kind == wire.RenewPermit || op.Kind == wire.RenewReservation }

func (op *Op) actsOnPermit() bool {
	return op.Kind == wire.RenewPermit || op.Kind == wire.ReleasePermit
}

type slotRange struct {
	from, to uint16
	shard    uint32
}

// cursor reads fields from the start of b. If one doesn't fit, bad is set, and all later fields are 0.
type cursor struct {
	b   []byte
	bad bool
}

// bytes reads n bytes.
func (c *cursor) bytes(n uint64) []byte {
	if n > uint64(len(c.b)) {
		c.b, c.bad = nil, true
		return nil
	}
	v := c.b[:n]
	c.b = c.b[n:]
	return v
}

func (c *cursor) fixed(n uint64) uint64 {
	var v uint64
	for i, x := range c.bytes(n) {
		v |= uint64(x) << (8 * i)
	}
	return v
}

func (c *cursor) uvarint() uint64 {
	v, n := binary.Uvarint(c.b)
	if n <= 0 {
		c.b, c.bad = nil, true
		return 0
	}
	c.b = c.b[n:]
	return v
}

func (c *cursor) text() string { return string(c.bytes(c.uvarint())) }

// positive reads a number that must fit into an int64.
func (c *cursor) positive() int64 {
	v := c.uvarint()
	if v > 1<<62 {
		c.b, c.bad = nil, true
		return 0
	}
	return int64(v)
}

var (
	errTruncated = errors.New("it ends too early, or a number is out of range")
	castagnoli   = crc32.MakeTable(crc32.Castagnoli)
	errTrailing  = errors.New("bytes follow its end")
	errNoBatches = errors.New("it has no batches")
)

// decode reads an entry. sets caches the limits of earlier entries, by their encoding.
func decode(data []byte, sets map[string]*Set) (*logEntry, error) {
	c := cursor{b: data}
	version, kind := c.fixed(1), byte(c.fixed(1))
	reserved, sum := c.fixed(2), uint32(c.fixed(4))
	stamp := c.fixed(8)
	switch {
	case c.bad:
		return nil, fmt.Errorf("it has %d bytes, fewer than the header", len(data))
	case version != 1:
		return nil, fmt.Errorf("its version is %d", version)
	case reserved != 0:
		return nil, fmt.Errorf("its reserved bytes are %#x", reserved)
	}
	without := append(append(make([]byte, 0, len(data)), data[:4]...), data[8:]...)
	if got := crc32.Checksum(without, castagnoli); got != sum {
		return nil, fmt.Errorf("its checksum is %08x, its bytes give %08x", sum, got)
	}
	e := &logEntry{kind: kind, stamp: stamp}
	var err error
	switch kind {
	case entryOps:
		e.batches, err = decodeOps(&c, sets)
	case entryOwn:
		e.own, err = decodeOwn(&c)
	case entryTick:
	case entryClock:
		e.offset = int64(c.fixed(8))
		if e.offset <= -maxWall || e.offset >= maxWall {
			return nil, errTruncated
		}
	case entryMemory:
		e.memory = c.positive()
	case entryCatalog:
		e.body, c.b = c.b, nil
	default:
		return nil, fmt.Errorf("its kind is %d", kind)
	}
	switch {
	case err != nil:
		return nil, err
	case c.bad:
		return nil, errTruncated
	case len(c.b) > 0:
		return nil, errTrailing
	}
	return e, nil
}

func decodeOps(c *cursor, sets map[string]*Set) ([]logBatch, error) {
	count := c.uvarint()
	if count > uint64(len(c.b)) {
		return nil, errTruncated
	}
	table := make([]*Set, 0, count)
	for range count {
		raw := c.bytes(c.uvarint())
		set := sets[string(raw)]
		if set == nil {
			var err error
			if set, err = decodeSet(raw); err != nil {
				return nil, fmt.Errorf("set %d: %w", len(table), err)
			}
			sets[string(raw)] = set
		}
		table = append(table, set)
	}
	var batches []logBatch
	for len(c.b) > 0 {
		in, err := decodeBatch(c, table)
		if err != nil {
			return nil, fmt.Errorf("batch %d: %w", len(batches), err)
		}
		batches = append(batches, in)
	}
	if len(batches) == 0 && !c.bad {
		return nil, errNoBatches
	}
	return batches, nil
}

func decodeBatch(c *cursor, table []*Set) (in logBatch, err error) {
	flags := c.fixed(1)
	in.atomic = flags&1 != 0
	if flags > 7 {
		return in, fmt.Errorf("its flags are %#x", flags)
	}
	if flags&2 != 0 {
		copy(in.session[:], c.bytes(16))
		in.seq, in.acked = c.uvarint(), c.uvarint()
		if in.acked >= in.seq {
			return in, fmt.Errorf("its number in the session is %d, with %d acknowledged", in.seq, in.acked)
		}
	}
	if flags&4 != 0 {
		in.caller = c.fixed(8)
	}
	n := c.uvarint()
	if n > uint64(len(c.b)) {
		return in, errTruncated
	}
	sets := make([]*Set, n)
	for i := range sets {
		at := c.uvarint()
		if at >= uint64(len(table)) {
			return in, fmt.Errorf("it names set %d of %d", at, len(table))
		}
		sets[i] = table[at]
	}
	count := c.uvarint()
	if count < 1 || count > maxBatch {
		return in, fmt.Errorf("it has %d operations", count)
	}
	body := cursor{b: c.bytes(c.uvarint())}
	for len(body.b) > 0 && uint64(len(in.ops)) < count {
		op, err := decodeOp(&body, sets)
		if err != nil {
			return in, fmt.Errorf("operation %d: %w", len(in.ops), err)
		}
		op.caller = in.caller
		in.ops = append(in.ops, op)
	}
	if c.bad || uint64(len(in.ops)) != count || len(body.b) != 0 {
		return in, errTruncated
	}
	return in, nil
}

func decodeOp(c *cursor, sets []*Set) (op Op, err error) {
	head := c.fixed(1)
	op.Kind = wire.Kind(head & 0x0f)
	if op.Kind > wire.RenewReservation || head&0xa0 != 0 && op.Kind != wire.Take {
		return op, fmt.Errorf("its first byte is %#x", head)
	}
	if head&0x40 != 0 && op.Kind != wire.Peek {
		op.costs, head = c.text(), head&^0x40
		if op.costs == "" || !slices.Contains([]wire.Kind{wire.Take, wire.Refund, wire.Reserve, wire.CommitReservation, wire.Acquire}, op.Kind) {
			return op, fmt.Errorf("it is a %s with the costs %q", op.Kind, op.costs)
		}
	}
	if op.Kind.ActsOnHold() {
		return decodeHoldOp(c, head, op)
	}
	at := c.uvarint()
	if at >= uint64(len(sets)) {
		return op, fmt.Errorf("it names policy %d of %d", at, len(sets))
	}
	op.Set, op.overdraw = sets[at], head&0x80 != 0
	if op.Kind != wire.Peek && op.Kind != wire.Reset || head&0x40 != 0 {
		op.Cost = c.positive()
	}
	if head&0x20 != 0 {
		op.maxWait = c.positive()
		if op.maxWait == 0 {
			return op, errTruncated
		}
	}
	op.Key = c.text()
	if head&0x10 != 0 {
		op.RequestID = c.text()
		if op.RequestID == "" {
			return op, errTruncated
		}
	}
	if op.Kind.MakesHold() {
		copy(op.Hold[:], c.bytes(16))
		op.TTL = c.positive()
	}
	switch op.Kind {
	case wire.Reserve:
		flags := c.fixed(1)
		op.CancelOnExpiry, op.mayBePermit = flags&1 != 0, flags&2 != 0
		c.bad = c.bad || flags > 3
	case wire.Lease:
		op.Need = c.positive()
	case wire.Sync:
		c.fixed(8) // the process that spent the tokens
	}
	if c.bad {
		return op, errTruncated
	}
	return op, nil
}

// noLimits is the set of operations without limits.
var noLimits = &Set{}

// decodeHoldOp reads an operation on an existing hold.
func decodeHoldOp(c *cursor, head uint64, op Op) (Op, error) {
	op.Set = noLimits
	if head&^0x0f != 0 {
		return op, fmt.Errorf("its first byte is %#x", head)
	}
	if op.Kind == wire.CommitReservation {
		op.Cost = c.positive()
	}
	copy(op.Hold[:], c.bytes(16))
	if op.renews() {
		op.TTL = c.positive()
	}
	if c.bad {
		return op, errTruncated
	}
	return op, nil
}

// decodeOwn reads the body of a slot ownership entry.
func decodeOwn(c *cursor) (ranges []slotRange, err error) {
	c.uvarint() // version of the slot map
	for range min(c.uvarint(), slotCount+1) {
		r := slotRange{from: uint16(c.fixed(2)), to: uint16(c.fixed(2)), shard: uint32(c.fixed(4))}
		if r.from > r.to || r.to >= slotCount {
			return nil, fmt.Errorf("it has the slots %d to %d", r.from, r.to)
		}
		ranges = append(ranges, r)
	}
	return ranges, nil
}
