package accounting

import (
	"strings"

	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
)

// recordEstimate counts a hold without paying for it: a lease that is yet to be reported, or any hold of format 4. It may
// shorten a lease.
func (bk *Accounts) recordEstimate(op *bucket.Op, b *bucket.Bucket, h *bucket.Hold) {
	s := b.Set
	if !s.Records() {
		return
	}
	bk.followEdit(b)
	k := bk.rowsOf(op, store.IsOverflowKey(b.Key))
	u := &bucket.HoldUsage{Key: strings.Clone(k.Name), At: b.At.Wall, Unconfirmed: h.Kind == wire.Lease && op.WantsReceipt}
	for i := range s.Meters {
		mt := &s.Meters[i]
		used, unconfirmed := h.Price().ForMeter(mt), int64(0)
		if u.Unconfirmed {
			used, unconfirmed = 0, used
		}
		u.Marks = append(u.Marks, bk.ledger.Record(k, mt, u.At, used, unconfirmed))
	}
	h.Usage = u
	if u.Unconfirmed {
		// It must be over before the next window begins, which would otherwise leave room for it.
		left := bk.windowsOf(s, u.At).End - u.At
		h.Expires = min(h.Expires, bk.store.Timestamp+uint64(max(1, left-1)))
	}
}

// DescribeLease tells a holder when its lease's window ends, and gives it a receipt as a pattern for those of its takes.
func (bk *Accounts) DescribeLease(op *bucket.Op, h *bucket.Hold, res *bucket.Result) {
	if !op.WantsReceipt || !h.IsUnconfirmed() {
		return
	}
	u := h.Usage
	c := wire.Charge{
		Source: wire.FromLease, Charged: !h.Uncharged && !store.IsOverflowKey(h.Key),
		Recorded: true, AsOverflow: u.Key == "", At: u.At, Cost: h.Cost,
	}
	for i, mark := range u.Marks {
		c.Marks = append(c.Marks, wire.Mark{Meter: h.Set.Meters[i].ID, Row: mark.Number})
	}
	res.Receipt, res.Windows = c.Receipt(h.Set.Policy, op.Key), bk.windowsOf(h.Set, u.At)
}

// RecordEnd records the final price of a lease, or of a reservation in format 4. If that is billed, it reports the whole cost
// as committed.
func (bk *Accounts) RecordEnd(h *bucket.Hold, final bucket.Price, r wire.HoldResult) wire.HoldResult {
	if bk.Keeper().RecordEnd(h, final) {
		r.Committed = h.StatedCost(final)
	}
	return r
}

func (lk ledgerKeeper) RecordEnd(h *bucket.Hold, final bucket.Price) (billed bool) {
	if h.IsUnconfirmed() && lk.hasPostings() {
		lk.postLease(h, final.Cost)
		return true
	}
	if h.Usage != nil {
		lk.settleMarked(h, final)
	}
	recordedLater := lk.settleUnmarked(h, final)
	return recordedLater || IsBilled(h)
}

// IsBilled reports whether the whole final cost of h is usage, or may spend credits.
func IsBilled(h *bucket.Hold) bool {
	return h.Usage != nil || h.Set.CreditLimit >= 0 && wasCharged(h)
}

// wasCharged reports whether h was charged when it was made.
func wasCharged(h *bucket.Hold) bool { return !h.Uncharged || h.WasReset }

// correction returns by how much the final price of h exceeds its estimate for a meter.
func correction(h *bucket.Hold, mt *meter.Meter, final bucket.Price) int64 {
	estimate := h.Price().ForMeter(mt)
	return final.Instead(mt.Follows, final.Instead(mt.Name, estimate)) - estimate
}

// settleMarked corrects the rows in which h was recorded.
func (bk *Accounts) settleMarked(h *bucket.Hold, final bucket.Price) {
	u := h.Usage
	k := KeyOf(h.Set, u.Key)
	for i := range h.Set.Meters {
		mt := &h.Set.Meters[i]
		var confirmed int64
		if u.Unconfirmed {
			confirmed = h.Price().ForMeter(mt)
		}
		bk.ledger.Settle(k, mt, u.At, u.Marks[i], confirmed+correction(h, mt, final), -confirmed)
	}
}

// settleUnmarked corrects the meters that got a hold's estimate without a mark: from a tally of format 3, or as part of
// an opening balance. It reports whether there are any.
func (bk *Accounts) settleUnmarked(h *bucket.Hold, final bucket.Price) (found bool) {
	if !wasCharged(h) {
		return false
	}
	s, k := h.Set.Current(), KeyOf(h.Set, h.Key)
	if store.IsOverflowKey(h.Key) {
		k.Name = ""
	}
	stored := bk.store.SetAt(bk.store.Find(s, h.Key, k.Hash))
	if stored != nil && stored.Current().Meters != nil {
		s = stored.Current()
	}
	for i := range s.Meters {
		mt := &s.Meters[i]
		if h.Set.IndexOf(mt.Follows) < 0 || isMarkedFor(h, mt) {
			continue
		}
		at := bk.store.Now().ShiftTo(h.CreatedAt).Wall
		bk.ledger.Settle(k, mt, at, meter.Mark{}, correction(h, mt, final), 0)
		found = true
	}
	return found
}

// isMarkedFor reports whether h was recorded for a meter, or for the limit that it follows.
func isMarkedFor(h *bucket.Hold, mt *meter.Meter) bool {
	return h.Usage != nil && (h.Set.HasMeter(mt.Name) || h.Set.MeterOf(h.Set.IndexOf(mt.Follows)) != nil)
}

// MoveHold tells another shard's accounts that the shard has got a hold. If that is a lease which was recorded in the
// rows that many keys share, its unconfirmed tokens go along, because those rows stay.
func (bk *Accounts) MoveHold(h *bucket.Hold, to *Accounts) {
	if !h.IsUnconfirmed() || h.Usage.Key != "" || h.Set.Pooled {
		return
	}
	u, k := h.Usage, KeyOf(h.Set, "")
	for i := range h.Set.Meters {
		mt := &h.Set.Meters[i]
		tokens := h.Price().ForMeter(mt)
		bk.ledger.Settle(k, mt, u.At, u.Marks[i], 0, -tokens)
		to.ledger.Settle(k, mt, u.At, u.Marks[i], 0, tokens)
	}
}
