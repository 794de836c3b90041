package ledger

import (
	"slices"

	"github.com/rlstore/rlstore/api"
)

// debt is what a key owes for one window.
type debt struct {
	at, tokens int64
	from, to   int64 // the refunds of charges between these times concern it; to is excluded
}

func (d *debt) covers(chargedAt int64) bool { return d.from <= chargedAt && chargedAt < d.to }

// repayment is a part of a debt that has been paid, so that its refund goes to the payer. It lasts as long as that does.
type repayment struct {
	debt
	grant int64 // its number, or 0 for the allowance of the wallet's period
}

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

func (w *Wallet) addDebt(tokens, servedAt int64) {
	d := debt{servedAt, tokens, w.period.Start, w.period.End}
	if servedAt < d.from { // it is from a commit, which has no refund
		d.from, d.to = servedAt, servedAt
	}
	if n := len(w.debts); n == maxDebts || n > 0 && w.debts[n-1].from == d.from && w.debts[n-1].to == d.to {
		last := &w.debts[n-1]
		last.tokens, last.from, last.to = last.tokens+tokens, min(last.from, d.from), max(last.to, d.to)
	} else {
		w.debts = append(w.debts, d)
	}
}

// PayDebts pays the oldest debts with credits. It reports each payment, with the time when its tokens were served.
func (w *Wallet) PayDebts(now int64, paid func(servedAt, tokens int64)) {
	for len(w.debts) > 0 && len(w.live) > 0 {
		d := w.drawFirst(w.debts[0].tokens, now)
		paid(w.debts[0].at, d.Tokens)
		w.repayOldest(d.Tokens, d.Grant)
	}
}

// LowerDebtTo removes the oldest debts, because allowances have paid them. The current one has paid the last byPeriod.
func (w *Wallet) LowerDebtTo(tokens, byPeriod int64) {
	for over := w.Debt() - tokens - byPeriod; over > 0; {
		over -= w.lowerDebt(0, over)
	}
	for over := w.Debt() - tokens; over > 0; {
		over -= w.repayOldest(over, 0)
	}
}

func (w *Wallet) repayOldest(most, grant int64) (tokens int64) {
	r := repayment{w.debts[0], grant}
	r.tokens = w.lowerDebt(0, most)
	if n := len(w.repaid); n > 0 && w.repaid[n-1].grant == grant && w.repaid[n-1].from == r.from && w.repaid[n-1].to == r.to {
		w.repaid[n-1].tokens = min(w.repaid[n-1].tokens+r.tokens, api.MaxCost)
	} else if r.from < r.to {
		w.repaid = append(w.repaid[max(0, n+1-maxRepayments):], r)
	}
	return r.tokens
}

func (w *Wallet) lowerDebt(i int, most int64) (tokens int64) {
	tokens = min(most, w.debts[i].tokens)
	if w.debts[i].tokens -= tokens; w.debts[i].tokens == 0 {
		w.debts = slices.Delete(w.debts, i, i+1)
	}
	return tokens
}

func paidBy(grant int64) func(repayment) bool {
	return func(r repayment) bool { return r.grant == grant }
}
