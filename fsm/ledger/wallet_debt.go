package ledger

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/calendar"
)

// debt is what a key owes for one window.
type debt struct {
	at, tokens int64
	from, to   int64 // the refunds of charges between these times concern it; to is excluded

	// From format 5 on, these name its row.
	meter string
	row   uint32
}

func (d *debt) covers(chargedAt int64) bool { return d.from <= chargedAt && chargedAt < d.to }

// payment is a debt that has been paid, so that its refund goes to the payer. From format 5 on, so are the tokens that a
// grant has paid at once.
type payment struct {
	debt
	grant  int64 // its number, or 0 for an allowance
	paidAt int64 // from format 5 on
}

// The bounds of format 4.
const (
	// maxDebts bounds a wallet's debts. Those of further windows are added to the last.
	maxDebts = 16
	// maxRepayments bounds a wallet's repayments. The oldest are forgotten, so their refunds return nothing.
	maxRepayments = 128
)

// Debt returns how many tokens the key owes.
func (w *Wallet) Debt() (tokens int64) {
	for _, d := range w.debts {
		tokens += d.tokens
	}
	return tokens
}

// DebtAfterIdle returns what is left of the debt once the windows between the wallet's period and the current one have paid.
func (w *Wallet) DebtAfterIdle(windows calendar.Calendar, now int64) int64 {
	owed, last := w.Debt(), w.period
	if last.Allowance <= 0 || last.End <= 0 {
		return owed
	}
	idle := min(windows.Count(last.End, windows.Start(now)), owed/last.Allowance+1) // so that the product can't overflow
	return max(0, owed-idle*last.Allowance)
}

// EndIdleDebt removes a key's debt if idle windows have paid all of it, and reports whether the key is free of debt. windows is nil
// if its limits have no credits.
func (l *Ledger) EndIdleDebt(k Key, windows *calendar.Calendar, now int64) (isFree bool) {
	w := l.Wallet(k)
	if w == nil || w.Debt() == 0 {
		return true
	}
	if windows == nil || w.DebtAfterIdle(*windows, now) > 0 {
		return false
	}
	w = l.openIfAny(k, now)
	w.LowerDebtTo(0, 0, now)
	l.CloseWallet(w)
	return true
}

// SuspendWallet says that a key's limits have lost their credits. Until they are back, no allowance pays its debt.
func (l *Ledger) SuspendWallet(k Key, now int64) {
	if w := l.openIfAny(k, now); w != nil {
		w.period.Allowance = 0
		l.CloseWallet(w)
	}
}

// LowerDebtTo removes the oldest debts, because allowances have paid them. The current one has paid the last byPeriod, and
// those of idle windows the rest.
func (w *Wallet) LowerDebtTo(tokens, byPeriod, now int64) {
	for over := w.Debt() - tokens - byPeriod; over > 0; {
		if w.knowsRows {
			over -= w.repayOldest(over, 0, w.period.End)
		} else {
			over -= w.lowerDebt(0, over)
		}
	}
	for over := w.Debt() - tokens; over > 0; {
		over -= w.repayOldest(over, 0, now)
	}
}

func (w *Wallet) repayOldest(most, grant, at int64) (tokens int64) {
	p := payment{debt: w.debts[0], grant: grant}
	p.tokens = w.lowerDebt(0, most)
	if w.knowsRows {
		p.paidAt = at
		w.addPayment(&p)
	} else {
		w.addRepayment(p)
	}
	return p.tokens
}

// addRepayment is addPayment for format 4.
func (w *Wallet) addRepayment(r payment) {
	if n := len(w.paid); n > 0 && w.paid[n-1].grant == r.grant && w.paid[n-1].from == r.from && w.paid[n-1].to == r.to {
		w.paid[n-1].tokens = min(w.paid[n-1].tokens+r.tokens, api.MaxCost)
	} else if r.from < r.to {
		w.paid = append(w.paid[max(0, n+1-maxRepayments):], r)
	}
}

func (w *Wallet) lowerDebt(i int, most int64) (tokens int64) {
	tokens = min(most, w.debts[i].tokens)
	if w.debts[i].tokens -= tokens; w.debts[i].tokens == 0 {
		w.debts = slices.Delete(w.debts, i, i+1)
	}
	return tokens
}

func paidBy(grant int64) func(payment) bool {
	return func(r payment) bool { return r.grant == grant }
}
