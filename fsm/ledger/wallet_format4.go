package ledger

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// In format 4, a receipt or a reservation lists the grants that it has drawn on. This file has the rules that only that format
// uses. They are frozen.

// Spend pays for tokens that were served at some time. It appends the draws, and returns the part that grants paid.
func (w *Wallet) Spend(draws []wire.Draw, tokens, servedAt, now int64) (_ []wire.Draw, paid int64) {
	for paid < tokens && len(w.live) > 0 {
		d := w.drawFirst(tokens-paid, now)
		draws, paid = append(draws, d), paid+d.Tokens
	}
	if owed := min(tokens-paid, api.MaxCost-w.Debt()); owed > 0 {
		w.addDebt(owed, servedAt)
		draws = append(draws, wire.Draw{Tokens: owed})
	}
	return draws[max(0, len(draws)-wire.MaxDraws):], paid
}

func (w *Wallet) addDebt(tokens, servedAt int64) {
	d := debt{at: servedAt, tokens: tokens, from: w.period.Start, to: w.period.End}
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
		w.repayOldest(d.Tokens, d.Grant, now)
	}
}

// Undone says where the tokens of a refund went.
type Undone struct {
	ToDebts, ToGrants int64
	Gone              int64 // the part of ToGrants whose grants are expired, void or forgotten
	ToAllowance       int64 // they were a debt that the current allowance has paid, so the caller must return them there
	Lapsed            int64 // they go nowhere: their allowance has ended, or another refund has returned them
}

// Total returns how many tokens were returned in all.
func (r Undone) Total() int64 { return r.ToDebts + r.ToGrants + r.ToAllowance + r.Lapsed }

// Undo returns up to some tokens of a charge, in the reverse order of its draws. Call [Wallet.PayDebts] afterwards.
func (w *Wallet) Undo(draws []wire.Draw, tokens, chargedAt, now int64) (r Undone) {
	for _, d := range slices.Backward(draws) {
		n := min(d.Tokens, tokens-r.Total())
		if d.Grant == 0 {
			w.undoDebt(&r, n, chargedAt, now)
		} else if g := w.find(func(g *grant) bool { return g.number == d.Grant }); g != nil {
			w.giveBack(&r, g, min(n, g.Spent), chargedAt >= w.period.Start, now)
		} else {
			r.ToGrants, r.Gone = r.ToGrants+n, r.Gone+n
		}
	}
	return r
}

// undoDebt returns tokens that became a debt, to whatever has paid it since.
func (w *Wallet) undoDebt(r *Undone, tokens, chargedAt, now int64) {
	want := r.Total() + tokens
	for i, d := range slices.Backward(w.debts) {
		if d.covers(chargedAt) {
			r.ToDebts += w.lowerDebt(i, want-r.Total())
		}
	}
	for i, paid := range slices.Backward(w.paid) {
		n := min(paid.tokens, want-r.Total())
		if n == 0 || !paid.covers(chargedAt) {
			continue
		}
		if w.paid[i].tokens -= n; paid.grant == 0 {
			r.ToAllowance += n
		} else if g := w.find(func(g *grant) bool { return g.number == paid.grant }); g != nil {
			r.Lapsed += max(0, n-g.Spent)
			w.giveBack(r, g, min(n, g.Spent), true, now)
		}
	}
	w.paid = slices.DeleteFunc(w.paid, func(r payment) bool { return r.tokens == 0 })
	if chargedAt < w.period.Start { // otherwise, an earlier refund has returned them, and this one continues
		r.Lapsed += want - r.Total()
	}
}

// Refund is like [Wallet.Undo] for the debts, and then for the latest charges of the current window.
func (w *Wallet) Refund(tokens, now int64) (r Undone) {
	hasPaid := func(g *grant) bool { return g.spentInPeriod > 0 }
	tokens = w.cancelDebts(&r, tokens)
	for g := w.lastUsed(hasPaid); g != nil && tokens > 0; g = w.lastUsed(hasPaid) {
		n := min(tokens, g.spentInPeriod)
		tokens -= n
		w.giveBack(&r, g, n, true, now)
	}
	return r
}

// cancelDebts returns tokens to the latest debts.
func (w *Wallet) cancelDebts(r *Undone, tokens int64) (rest int64) {
	for tokens > 0 && len(w.debts) > 0 {
		n := w.lowerDebt(len(w.debts)-1, tokens)
		r.ToDebts, tokens = r.ToDebts+n, tokens-n
	}
	return tokens
}
