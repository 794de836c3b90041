package decide

import (
	"math"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// newHold returns the hold that op asks for on b.
func (d *Decider) newHold(op *bucket.Op, b *bucket.Bucket) *bucket.Hold {
	h := &bucket.Hold{
		Entry: holds.Entry{
			ID: holdID(op), Bucket: b.Set.NameOf(strings.Clone(b.Key)), Cost: op.Cost, Expires: d.expiryAfter(op.Hold.TTLMS),
		},
		Kind: op.Kind, CancelOnExpiry: op.Hold.CancelOnExpiry, Budget: op.Budget,
		Edition: b.Edition, KeyHash: op.KeyHash,
		Costs:     wire.Costs(strings.Clone(string(op.Costs))),
		CreatedAt: b.At.Timestamp, Wall: b.At.Wall, Caller: op.Caller,
	}
	if h.Kind == wire.Reserve && store.IsOverflowKey(b.Key) && formats.SealedReceipts.In(d.Store.Format) {
		h.CallersKey = strings.Clone(op.Key)
	}
	if h.Kind == wire.Lease && b.Set.LeaseTTLMS != 0 {
		h.Expires = min(h.Expires, d.expiryAfter(b.Set.LeaseTTLMS))
	}
	return h
}

// expiryAfter returns the timestamp at which a hold that begins now expires.
func (d *Decider) expiryAfter(ttlMS int64) uint64 {
	now := d.Store.Timestamp
	return now + min(uint64(ttlMS)*bucket.Millisecond, math.MaxUint64-now)
}

// applyToHold applies an operation on an existing hold.
func (d *Decider) applyToHold(op *bucket.Op, res *bucket.Result) *api.Problem {
	if err := op.Check(); err != nil {
		return api.AsProblem(err)
	}
	if slot := op.Hold.ID.Slot(); !d.Store.Owned.Has(slot) {
		return d.errNotOwned(slot)
	}
	live := d.firstHold(op.Hold.ID)
	for live != nil && live.Expires <= d.Store.Timestamp { // a lease may lapse first
		d.ExpireHold(live)
		live = d.firstHold(op.Hold.ID)
	}
	if live == nil {
		return d.applyToSettled(op, res)
	}

	wrongKind := (live.Kind == wire.Acquire) != op.Kind.ActsOnPermit()
	needsReservation := op.Kind == wire.RenewReservation || op.Costs != ""
	switch {
	case wrongKind, live.Kind == wire.Lease && needsReservation:
		return errUnknownHold(op)
	case op.Kind == wire.RenewPermit, op.Kind == wire.RenewReservation:
		for _, h := range d.holdsWith(live) {
			d.Store.ReplaceHold(h, func(h *bucket.Hold) { h.Expires = d.expiryAfter(op.Hold.TTLMS) })
		}
		res.Status = wire.StatusRenewed
	case live.Kind == wire.Lease:
		res.Status, res.HoldResult = wire.StatusSettled, d.settleLease(live, op.Cost)
	default:
		if problem := d.checkFinalPrice(op, live); problem != nil {
			return problem
		}
		reportSettled(op, res, d.settle(live, op.Kind, op.Price()))
	}
	return nil
}

// checkFinalPrice returns a problem if the price of op doesn't suit the reservation that it settles.
func (d *Decider) checkFinalPrice(op *bucket.Op, live *bucket.Hold) *api.Problem {
	if live.Costs != "" && op.Cost != 0 {
		return bucket.Invalidf("the reservation has a cost per limit, so commit it with costs")
	}
	if op.Costs == "" {
		return nil
	}
	var sets []*bucket.Set
	for _, h := range d.holdsWith(live) {
		sets = append(sets, h.Set)
	}
	if len(sets) < int(live.Budget.Count) { // a purge has removed a budget, whose limits the costs may name
		return nil
	}
	return bucket.CheckNames(op.Costs, live.Costs, sets...)
}

// applyToSettled applies an operation to a hold that has ended. It succeeds only if it repeats the operation
// that ended the hold.
func (d *Decider) applyToSettled(op *bucket.Op, res *bucket.Result) *api.Problem {
	ended := d.Settled.Find(op.Hold.ID, d.Store.Timestamp)
	if ended == nil || ended.IsPermit() != op.Kind.ActsOnPermit() {
		return errUnknownHold(op)
	}
	hasOtherPrice := op.Kind == wire.CommitHold && ended.FinalPrice != op.Price().ID()
	if ended.EndedBy != op.Kind || hasOtherPrice {
		return api.NewProblem(api.AlreadySettled, "%s", ended)
	}
	reportSettled(op, res, ended)
	res.Duplicate = true
	return nil
}

func errUnknownHold(op *bucket.Op) *api.Problem {
	return api.NewProblem(api.NotFound,
		"%s is unknown: it never existed, it ended long ago, or its bucket was reset", op.Subject())
}

// reportSettled writes the outcome of a settled hold to res.
func reportSettled(op *bucket.Op, res *bucket.Result, ended *holds.Settled) {
	if ended.IsPermit() {
		res.Status = wire.StatusReleased
		return
	}
	res.Status = wire.StatusSettled
	res.HoldResult = wire.HoldResult{Committed: ended.Committed, Refunded: ended.Refunded, Charged: ended.Charged}
	res.Receipt = ended.Receipt
	res.FitTo(op)
}

// ExpireHold settles a hold that has expired.
func (d *Decider) ExpireHold(h *bucket.Hold) {
	switch {
	case h.Kind == wire.Lease:
		d.expireLease(h)
	case h.Kind == wire.Acquire:
		d.settle(h, wire.ReleasePermit, bucket.Price{}).Expired = true
	case h.CancelOnExpiry:
		d.settle(h, wire.CancelReservation, bucket.Price{}).Expired = true
	default:
		d.settle(h, wire.CommitHold, h.Price()).Expired = true
	}
}
