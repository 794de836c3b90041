package decide

import (
	"slices"

	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
)

// reset fills a key's limits, including the parked ones, ends its block and its pause, and removes its holds. It also sets its
// current rows to 0. The credits of its reservations return. Spent credits and debts stay. Its warnings can come again.
//
// With KeepUsage, it only fills the limits and ends the pause. The block and the rows stay, and so do reservations, because their commits
// are still usage. They no longer count against any limit. In both cases, a lease may lapse; see [store.Store.EndLease].
func (d *Decider) reset(op *bucket.Op) {
	st, b := d.Store, d.loadOwn(op)
	all := store.SortedByID(st.Holds.Of(op.Set.NameOf(op.Key)))
	cancelled := slices.DeleteFunc(slices.Clone(all), func(h *bucket.Hold) bool { return outlivesReset(h, op) })
	d.Accounts.Cashier().PrepareReset(b, cancelled)

	st.Delete(b)
	st.ForgetParked(b, func(*bucket.Set) bool { return true })
	d.Accounts.ResetWarnings(b)
	d.Accounts.ForgetTurns(b)
	d.Accounts.EndPause(op)
	if !op.KeepUsage {
		d.Accounts.Keeper().Unblock(op.Set, op.Key)
		d.Accounts.Keeper().ResetUsage(op, b, all)
	}
	for _, h := range all {
		d.resetHold(h, op)
	}
	if b.Credits.Debt > 0 { // the new allowance pays it now, because the key may not return in this window
		d.Accounts.Load(b, b.Edition, b.Key, b.Place.Hash)
		d.Accounts.Save(b)
	}
}

// outlivesReset reports whether a hold can still be committed after a reset.
func outlivesReset(h *bucket.Hold, reset *bucket.Op) bool {
	switch h.Kind {
	case wire.Reserve:
		return reset.KeepUsage || h.Budget.Count != 0
	case wire.Lease: // that of a released client counts like a reservation
		return reset.KeepUsage && h.Usage != nil && !h.Usage.Unconfirmed
	}
	return false
}

func (d *Decider) resetHold(h *bucket.Hold, reset *bucket.Op) {
	switch {
	case h.Lapsed:
	case outlivesReset(h, reset):
		d.Store.ReplaceHold(h, func(h *bucket.Hold) {
			h.WasReset = h.WasReset || !h.Uncharged
			h.Uncharged = true
		})
	case h.Kind == wire.Lease:
		d.Store.EndLease(h)
	default:
		d.Store.RemoveHold(h)
	}
}
