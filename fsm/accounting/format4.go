package accounting

import (
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/wire"
)

// format4 is the [Cashier] of formats 1 to 4. Nothing in it may change: replicas of released versions apply the same logs.
//
// There, the limits move credits, and the rows record usage beside them. A receipt or a reservation lists its draws. Formats 1 to
// 3 have neither meters nor credits, so for them it only changes levels.
type format4 struct{ *Accounts }

func (bk format4) PayTake(_ *bucket.Op, b *bucket.Bucket, t *Take, _ *bucket.Result) {
	if t.Verdict.Due > 0 {
		bk.pay(b, &t.Verdict, &t.Payment)
	}
}

func (bk format4) RecordHold(op *bucket.Op, b *bucket.Bucket, t *Take, h *bucket.Hold) {
	bk.recordEstimate(op, b, h)
	if t.Verdict.Due > 0 {
		var paid bucket.Payment
		bk.pay(b, &t.Verdict, &paid)
		if h.Kind == wire.Reserve {
			h.Paid = paid
		}
	}
}

func (bk format4) Settle(h *bucket.Hold, final bucket.Price) (r wire.HoldResult, _ wire.Receipt) {
	switch {
	case !h.Uncharged:
		r = bk.settleLevels(h, final)
	case h.WasReset && h.Set.CreditLimit >= 0:
		bk.settleAfterReset(h, final)
	}
	return bk.RecordEnd(h, final, r), ""
}

// settleLevels changes the charge of a reservation to final.
func (bk format4) settleLevels(h *bucket.Hold, final bucket.Price) wire.HoldResult {
	// Open reservations don't count toward warn_at. This one counts now, so save the bucket even if its cost is
	// unchanged.
	mayWarn := h.Set.Warnings != nil
	isAsEstimated := h.Costs == "" && final == h.Price()
	if isAsEstimated && !mayWarn {
		return wire.HoldResult{Committed: h.Cost}
	}
	b, settlement := bk.loadBucketOf(h), &bk.settlement
	credits := bk.returnUnused(b, h, final)
	settlement.Begin(h)
	b.SettleReservation(h, final, credits, settlement)
	if settlement.Changed || mayWarn || h.Paid.Draws != nil {
		bk.payExtra(b, h, settlement.Due)
		bk.AttachCredits(b) // what the allowance has got back pays a debt first
		bk.Save(b)
	}
	bk.Keeper().NoteChange(b, &settlement.Change)
	return settlement.HoldResult
}

// settleAfterReset settles a reservation that no longer counts against any limit. Its credits are still money.
func (bk format4) settleAfterReset(h *bucket.Hold, final bucket.Price) {
	b := bk.loadBucketOf(h)
	bk.returnUnused(b, h, final)
	if b.Credits.Open {
		estimate := h.Price().ForCredits(b.Set)
		extra := max(0, final.Instead(b.Set.Names[b.Set.CreditLimit], estimate)-estimate)
		bk.payExtra(b, h, b.Spend(extra))
	}
	bk.Save(b)
}

func (bk format4) RecordTake(op *bucket.Op, t *Take, res *bucket.Result) {
	s, p := res.Set, t.Ask.Price
	c := wire.Charge{
		At: bk.store.Now().Wall, WaitNS: int64(res.WaitUS) * 1000, Cost: p.Cost, Costs: p.Named,
		Pooled: s.Pooled, Marks: bk.marks[:0], Allowance: t.Payment.Allowance, Draws: t.Payment.Draws,
	}
	isServed := res.Status == wire.StatusAllowed || t.Ask.Overdraw && !t.Ask.Rejects
	if isServed && s.Records() {
		bk.recordServed(op, t, res, &c)
	}
	if !op.WantsReceipt {
		return
	}
	if res.Overflow {
		c.Source = wire.FromOverflow
	}
	c.Charged, c.Unpaid = t.charged(s)
	res.SetReceipt(&c, op.Key)
	if s.FromMemory && s.Meters != nil {
		res.Windows = bk.windowsOf(s, c.At)
	}
}

// recordServed adds a take to the rows of its meters, and notes in c where.
func (bk *Accounts) recordServed(op *bucket.Op, t *Take, res *bucket.Result, c *wire.Charge) {
	k := bk.rowsOf(op, res.Overflow)
	mayNotServe := res.Status != wire.StatusAllowed && !op.WantsReceipt // a released client can't say whether it does
	for i := range res.Set.Meters {
		mt := &res.Set.Meters[i]
		cost := t.Ask.Price.ForMeter(mt)
		if mayNotServe {
			cost = min(cost, t.chargedFor(mt))
		}
		if cost > 0 {
			mark := bk.ledger.Record(k, mt, c.At, cost, 0)
			c.Marks = append(c.Marks, wire.Mark{Meter: mt.ID, Row: mark.Number})
		}
	}
	c.Recorded, c.AsOverflow = len(c.Marks) > 0, k.Name == ""
	bk.marks = c.Marks
}

func (bk format4) RecordSync(op *bucket.Op, b *bucket.Bucket, _ *bucket.PerLimit, res *bucket.Result) {
	s, now := b.Set, b.At.Wall
	if !bk.beginSync(op, b, res) {
		return
	}
	k := bk.rowsOf(op, res.Overflow)
	for i := range s.Meters {
		switch mt := &s.Meters[i]; {
		case op.SpentAt != 0 && op.SpentAt < now:
			bk.ledger.RecordLate(k, mt, op.SpentAt, op.Cost)
		case s.Records():
			bk.ledger.Record(k, mt, now, op.Cost, 0)
		default:
			bk.ledger.RecordLate(k, mt, now, op.Cost)
		}
	}
	bk.noteSalvaged(op, k, s.Meters)
}

// pay draws on the wallet for a verdict that was applied to b just now. It reuses the memory of paid. b must be saved.
func (bk format4) pay(b *bucket.Bucket, v *bucket.Verdict, paid *bucket.Payment) {
	bk.followEdit(b)
	paid.Allowance, paid.Draws = 0, bk.payCredits(b, v.Due, b.At.Wall, paid.Draws[:0])
	if len(paid.Draws) > 0 {
		paid.Allowance = max(0, v.Price.ForCredits(b.Set)-v.Due)
	}
}

// recordFromCredits changes how much of the usage at a time of day counts as paid by credits.
func (bk *Accounts) recordFromCredits(b *bucket.Bucket, servedAt, tokens int64) {
	if tokens == 0 || b.Set.CreditLimit < 0 {
		return
	}
	if mt := b.Set.MeterOf(b.Set.CreditLimit); mt != nil {
		bk.followEdit(b)
		bk.ledger.RecordFromCredits(keyOfBucket(b), mt, servedAt, tokens)
	}
}

// undoPayment returns up to some tokens of a payment from a time of day, even if b's limits have lost their credits
// since. isListed says that the charge still counts as usage. b must be saved.
func (bk *Accounts) undoPayment(b *bucket.Bucket, paid bucket.Payment, tokens, at int64, isListed bool) bucket.Returned {
	w := bk.openWallet(b)
	r := w.Undo(paid.Draws, tokens, at, b.At.Wall)
	given := r.ToDebts + r.ToGrants - r.Gone
	if i := b.Set.CreditLimit; b.Credits.Open {
		given += b.Set.Limits[i].Refund(&b.Levels[i], r.ToAllowance)
	}
	if isListed {
		bk.recordFromCredits(b, at, -r.ToGrants)
	}
	bk.closeWallet(b, w)
	return bucket.Returned{Given: given, ForAllowance: min(tokens-r.Total(), paid.Allowance)}
}

// returnUnused returns the credits that a reservation has drawn, but that its final price leaves unused. b must be saved.
func (bk format4) returnUnused(b *bucket.Bucket, h *bucket.Hold, final bucket.Price) bucket.Returned {
	if len(h.Paid.Draws) == 0 || h.Set.CreditLimit < 0 {
		return bucket.Returned{}
	}
	estimate := h.Price().ForCredits(h.Set)
	unused := max(0, estimate-final.Instead(h.Set.Names[h.Set.CreditLimit], estimate))
	return bk.undoPayment(b, h.Paid, unused, bk.madeAt(h), true)
}

// payExtra draws on the wallet for what b was charged beyond the estimate of a reservation. b must be saved.
func (bk *Accounts) payExtra(b *bucket.Bucket, h *bucket.Hold, due int64) {
	bk.payCredits(b, due, bk.madeAt(h), nil)
}

func (bk format4) PrepareReset(b *bucket.Bucket, cancelled []*bucket.Hold) {
	bk.followEdit(b)
	bk.payCredits(b, 0, b.At.Wall, nil)
	for _, h := range cancelled {
		bk.returnUnused(b, h, bucket.Price{})
	}
	if b.Credits.Spent > 0 {
		w := bk.openWallet(b)
		w.AllowanceUsed = 0
		bk.ledger.CloseWallet(w)
	}
}

// payDebts lets the tokens that a wallet has gained pay its debts.
func (bk *Accounts) payDebts(b *bucket.Bucket, w *ledger.Wallet) {
	w.PayDebts(b.At.Wall, func(servedAt, tokens int64) {
		bk.recordFromCredits(b, servedAt, tokens)
		w.AllowanceUsed = b.AllowanceUsed()
	})
}

// payCredits applies b.Credits to the wallet, draws on it for tokens that were served at a time of day, and appends the
// draws to dst. b must be saved.
func (bk *Accounts) payCredits(b *bucket.Bucket, due, servedAt int64, dst []wire.Draw) []wire.Draw {
	c := &b.Credits
	if due == 0 && c.Debt == 0 && !c.Repaid {
		return dst
	}
	w := bk.openWallet(b)
	dst, paid := w.Spend(dst, due, servedAt, b.At.Wall)
	if paid > 0 {
		w.AllowanceUsed = b.AllowanceUsed()
	}
	bk.ledger.CloseWallet(w)
	bk.recordFromCredits(b, servedAt, paid)
	return dst
}
