package accounting

import (
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// An operation decides on a copy of its key's wallet; see [bucket.Credits]. The functions in this file make that copy, and
// bring the wallet up to date with it.

// AttachCredits fills b.Credits, and pays the key's debt from its allowance. It changes nothing in the shard.
func (bk *Accounts) AttachCredits(b *bucket.Bucket) {
	b.Credits = bucket.Credits{}
	if b.Set.CreditLimit >= 0 {
		bk.attachWallet(b, nil)
	}
}

// attachWallet continues from what the allowance has paid before an edit, unless beforeEdit is nil.
func (bk *Accounts) attachWallet(b *bucket.Bucket, beforeEdit *bucket.Credits) {
	c := &b.Credits
	c.Open = isKeysOwn(b)
	if !c.Open {
		return
	}
	if i := b.Set.CreditLimit; b.Set.IsBilled(i) && b.Set.HasHeadroom(i) {
		c.WithPriority = bk.ledger.UsedWithPriority(keyOfBucket(b), b.Set.MeterOf(i).Name, b.At.Wall)
	}
	w := bk.ledger.Wallet(keyOfBucket(b))
	if w == nil {
		return
	}
	c.Wallet, c.Balance, c.Debt = w, w.Balance(b.At.Wall), w.Debt()
	windows := b.Set.Limits[b.Set.CreditLimit].Calendar()
	c.Spent = bk.spentInPeriod(w, windows.Start(b.At.Wall))
	if c.Debt == 0 || bk.lacksPlan(b.Set) {
		return
	}

	owed := c.Debt
	if beforeEdit != nil {
		c.Debt, c.RepaidNow = beforeEdit.Debt, beforeEdit.RepaidNow
	} else {
		c.Debt = w.DebtAfterIdle(windows, b.At.Wall)
	}
	paid := b.SpendAllowance(c.Debt)
	c.Debt, c.RepaidNow = c.Debt-paid, c.RepaidNow+paid
	c.Repaid, c.RepaidTo = c.Debt < owed, c.Debt
}

// isNewPeriod reports whether a wallet has yet to spend anything in the window that starts at a time of day. A plan can end a
// window early.
func (bk *Accounts) isNewPeriod(w *ledger.Wallet, start int64) bool {
	last, _ := w.Period()
	return start >= last.End || start > last.Start && formats.CommittedWarnings.In(bk.store.Format)
}

// spentInPeriod returns the credits that a wallet has spent in such a window.
func (bk *Accounts) spentInPeriod(w *ledger.Wallet, start int64) (tokens int64) {
	if !bk.isNewPeriod(w, start) {
		_, tokens = w.Period()
	}
	return tokens
}

// lacksPlan reports whether s has the policy's limits instead of the key's, as the set of an action does up to format 4.
func (bk *Accounts) lacksPlan(s *bucket.Set) bool {
	return s.Acts && !formats.PlansBeneathActions.In(bk.store.Format)
}

// openWallet returns the wallet of b's key for changes, after telling it what the allowance has paid. The caller must
// close it, and save b.
func (bk *Accounts) openWallet(b *bucket.Bucket) *ledger.Wallet {
	c := &b.Credits
	found, _ := c.Wallet.(*ledger.Wallet)
	w := bk.ledger.OpenWallet(keyOfBucket(b), found, b.At.Wall)
	if bk.hasPostings() {
		w.LearnRows()
	}
	if c.Repaid {
		w.LowerDebtTo(c.RepaidTo, c.RepaidNow, b.At.Wall)
	}
	if i := b.Set.CreditLimit; i >= 0 && !bk.lacksPlan(b.Set) {
		l := &b.Set.Limits[i]
		end, _ := l.Calendar().NthStart(b.At.Wall, 1)
		start := l.Calendar().Start(b.At.Wall)
		w.Enter(ledger.Period{Start: start, End: end, Allowance: l.Burst}, bk.isNewPeriod(w, start))
	}
	c.Wallet, c.Repaid = w, false
	return w
}

// closeWallet lets the tokens that a wallet has gained pay its debts, and updates b.Credits.
func (bk *Accounts) closeWallet(b *bucket.Bucket, w *ledger.Wallet) {
	if w.KnowsRows() {
		bk.ledger.PayDebts(w, creditMeterOf(b.Set), b.At.Wall)
	} else {
		bk.payDebts(b, w)
	}
	bk.ledger.CloseWallet(w)
	bk.AttachCredits(b)
}

func creditMeterOf(s *bucket.Set) *meter.Meter {
	if s.CreditLimit < 0 {
		return nil
	}
	return s.MeterOf(s.CreditLimit)
}

// syncWallet tells the wallet of b's key, if it has one, which window has begun, and what its allowance has paid of the debt.
// b must be saved.
func (bk *Accounts) syncWallet(b *bucket.Bucket) {
	if b.Credits.Wallet != nil {
		bk.ledger.CloseWallet(bk.openWallet(b))
	}
}

// madeAt returns the time of day at which a hold was made.
func (bk *Accounts) madeAt(h *bucket.Hold) int64 {
	if h.Usage != nil {
		return h.Usage.At
	}
	return bk.store.Now().ShiftTo(h.CreatedAt).Wall
}
