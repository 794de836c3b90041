package fsm

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/codec"
	"github.com/rlstore/rlstore/internal/wire"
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

// untilRestored is the end of a span in the chunks of a restore that hasn't finished.
const untilRestored = calendar.MaxTime

// maxErasedSpans is enough for 16 restores of 64 shards. The oldest spans are forgotten first.
const maxErasedSpans = 1024

// erasedSpans is sorted by time. Captures share it, so it is replaced rather than changed.
type erasedSpans []erasedSpan

func (e erasedSpans) with(more ...erasedSpan) erasedSpans {
	e = slices.DeleteFunc(slices.Concat(e, more), func(s erasedSpan) bool { return s.from >= s.until })
	slices.SortFunc(e, func(a, b erasedSpan) int {
		return cmp.Or(cmp.Compare(a.until, b.until), cmp.Compare(a.from, b.from), cmp.Compare(a.first, b.first), cmp.Compare(a.last, b.last))
	})
	e = slices.Compact(e)
	return e[max(0, len(e)-maxErasedSpans):]
}

// erasedBetween returns the shard's spans, plus the time between two times of day, which are not part of it.
func (m *Machine) erasedBetween(after, until int64) erasedSpans {
	if m.format < 4 {
		return nil
	}
	spans := slices.Clone(m.erased)
	for _, r := range m.owned.ranges(m.shard) {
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

// restoredAt ends the spans of a restore. If it has none, the backup is older than format 4, and so than any receipt.
func (e erasedSpans) restoredAt(wall int64) erasedSpans {
	if len(e) == 0 || e[len(e)-1].until != untilRestored {
		return e.with(erasedSpan{0, api.Slots - 1, 0, wall})
	}
	e = slices.Clone(e)
	for i := range e {
		if e[i].until == untilRestored {
			e[i].until = wall
		}
	}
	return e.with()
}

// wasErased reports whether the take or the lease with charge c, on op's key, is missing from the state.
func (m *Machine) wasErased(op *operation, c *wire.Charge) bool {
	slot := slotIn(ledger.Account{Policy: op.set.policyName, Pooled: c.Pooled}, op.Key)
	return slices.ContainsFunc(m.erased, func(s erasedSpan) bool {
		return s.first <= slot && slot <= s.last && s.from <= c.At && c.At < s.until
	})
}

// reportsErasedLease reports whether the receipt of a sync is that of an erased lease.
func (m *Machine) reportsErasedLease(op *operation) bool {
	c, _ := op.Receipt.Charge() // Op.Check has decoded it
	return op.Receipt.IsFor(op.set.policyName, op.Key) && c.Recorded && m.wasErased(op, &c)
}

// noteSalvaged remembers a sync that was recorded under k, if any of its takes are from an erased time.
func (m *Machine) noteSalvaged(op *operation, k ledger.Key, meters []meter) {
	first, last := op.SpentAt-op.SpentOverNS, min(op.SpentAt, m.moment().Wall)
	if op.SpentAt == 0 || k.Name == "" || len(meters) == 0 || !m.erased.overlaps(first, last) {
		return
	}
	var until int64
	for i := range meters {
		until = max(until, meters[i].WindowAt(last).Until)
	}
	m.ledger.Salvage(k, first, last, until)
}

// wasSalvaged reports whether a sync has reported the erased take with charge c.
func (m *Machine) wasSalvaged(op *operation, c *wire.Charge) bool {
	return c.IsFromMemory() && m.ledger.WasSalvaged(op.set.ledgerKey(op.Key), c.At, c.At)
}

// overlaps reports whether any slot has lost a moment between two times of day, which are included.
func (e erasedSpans) overlaps(first, last int64) bool {
	for i := len(e) - 1; i >= 0 && first < e[i].until; i-- {
		if e[i].from <= last {
			return true
		}
	}
	return false
}

func (e erasedSpans) append(dst []byte) []byte {
	for _, s := range e {
		for _, n := range [...]int64{int64(s.first), int64(s.last), s.from, s.until} {
			dst = binary.AppendUvarint(dst, uint64(n))
		}
	}
	return dst
}

func readErasedSpans(r *codec.Reader) (e erasedSpans) {
	for r.Len() > 0 && r.Err() == nil {
		first, last := uint16(r.Number(0, api.Slots-1)), uint16(r.Number(0, api.Slots-1))
		e = append(e, erasedSpan{first, last, r.Number(0, untilRestored), r.Number(0, untilRestored)})
	}
	return e
}
