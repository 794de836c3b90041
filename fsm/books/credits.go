package books

import (
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/wire"
)

// An operation decides on a copy of its key's wallet; see [bucket.Credits]. The functions in this file make that copy, and
// bring the wallet up to date with it.

// AttachCredits fills b.Credits, and pays the key's debt from its allowance. It changes nothing in the shard.
func (bk *Books) AttachCredits(b *bucket.Bucket) {
	b.Credits = bucket.Credits{}
	if b.Set.CreditLimit >= 0 {
		bk.attachWallet(b)
	}
}

func (bk *Books) attachWallet(b *bucket.Bucket) {
	c := &b.Credits
	c.Open = isKeysOwn(b)
	if !c.Open {
		return
	}
	w := bk.ledger.Wallet(keyOfBucket(b))
	if w == nil {
		return
	}
	c.Wallet, c.Balance, c.Debt = w, w.Balance(b.At.Wall), w.Debt()
	windows := b.Set.Limits[b.Set.CreditLimit].Calendar()
	start := windows.Start(b.At.Wall)
	last, spent := w.Period()
	if start < last.End {
		c.Spent = spent
	}
	if c.Debt == 0 || b.Set.Acts {
		return
	}

	owed := c.Debt
	if last.Allowance > 0 && last.End > 0 {
		idle := min(windows.Count(last.End, start), owed/last.Allowance+1) // so that the product can't overflow
		c.Debt = max(0, owed-idle*last.Allowance)
	}
	c.RepaidNow = b.SpendAllowance(c.Debt)
	c.Debt -= c.RepaidNow
	c.Repaid, c.RepaidTo = c.Debt < owed, c.Debt
}

// openWallet returns the wallet of b's key for changes, after telling it what the allowance has paid. The caller must
// close it, and save b.
func (bk *Books) openWallet(b *bucket.Bucket) *ledger.Wallet {
	c := &b.Credits
	found, _ := c.Wallet.(*ledger.Wallet)
	w := bk.ledger.OpenWallet(keyOfBucket(b), found, b.At.Wall)
	if c.Repaid {
		w.LowerDebtTo(c.RepaidTo, c.RepaidNow)
	}
	if i := b.Set.CreditLimit; i >= 0 && !b.Set.Acts { // the set of an action lacks the key's plan
		l := &b.Set.Limits[i]
		end, _ := l.Calendar().NthStart(b.At.Wall, 1)
		w.Enter(ledger.Period{Start: l.Calendar().Start(b.At.Wall), End: end, Allowance: l.Burst})
	}
	c.Wallet, c.Repaid = w, false
	return w
}

// closeWallet lets the tokens that a wallet has gained pay its debts, and updates b.Credits.
func (bk *Books) closeWallet(b *bucket.Bucket, w *ledger.Wallet) {
	w.PayDebts(b.At.Wall, func(servedAt, tokens int64) {
		bk.recordFromCredits(b, servedAt, tokens)
		w.AllowanceUsed = b.AllowanceUsed()
	})
	bk.ledger.CloseWallet(w)
	bk.AttachCredits(b)
}

// payCredits applies b.Credits to the wallet, draws on it for tokens that were served at a time of day, and appends the
// draws to dst. b must be saved.
func (bk *Books) payCredits(b *bucket.Bucket, due, servedAt int64, dst []wire.Draw) []wire.Draw {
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

// Pay draws on the wallet for a verdict that was applied to b just now. It reuses the memory of paid. b must be saved.
func (bk *Books) Pay(b *bucket.Bucket, v *bucket.Verdict, paid *bucket.Payment) {
	bk.followEdit(b)
	paid.Allowance, paid.Draws = 0, bk.payCredits(b, v.Due, b.At.Wall, paid.Draws[:0])
	if len(paid.Draws) > 0 {
		paid.Allowance = max(0, v.Price.ForCredits(b.Set)-v.Due)
	}
}

// recordFromCredits changes how much of the usage at a time of day counts as paid by credits.
func (bk *Books) recordFromCredits(b *bucket.Bucket, servedAt, tokens int64) {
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
func (bk *Books) undoPayment(b *bucket.Bucket, paid bucket.Payment, tokens, at int64, isListed bool) bucket.Returned {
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

// ReturnUnused returns the credits that a reservation has drawn, but that its final price leaves unused. b must be saved.
func (bk *Books) ReturnUnused(b *bucket.Bucket, h *bucket.Hold, final bucket.Price) bucket.Returned {
	if len(h.Paid.Draws) == 0 || h.Set.CreditLimit < 0 {
		return bucket.Returned{}
	}
	estimate := h.Price().ForCredits(h.Set)
	unused := max(0, estimate-final.Instead(h.Set.Names[h.Set.CreditLimit], estimate))
	return bk.undoPayment(b, h.Paid, unused, bk.madeAt(h), true)
}

// PayExtra draws on the wallet for what b was charged beyond the estimate of a reservation. b must be saved.
func (bk *Books) PayExtra(b *bucket.Bucket, h *bucket.Hold, due int64) {
	bk.payCredits(b, due, bk.madeAt(h), nil)
}

// madeAt returns the time of day at which a hold was made.
func (bk *Books) madeAt(h *bucket.Hold) int64 {
	if h.Usage != nil {
		return h.Usage.At
	}
	return bk.store.Now().ShiftTo(h.CreatedAt).Wall
}

// PrepareReset brings the rows and the wallet of b's key up to date before its bucket is deleted. The credits of the
// cancelled reservations return.
func (bk *Books) PrepareReset(b *bucket.Bucket, cancelled []*bucket.Hold) {
	bk.followEdit(b)
	bk.payCredits(b, 0, b.At.Wall, nil)
	for _, h := range cancelled {
		bk.ReturnUnused(b, h, bucket.Price{})
	}
	if b.Credits.Spent > 0 {
		w := bk.openWallet(b)
		w.AllowanceUsed = 0
		bk.ledger.CloseWallet(w)
	}
}
