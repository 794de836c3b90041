package decide

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
)

// settle ends a reservation or a permit with those of its other budgets. It returns how it ended, with the numbers of the
// budget that ranks highest. final is the final price if by is wire.CommitHold.
func (d *Decider) settle(live *bucket.Hold, by wire.Kind, final bucket.Price) (first *holds.Settled) {
	var best [4]int64
	for _, h := range d.holdsWith(live) {
		ended := holds.Settled{
			ID: h.ID, EndedBy: by, Fingerprint: fingerprintOfHold(h), FinalPrice: final.ID(),
			EndedAt: d.Store.Stamp, Caller: h.Caller,
		}
		if first == nil {
			ended.ID = callersID(h)
		}
		d.Store.RemoveHold(h)
		if h.Kind == wire.Reserve {
			r := d.settleReservation(h, final)
			ended.Committed, ended.Refunded, ended.Charged = r.Committed, r.Refunded, r.Charged
		}
		first = cmp.Or(first, d.Settled.Add(ended))
		if rank := rank(h, &ended); slices.Compare(rank[:], best[:]) > 0 {
			best = rank
			first.Committed, first.Refunded, first.Charged = ended.Committed, ended.Refunded, ended.Charged
		}
	}
	return first
}

// settleReservation applies the final price of a reservation that has been removed to its bucket and to the books.
func (d *Decider) settleReservation(h *bucket.Hold, final bucket.Price) (r wire.HoldResult) {
	switch {
	case !h.Uncharged:
		r = d.settleLevels(h, final)
	case h.WasReset && h.Set.CreditLimit >= 0:
		d.settleAfterReset(h, final)
	}
	return d.recordEnd(h, final, r)
}

// recordEnd records the final price of a hold. If that is billed, it reports the whole cost as committed.
func (d *Decider) recordEnd(h *bucket.Hold, final bucket.Price, r wire.HoldResult) wire.HoldResult {
	if d.Books.Keeper().RecordEnd(h, final) {
		r.Committed = h.StatedCost(final)
	}
	return r
}

// settleLevels changes the charge of a reservation to final.
func (d *Decider) settleLevels(h *bucket.Hold, final bucket.Price) wire.HoldResult {
	// Open reservations don't count toward warn_at. This one counts now, so save the bucket even if its cost is
	// unchanged.
	mayWarn := h.Set.Warnings != nil
	isAsEstimated := h.Costs == "" && final == h.Price()
	if isAsEstimated && !mayWarn {
		return wire.HoldResult{Committed: h.Cost}
	}
	b, settlement := d.loadBucketOf(h), &d.settlement
	credits := d.Books.ReturnUnused(b, h, final)
	b.SettleReservation(h, final, credits, settlement)
	if settlement.Changed || mayWarn || h.Paid.Draws != nil {
		d.Books.PayExtra(b, h, settlement.Due)
		d.Books.AttachCredits(b) // what the allowance has got back pays a debt first
		d.Books.Save(b)
	}
	d.Books.Keeper().NoteChange(b, &settlement.Change)
	return settlement.HoldResult
}

// settleAfterReset settles a reservation that no longer counts against any limit. Its credits are still money.
func (d *Decider) settleAfterReset(h *bucket.Hold, final bucket.Price) {
	b := d.loadBucketOf(h)
	d.Books.ReturnUnused(b, h, final)
	if b.Credits.Open {
		estimate := h.Price().ForCredits(b.Set)
		extra := max(0, final.Instead(b.Set.Names[b.Set.CreditLimit], estimate)-estimate)
		d.Books.PayExtra(b, h, b.Spend(extra))
	}
	d.Books.Save(b)
}

// loadBucketOf loads the bucket that settles a reservation into d.bucket. The set of an action lacks the key's plan, and
// its smaller allowance would waste credits. So then the reservation's own limits apply, until the key's next operation.
func (d *Decider) loadBucketOf(h *bucket.Hold) *bucket.Bucket {
	b := &d.bucket
	d.Books.Load(b, h.Edition, h.Key, h.BucketHash())
	if b.Set.Acts && h.Set.CreditLimit >= 0 {
		d.Books.Load(b, bucket.Edition{Set: h.Set, Revision: b.Revision}, h.Key, h.BucketHash())
	}
	return b
}

// settleLease ends a lease that is not expired. spent is how many of its tokens were spent.
func (d *Decider) settleLease(h *bucket.Hold, spent int64) wire.HoldResult {
	if h.Uncharged {
		d.Store.RemoveHold(h)
		return d.recordEnd(h, bucket.Uniform(spent), wire.HoldResult{})
	}
	b, settlement := &d.bucket, &d.settlement
	d.Books.Load(b, h.Edition, h.Key, h.BucketHash())
	d.Store.RemoveHold(h)
	d.Store.AttachLeases(b)
	b.SettleLease(h, spent, settlement)
	d.Books.Save(b)
	d.Books.Keeper().NoteChange(b, &settlement.Change)
	return d.recordEnd(h, bucket.Uniform(spent), settlement.HoldResult)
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
			d.Books.Save(b)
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
	if h.Expires > d.Store.Stamp && !h.Lapsed {
		return false
	}
	for ; h != nil; h = d.Store.Holds.Get(id) { // it may lapse first
		d.expireLease(h)
	}
	return true
}
