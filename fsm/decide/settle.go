package decide

import (
	"slices"

	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
)

// settle ends a reservation or a permit with those of its other budgets. It returns how it ended, with the numbers of the
// budget that ranks highest. final is the final price if by is wire.CommitHold.
func (d *Decider) settle(live *bucket.Hold, by wire.Kind, final bucket.Price) *holds.Settled {
	var all []holds.Settled
	var best [4]int64
	receipts := make(wire.Receipts, live.Budget.Len())
	needsReceipt := false
	for _, h := range d.holdsWith(live) {
		ended := holds.Settled{
			ID: h.ID, EndedBy: by, Fingerprint: fingerprintOfHold(h), FinalPrice: final.ID(),
			EndedAt: d.Store.Timestamp, Caller: h.Caller,
		}
		if all == nil {
			ended.ID = callersID(h)
		}
		d.Store.RemoveHold(h)
		if h.Kind == wire.Reserve {
			var r wire.HoldResult
			r, receipts[h.Budget.Index] = d.Accounts.Cashier().Settle(h, final)
			ended.Committed, ended.Refunded, ended.Charged = r.Committed, r.Refunded, r.Charged
			isShared := h.Set.HasReceipts() || h.Set.Shadow // as for a take; see checkRequest
			needsReceipt = needsReceipt || isShared || h.Budget.Count == 0
		}
		all = append(all, ended)
		if rank := rank(h, &ended); slices.Compare(rank[:], best[:]) > 0 {
			best = rank
			all[0].Committed, all[0].Refunded, all[0].Charged = ended.Committed, ended.Refunded, ended.Charged
		}
	}
	if by == wire.CommitHold && needsReceipt {
		all[0].Receipt = wire.PackReceipts(receipts)
	}
	first := d.Settled.Add(all[0])
	for _, ended := range all[1:] {
		d.Settled.Add(ended)
	}
	return first
}

// settleLease ends a lease that is not expired. spent is how many of its tokens were spent.
func (d *Decider) settleLease(h *bucket.Hold, spent int64) wire.HoldResult {
	if h.Uncharged {
		d.Store.RemoveHold(h)
		return d.Accounts.RecordEnd(h, bucket.Uniform(spent), wire.HoldResult{})
	}
	b, settlement := &d.bucket, &d.settlement
	d.Accounts.Load(b, h.Edition, h.Key, h.BucketHash())
	d.Store.RemoveHold(h)
	d.Store.AttachLeases(b)
	b.SettleLease(h, spent, settlement)
	d.Accounts.Save(b)
	d.Accounts.Keeper().NoteChange(b, &settlement.Change)
	return d.Accounts.RecordEnd(h, bucket.Uniform(spent), settlement.HoldResult)
}

// expireLease ends an expired lease. It first advances the stored bucket past the expiry, because the
// lease's effect on the refill can't be computed once it is gone.
func (d *Decider) expireLease(h *bucket.Hold) {
	st := d.Store
	if !h.Uncharged {
		st.Reports().ExpiredLeaseTokens += uint64(h.Cost)
		b := &bucket.Bucket{Key: h.Key, Place: st.Find(h.Set, h.Key, h.BucketHash())}
		if b.Place.Found && st.Unpack(b, st.Record(b.Place)) == store.Intact {
			st.Advance(b, st.Now())
			b.EndLease(h, h.Cost)
			d.Accounts.Save(b)
		}
	}
	st.EndLease(h)
}

// forgetEndedLease removes the lease with an id if it has expired or lapsed, and reports whether it did.
func (d *Decider) forgetEndedLease(id wire.HoldID) bool {
	h := d.Store.Holds.Get(id)
	if h == nil || h.Kind != wire.Lease {
		return false
	}
	if h.Expires > d.Store.Timestamp && !h.Lapsed {
		return false
	}
	for ; h != nil; h = d.Store.Holds.Get(id) { // it may lapse first
		d.expireLease(h)
	}
	return true
}
