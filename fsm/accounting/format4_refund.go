package accounting

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Up to format 4, a refund without a receipt gives tokens to the limits until they are full, and lowers the current rows. Under an
// override with an action, the limits get nothing. From format 4 on, it does nothing at all if takes record nothing:
// while the policy is off, or the key exempt.
//
// A refund with a receipt undoes one take, whatever the limits say by now:
//
//   - It returns its own cost, but no more than the take's.
//   - It lowers the rows in which the take was recorded. If a reset or a restore has erased the take, it does nothing at all,
//     except that credits return after a reset.
//   - The limits get tokens back as from a cancelled reservation, so a window that has begun since gets none. What an
//     overdraw or a shadow limit hasn't paid comes off first.
//   - If the take was charged to an overflow bucket and the refund isn't, or the other way round, the limits get nothing.
//     Nor do they if a pool was added or removed since, because that gave the key a new bucket.

func (format4) CheckRefund(op *bucket.Op) *api.Problem { return checkKeyOfReceipt(op) }

func (bk format4) Refund(op *bucket.Op, b *bucket.Bucket, given *bucket.PerLimit) (changed bool) {
	*given = bucket.PerLimit{}
	hasWallet := b.Credits.Wallet != nil && !b.Set.Acts
	switch {
	case op.Receipt != "":
		bk.undoTake(op, b, given)
	case !b.Set.Off || !formats.ExemptRefunds.In(bk.store.Format):
		bk.refundCurrent(op, b, given)
	}
	if hasWallet {
		bk.closeWallet(b, bk.openWallet(b)) // what the allowance has got back pays a debt first
	}
	return hasWallet || slices.Max(given[:]) > 0
}

// refundCurrent applies a refund without a receipt.
func (bk format4) refundCurrent(op *bucket.Op, b *bucket.Bucket, given *bucket.PerLimit) {
	s, p := b.Set, op.Price()
	if s.Meters != nil {
		bk.followEdit(b)
		k := bk.currentRowsOf(op, b, store.IsOverflowKey(b.Key))
		for i := range s.Meters {
			bk.ledger.Refund(k, &s.Meters[i], b.At.Wall, p.ForMeter(&s.Meters[i]))
		}
	}
	if s.Acts { // its takes charge nothing, so it would get the tokens of others from the pool
		return
	}
	for i := range s.Limits {
		tokens := p.ForLimit(s, i)
		if b.DrawsOnCredits(i) && b.Credits.Wallet != nil {
			credits := bk.refundCredits(b, tokens)
			given[i], tokens = credits.Given, credits.ForAllowance
		}
		given[i] += b.Refund(i, tokens)
	}
}

// refundCredits is like undoPayment for a refund without a receipt.
func (bk format4) refundCredits(b *bucket.Bucket, tokens int64) bucket.Returned {
	w := bk.openWallet(b)
	usedSinceLastDraw := max(0, b.AllowanceUsed()-w.AllowanceUsed)
	forAllowanceFirst := min(max(0, tokens-w.Debt()), usedSinceLastDraw)
	r := w.Refund(tokens-forAllowanceFirst, b.At.Wall)
	bk.recordFromCredits(b, b.At.Wall, -r.ToGrants)
	bk.closeWallet(b, w)
	return bucket.Returned{Given: r.Total() - r.Gone, ForAllowance: tokens - r.Total()}
}

// undoTake applies a refund with a receipt.
func (bk format4) undoTake(op *bucket.Op, b *bucket.Bucket, given *bucket.PerLimit) {
	c, _ := op.Receipt.Charge() // Op.Check has decoded it
	if bk.wasErased(op, &c) {
		if !bk.wasSalvaged(op, &c) {
			bk.reportErased(op)
			return
		}
		c.Marks, c.AsOverflow = nil, false // those rows are gone, and the sync has chosen others
	}
	s, isOverflow := b.Set, store.IsOverflowKey(b.Key)
	asked, taken := op.Price(), bucket.Price{Cost: c.Cost, Named: c.Costs}
	erased := c.Recorded && bk.undoUsage(op, b, &c)

	credits := bucket.Returned{ForAllowance: api.MaxCost}
	if c.Draws != nil && !isOverflow {
		tokens := min(asked.ForCredits(s), taken.ForCredits(s))
		credits = bk.undoPayment(b, bucket.Payment{Allowance: c.Allowance, Draws: c.Draws}, tokens, c.At, !erased)
		given[max(0, s.CreditLimit)] = credits.Given
	}
	isOtherBucket := (c.Source == wire.FromOverflow) != isOverflow
	if erased || !c.Charged || isOtherBucket {
		return
	}

	// The time of day survives a restore, unlike cluster time. A take that has waited was charged to a later window.
	chargedAt := b.At.Timestamp - uint64(max(0, b.At.Wall-c.At-c.WaitNS))
	for i, name := range s.Names {
		tokens := min(asked.Of(name), taken.Of(name)) - c.Unpaid.Of(name, 0)
		mayHaveHadCredits := s.CreditLimit < 0 && s.Limits[i].Algorithm.Traits().Calendar
		if i == s.CreditLimit || mayHaveHadCredits {
			tokens = min(tokens, credits.ForAllowance)
		}
		if tokens > 0 {
			given[i] += b.UndoCharge(i, tokens, &s.Limits[i], chargedAt)
		}
	}
}

// undoUsage lowers the rows of a receipt. It reports whether the limits no longer count the take.
func (bk format4) undoUsage(op *bucket.Op, b *bucket.Bucket, c *wire.Charge) (erased bool) {
	bk.followEdit(b)
	s, isFromMemory := b.Set, c.Marks == nil
	k := bk.rowsOf(op, isFromMemory && store.IsOverflowKey(b.Key)) // only the shard knows where that was recorded
	if c.AsOverflow {
		k.Name = ""
	}
	poolChanged := c.Pooled != s.Pooled
	undo := func(mt *meter.Meter, row uint32) {
		tokens := min(op.Price().ForMeter(mt), bucket.Price{Cost: c.Cost, Named: c.Costs}.ForMeter(mt))
		if poolChanged && k.Name != "" { // the row is in another account
			row = 0
		}
		erased = bk.undoRow(k, mt, c, row, tokens) || erased
	}

	if isFromMemory {
		for i := range s.Meters {
			undo(&s.Meters[i], 0)
		}
	}
	for _, mark := range c.Marks {
		if mt := bk.meterWithID(k, s, mark.Meter, !poolChanged); mt != nil {
			undo(mt, mark.Row)
		}
	}
	erased = erased || poolChanged
	if erased {
		bk.reportErased(op)
	}
	return erased
}

// undoRow lowers one row. row is its number, or 0 if that is unknown. It reports whether a reset has erased the take.
func (bk format4) undoRow(k ledger.Key, mt *meter.Meter, c *wire.Charge, row uint32, tokens int64) (erased bool) {
	if row == 0 {
		return bk.ledger.Offset(k, mt, c.At, tokens)
	}
	erased = bk.ledger.Undo(k, mt, c.At, row, tokens)
	if erased && c.Source == wire.FromLease {
		bk.ledger.UndoCarried(k, mt.Name, c.At, tokens)
	}
	return erased
}
