package store

import (
	"encoding/binary"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/codec"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// A hold in a snapshot:
//
//	16 bytes id
//	u8       flags: 1 a permit, 2 a reservation that is cancelled when it
//	         expires, 4 uncharged, 8 a lease, 16 it uses an overflow bucket,
//	         32 it has a caller, 64 it has costs, 128 it has the fields of format 4
//	uvarint  length of the costs, and their bytes, if it has any
//	uvarint  number of its set
//	uvarint  length of the key, and its bytes
//	u64      hash of the key that the caller asked for, if it uses an overflow bucket
//	uvarint  cost
//	uvarint  age: the timestamp of the header minus createdAt
//	uvarint  time from then until it expires, nanoseconds
//	u64      caller, if it has one
//	uvarint  a bit for each shadow limit that it wasn't charged to, if its set has shadow limits
//	         The fields of format 4:
//	uvarint  revision; uvarint a bit for each limit that it can give nothing back to
//	u8       1 it has lapsed, 2 the ledger has recorded it, 4 as unconfirmed, 8 it was reset,
//	         16 it has drawn on credits, 32 it is one of several budgets; from format 5 on: 64 it was
//	         recorded with priority, 128 it has the key that the caller asked for
//	         if it has that key: uvarint length, key
//	         if it has drawn: uvarint tokens from the allowance; the draws of wire.AppendDraws
//	         if it is a budget: u8 index, u8 count
//	         if its set has type 12 and warnings: uvarint time of day
//	         if recorded: uvarint length, key; uvarint time of day; for each meter of its set, uvarint number
//	         of the row, uvarint its imports
const (
	flagPermit         = 1
	flagCancelOnExpiry = 2
	flagUncharged      = 4
	flagLease          = 8
	flagOverflow       = 16
	flagHasCaller      = 32
	flagHasCosts       = 64
	flagExtended       = 128

	flagLapsed      = 1
	flagRecorded    = 2
	flagUnconfirmed = 4
	flagWasReset    = 8
	flagHasDraws    = 16
	flagIsBudget    = 32
	flagPriority    = 64
	flagCallersKey  = 128
)

// WriteHolds passes each hold to write, sorted by id. The bytes are valid only during the call.
func (c *Capture) WriteHolds(write func(item []byte)) {
	var buf []byte
	for _, h := range SortedByID(c.holds) {
		buf = c.appendHold(buf[:0], h)
		write(buf)
	}
}

func (c *Capture) appendHold(dst []byte, h *bucket.Hold) []byte {
	isExtended := formats.Ledger.In(c.Format)
	dst = append(dst, h.ID[:]...)
	dst = append(dst, codec.FlagIf(h.Kind == wire.Acquire, flagPermit)|
		codec.FlagIf(h.CancelOnExpiry, flagCancelOnExpiry)|
		codec.FlagIf(h.Uncharged, flagUncharged)|
		codec.FlagIf(h.Kind == wire.Lease, flagLease)|
		codec.FlagIf(IsOverflowKey(h.Key), flagOverflow)|
		codec.FlagIf(h.Caller != 0, flagHasCaller)|
		codec.FlagIf(h.Costs != "", flagHasCosts)|
		codec.FlagIf(isExtended, flagExtended))
	if h.Costs != "" {
		dst = codec.AppendString(dst, string(h.Costs))
	}
	dst = binary.AppendUvarint(dst, uint64(c.numbers[h.Set.ID]))
	dst = codec.AppendString(dst, h.Key)
	if IsOverflowKey(h.Key) {
		dst = binary.LittleEndian.AppendUint64(dst, h.KeyHash)
	}
	dst = binary.AppendUvarint(dst, uint64(h.Cost))
	dst = binary.AppendUvarint(dst, c.Timestamp-h.CreatedAt)
	dst = binary.AppendUvarint(dst, h.Expires-h.CreatedAt)
	dst = codec.AppendUnlessZero(dst, h.Caller)
	if h.Set.ShadowLimits != 0 {
		dst = binary.AppendUvarint(dst, uint64(h.Unpaid))
	}
	if isExtended {
		dst = appendExtension(dst, h)
	}
	return dst
}

// appendExtension appends the fields of format 4.
func appendExtension(dst []byte, h *bucket.Hold) []byte {
	dst = binary.AppendUvarint(dst, h.Revision)
	dst = binary.AppendUvarint(dst, uint64(h.Unpaid))
	dst = append(dst, codec.FlagIf(h.Lapsed, flagLapsed)|
		codec.FlagIf(h.Usage != nil, flagRecorded)|
		codec.FlagIf(h.IsUnconfirmed(), flagUnconfirmed)|
		codec.FlagIf(h.WasReset, flagWasReset)|
		codec.FlagIf(h.Paid.Draws != nil, flagHasDraws)|
		codec.FlagIf(h.Budget.Count != 0, flagIsBudget)|
		codec.FlagIf(h.Usage != nil && h.Usage.Priority, flagPriority)|
		codec.FlagIf(h.CallersKey != "", flagCallersKey))
	if h.CallersKey != "" {
		dst = codec.AppendString(dst, h.CallersKey)
	}
	if h.Paid.Draws != nil {
		dst = binary.AppendUvarint(dst, uint64(h.Paid.Allowance))
		dst = wire.AppendDraws(dst, h.Paid.Draws)
	}
	if h.Budget.Count != 0 {
		dst = append(dst, h.Budget.Index, h.Budget.Count)
	}
	if h.CountsByWindow() {
		dst = binary.AppendUvarint(dst, uint64(h.Wall))
	}
	if u := h.Usage; u != nil {
		dst = codec.AppendString(dst, u.Key)
		dst = binary.AppendUvarint(dst, uint64(u.At))
		for _, mark := range u.Marks {
			dst = binary.AppendUvarint(dst, uint64(mark.Number))
			dst = binary.AppendUvarint(dst, uint64(mark.Imports))
		}
	}
	return dst
}

// ReadHold adds a hold that [Capture.WriteHolds] has written. It counts as older by some nanoseconds.
func (sr *Reader) ReadHold(r *codec.Reader, olderBy uint64) {
	h := &bucket.Hold{Kind: wire.Reserve}
	copy(h.ID[:], r.Bytes(16))
	flags := r.Byte()
	switch {
	case flags&flagPermit != 0:
		h.Kind = wire.Acquire
	case flags&flagLease != 0:
		h.Kind = wire.Lease
	}
	h.CancelOnExpiry = flags&flagCancelOnExpiry != 0
	h.Uncharged = flags&flagUncharged != 0
	if flags&flagHasCosts != 0 {
		h.Costs = wire.Costs(strings.Clone(r.Text()))
	}
	h.Set = sr.set(r.Uvarint())
	h.Key = strings.Clone(r.Text())
	if !isStorable(h.Set, h.Key) || h.ID.Slot() >= api.Slots {
		r.Fail(codec.ErrMalformed)
		return
	}
	h.KeyHash = api.Hash(h.Key)
	if flags&flagOverflow != 0 {
		h.KeyHash = r.Fixed(8)
	}
	h.Cost = int64(r.Uvarint())
	h.CreatedAt = sr.Store.Timestamp - r.Uvarint()
	h.Expires = h.CreatedAt + r.Uvarint()
	h.CreatedAt -= olderBy
	if flags&flagHasCaller != 0 {
		h.Caller = r.Fixed(8)
	}
	if h.Set.ShadowLimits != 0 {
		h.Unpaid = readMask(r)
	}
	h.Revision = h.Set.OwnRevision
	if flags&flagExtended != 0 {
		readExtension(r, h)
	}
	if r.Err() == nil {
		sr.Store.AddHold(h)
	}
}

func readMask(r *codec.Reader) bucket.LimitMask {
	return bucket.LimitMask(r.Number(0, 1<<bucket.MaxLimits-1))
}

func readExtension(r *codec.Reader, h *bucket.Hold) {
	h.Revision, h.Unpaid = r.Uvarint(), readMask(r)
	flags := r.Byte()
	if !formats.Postings.In(h.Set.Format) {
		flags &^= flagPriority | flagCallersKey
	}
	h.WasReset = flags&flagWasReset != 0
	if flags&flagCallersKey != 0 {
		h.CallersKey = strings.Clone(r.Text())
	}
	if flags&flagHasDraws != 0 {
		h.Paid = bucket.Payment{Allowance: r.Number(0, api.MaxCost), Draws: wire.ReadDraws(r)}
	}
	if flags&flagIsBudget != 0 {
		h.Budget = wire.Budget{Index: r.Byte(), Count: uint8(r.Number(2, wire.MaxBudgets))}
		if h.Budget.Index >= h.Budget.Count || h.Kind == wire.Lease {
			r.Fail(codec.ErrMalformed)
		}
	}
	if h.CountsByWindow() {
		h.Wall = r.Number(0, calendar.MaxTime)
	}
	if flags&flagRecorded == 0 {
		return
	}
	h.Lapsed = flags&flagLapsed != 0
	h.Usage = &bucket.HoldUsage{
		Key:         strings.Clone(r.Text()),
		At:          r.Number(0, calendar.MaxTime),
		Unconfirmed: flags&flagUnconfirmed != 0,
		Priority:    flags&flagPriority != 0,
	}
	for range h.Set.Meters {
		h.Usage.Marks = append(h.Usage.Marks, meter.Mark{Number: uint32(r.Uvarint()), Imports: uint32(r.Uvarint())})
	}
	if len(h.Usage.Key) > api.MaxKey {
		r.Fail(codec.ErrMalformed)
	}
}
