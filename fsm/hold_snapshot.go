package fsm

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/codec"
	"github.com/rlstore/rlstore/internal/wire"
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
//	uvarint  age: the stamp of the header minus createdAt
//	uvarint  time from then until it expires, nanoseconds
//	u64      caller, if it has one
//	uvarint  a bit for each shadow limit that it wasn't charged to, if its set has shadow limits
//	         The fields of format 4:
//	uvarint  revision; uvarint a bit for each limit that it can give nothing back to
//	u8       1 it has lapsed, 2 the ledger has recorded it, 4 as unconfirmed, 8 it was reset,
//	         16 it has drawn on credits, 32 it is one of several budgets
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
	flagFormat4        = 128

	flagLapsed      = 1
	flagRecorded    = 2
	flagUnconfirmed = 4
	flagWasReset    = 8
	flagHasDraws    = 16
	flagIsBudget    = 32
)

// sortedByID sorts holds in place.
func sortedByID(all []*hold) []*hold {
	slices.SortFunc(all, func(a, b *hold) int { return bytes.Compare(a.ID[:], b.ID[:]) })
	return all
}

func (c *Capture) writeHolds(numberOfSet []uint32, out *itemWriter) {
	for _, h := range sortedByID(c.holds) {
		flags := codec.FlagIf(h.kind == wire.Acquire, flagPermit) | codec.FlagIf(h.kind == wire.Lease, flagLease) |
			codec.FlagIf(h.cancelOnExpiry, flagCancelOnExpiry) | codec.FlagIf(h.uncharged, flagUncharged) |
			codec.FlagIf(isOverflowKey(h.Key), flagOverflow) | codec.FlagIf(h.caller != 0, flagHasCaller) |
			codec.FlagIf(h.costs != "", flagHasCosts) | codec.FlagIf(c.format >= 4, flagFormat4)
		out.buf = append(append(out.buf, h.ID[:]...), flags)
		if h.costs != "" {
			out.buf = codec.AppendString(out.buf, string(h.costs))
		}
		out.buf = binary.AppendUvarint(out.buf, uint64(numberOfSet[h.set.id]))
		out.buf = codec.AppendString(out.buf, h.Key)
		if isOverflowKey(h.Key) {
			out.buf = binary.LittleEndian.AppendUint64(out.buf, h.keyHash)
		}
		out.buf = binary.AppendUvarint(out.buf, uint64(h.Cost))
		out.buf = binary.AppendUvarint(out.buf, c.stamp-h.createdAt)
		out.buf = binary.AppendUvarint(out.buf, h.Expires-h.createdAt)
		out.buf = codec.AppendUnlessZero(out.buf, h.caller)
		if h.set.shadowLimits != 0 {
			out.buf = binary.AppendUvarint(out.buf, uint64(h.unpaid))
		}
		if c.format >= 4 {
			out.buf = h.appendFormat4(out.buf)
		}
		out.endItem()
	}
	out.flush()
}

func (h *hold) appendFormat4(dst []byte) []byte {
	dst, u := binary.AppendUvarint(binary.AppendUvarint(dst, h.revision), uint64(h.unpaid)), h.usage
	dst = append(dst, codec.FlagIf(h.wasReset, flagWasReset)|codec.FlagIf(u != nil, flagRecorded)|
		codec.FlagIf(h.lapsed, flagLapsed)|codec.FlagIf(u != nil && u.unconfirmed, flagUnconfirmed)|
		codec.FlagIf(h.paid.draws != nil, flagHasDraws)|codec.FlagIf(h.budget.Count != 0, flagIsBudget))
	if h.paid.draws != nil {
		dst = wire.AppendDraws(binary.AppendUvarint(dst, uint64(h.paid.allowance)), h.paid.draws)
	}
	if h.budget.Count != 0 {
		dst = append(dst, h.budget.Index, h.budget.Count)
	}
	if h.countsByWindow() {
		dst = binary.AppendUvarint(dst, uint64(h.wall))
	}
	if u == nil {
		return dst
	}
	dst = binary.AppendUvarint(codec.AppendString(dst, u.key), uint64(u.at))
	for _, mark := range u.marks {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(mark.Number)), uint64(mark.Imports))
	}
	return dst
}

func (h *hold) readFormat4(r *codec.Reader) {
	h.revision, h.unpaid = r.Uvarint(), limitMask(r.Number(0, 1<<maxLimits-1))
	flags := r.Byte()
	if flags&flagHasDraws != 0 {
		h.paid = payment{r.Number(0, api.MaxCost), wire.ReadDraws(r)}
	}
	if flags&flagIsBudget != 0 {
		h.budget = wire.Budget{Index: r.Byte(), Count: uint8(r.Number(2, wire.MaxBudgets))}
		if h.budget.Index >= h.budget.Count || h.kind == wire.Lease {
			r.Fail(codec.ErrMalformed)
		}
	}
	if h.countsByWindow() {
		h.wall = r.Number(0, calendar.MaxTime)
	}
	if h.wasReset = flags&flagWasReset != 0; flags&flagRecorded == 0 {
		return
	}
	h.lapsed = flags&flagLapsed != 0
	u := &holdUsage{key: strings.Clone(r.Text()), at: r.Number(0, calendar.MaxTime), unconfirmed: flags&flagUnconfirmed != 0}
	for range h.set.meters {
		u.marks = append(u.marks, ledger.Mark{Number: uint32(r.Uvarint()), Imports: uint32(r.Uvarint())})
	}
	if h.usage = u; len(u.key) > api.MaxKey {
		r.Fail(codec.ErrMalformed)
	}
}

func (c *Capture) writeSettledHolds(out *itemWriter) {
	for h := range c.settled.All {
		out.buf = h.Append(out.buf, c.stamp)
		out.endItem()
	}
	out.flush()
}

func (sr *snapshotReader) readHold(r *codec.Reader) {
	h := &hold{kind: wire.Reserve}
	copy(h.ID[:], r.Bytes(16))
	flags := r.Byte()
	switch {
	case flags&flagPermit != 0:
		h.kind = wire.Acquire
	case flags&flagLease != 0:
		h.kind = wire.Lease
	}
	h.cancelOnExpiry = flags&flagCancelOnExpiry != 0
	h.uncharged = flags&flagUncharged != 0
	if flags&flagHasCosts != 0 {
		h.costs = wire.Costs(strings.Clone(r.Text()))
	}
	h.set = sr.set(r.Uvarint())
	h.Key = strings.Clone(r.Text())
	h.keyHash = api.Hash(h.Key)
	if flags&flagOverflow != 0 {
		h.keyHash = r.Fixed(8)
	}
	h.Cost = int64(r.Uvarint())
	h.createdAt = sr.state.stamp - r.Uvarint()
	h.Expires = h.createdAt + r.Uvarint()
	h.createdAt -= sr.backupAge
	if flags&flagHasCaller != 0 {
		h.caller = r.Fixed(8)
	}
	if h.set != nil && h.set.shadowLimits != 0 {
		h.unpaid = limitMask(r.Number(0, 1<<maxLimits-1))
	}
	if h.set != nil {
		if h.revision = h.set.ownRevision; flags&flagFormat4 != 0 {
			h.readFormat4(r)
		}
	}
	if r.Err() != nil || !isStorable(h.set, h.Key) || h.ID.Slot() >= api.Slots {
		r.Fail(codec.ErrMalformed)
		return
	}
	sr.state.addHold(h)
}
