package accounting

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/codec"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// A restore, a recovery or a loss of power erases what came after a shard's last saved entry, but callers still have
// their receipts and leases from that time. So from format 4 on, a shard remembers the times of day that were erased:
//
//   - A refund with a receipt from such a time does nothing, unless its take was from memory and a later sync has
//     reported it.
//   - A sync with the receipt of a lease counts only if it is from such a time. The shard doesn't know that lease, so it
//     hasn't been charged, and no commit can have reported it.
//
// Each saved shard ends at another moment. Every restored shard gets the spans of all of them, because a key moves to
// another shard when its policy gains or loses a pool.

// erasedSpan is a time that is missing from the state of some slots.
type erasedSpan struct {
	first, last uint16 // slots
	from, until int64  // times of day; until is not part of it
}

// UntilRestored is the end of a span in the chunks of a restore that hasn't finished.
const UntilRestored = calendar.MaxTime

// maxErasedSpans is enough for 16 restores of 64 shards. The oldest spans are forgotten first.
const maxErasedSpans = 1024

// ErasedSpans is sorted by time. Captures share it, so it is replaced rather than changed.
type ErasedSpans []erasedSpan

func (e ErasedSpans) with(more ...erasedSpan) ErasedSpans {
	e = slices.DeleteFunc(slices.Concat(e, more), func(s erasedSpan) bool { return s.from >= s.until })
	slices.SortFunc(e, func(a, b erasedSpan) int {
		byTime := cmp.Or(cmp.Compare(a.until, b.until), cmp.Compare(a.from, b.from))
		return cmp.Or(byTime, cmp.Compare(a.first, b.first), cmp.Compare(a.last, b.last))
	})
	e = slices.Compact(e)
	return e[max(0, len(e)-maxErasedSpans):]
}

// ErasedBetween returns the shard's spans, plus the time between two times of day, which are not part of it.
func (bk *Accounts) ErasedBetween(after, until int64) ErasedSpans {
	if !formats.ErasedSpans.In(bk.store.Format) {
		return nil
	}
	spans := slices.Clone(bk.Erased)
	for _, r := range bk.store.Owned.Ranges(0) {
		s := erasedSpan{r.From, r.To, after + 1, until}
		adjoins := func(o erasedSpan) bool { return o.first == s.first && o.last == s.last && o.until == s.from }
		if i := slices.IndexFunc(spans, adjoins); i >= 0 {
			spans[i].until = max(s.from, until)
		} else {
			spans = append(spans, s)
		}
	}
	return spans.with()
}

// RestoredAt ends the spans of a restore. If it has none, the backup is older than format 4, and so than any receipt.
func (e ErasedSpans) RestoredAt(wall int64) ErasedSpans {
	if len(e) == 0 || e[len(e)-1].until != UntilRestored {
		return e.with(erasedSpan{0, api.Slots - 1, 0, wall})
	}
	e = slices.Clone(e)
	for i := range e {
		if e[i].until == UntilRestored {
			e[i].until = wall
		}
	}
	return e.with()
}

// wasErased reports whether the take or the lease with charge c, on op's key, is missing from the state.
func (bk *Accounts) wasErased(op *bucket.Op, c *wire.Charge) bool {
	slot := SlotOf(ledger.Account{Policy: op.Set.Policy, Pooled: c.Pooled}, op.Key)
	return slices.ContainsFunc(bk.Erased, func(s erasedSpan) bool {
		hasSlot := s.first <= slot && slot <= s.last
		return hasSlot && s.from <= c.At && c.At < s.until
	})
}

// ReportsErasedLease reports whether the receipt of a sync is that of an erased lease.
func (bk *Accounts) ReportsErasedLease(op *bucket.Op) bool {
	c, _ := op.Receipt.Charge() // Op.Check has decoded it
	return op.Receipt.IsFor(op.Set.Policy, op.Key) && c.Recorded && bk.wasErased(op, &c)
}

// noteSalvaged remembers a sync that was recorded under k, if any of its takes are from an erased time.
func (bk *Accounts) noteSalvaged(op *bucket.Op, k ledger.Key, meters []meter.Meter) {
	first, last := op.SpentAt-op.SpentOverNS, min(op.SpentAt, bk.store.Now().Wall)
	if op.SpentAt == 0 || k.Name == "" || !bk.Erased.overlaps(first, last) {
		return
	}
	var until int64
	for i := range meters {
		until = max(until, meters[i].WindowAt(last).Until)
	}
	bk.ledger.Salvage(k, first, last, until)
}

// wasSalvaged reports whether a sync has reported the erased take with charge c.
func (bk *Accounts) wasSalvaged(op *bucket.Op, c *wire.Charge) bool {
	return c.IsFromMemory() && bk.ledger.WasSalvaged(KeyOf(op.Set, op.Key), c.At, c.At)
}

// overlaps reports whether any slot has lost a moment between two times of day, which are included.
func (e ErasedSpans) overlaps(first, last int64) bool {
	for i := len(e) - 1; i >= 0 && first < e[i].until; i-- {
		if e[i].from <= last {
			return true
		}
	}
	return false
}

// Append appends the spans as a snapshot has them; each: uvarint first slot, last slot, from, until.
func (e ErasedSpans) Append(dst []byte) []byte {
	for _, s := range e {
		for _, n := range [...]int64{int64(s.first), int64(s.last), s.from, s.until} {
			dst = binary.AppendUvarint(dst, uint64(n))
		}
	}
	return dst
}

// Read returns e with the spans that Append has written.
func (e ErasedSpans) Read(r *codec.Reader) ErasedSpans {
	var more []erasedSpan
	for r.Len() > 0 && r.Err() == nil {
		first, last := uint16(r.Number(0, api.Slots-1)), uint16(r.Number(0, api.Slots-1))
		more = append(more, erasedSpan{first, last, r.Number(0, UntilRestored), r.Number(0, UntilRestored)})
	}
	return e.with(more...)
}
