package ledger

import (
	"slices"

	"github.com/rlstore/rlstore/internal/wire"
)

// Returned says where the tokens of a refund went.
type Returned struct {
	ToDebts, ToGrants int64
	Gone              int64 // the part of ToGrants whose grants are expired, void or forgotten
	ToAllowance       int64 // they were a debt that the current allowance has paid, so the caller must return them there
	Lapsed            int64 // they go nowhere: their allowance has ended, or another refund has returned them
}

// Total returns how many tokens were returned in all.
func (r Returned) Total() int64 { return r.ToDebts + r.ToGrants + r.ToAllowance + r.Lapsed }

// Undo returns up to some tokens of a charge, in the reverse order of its draws. Call [Wallet.PayDebts] afterwards.
func (w *Wallet) Undo(draws []wire.Draw, tokens, chargedAt, now int64) (r Returned) {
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
func (w *Wallet) undoDebt(r *Returned, tokens, chargedAt, now int64) {
	want := r.Total() + tokens
	for i, d := range slices.Backward(w.debts) {
		if d.covers(chargedAt) {
			r.ToDebts += w.lowerDebt(i, want-r.Total())
		}
	}
	for i, paid := range slices.Backward(w.repaid) {
		n := min(paid.tokens, want-r.Total())
		if n == 0 || !paid.covers(chargedAt) {
			continue
		}
		if w.repaid[i].tokens -= n; paid.grant == 0 {
			r.ToAllowance += n
		} else if g := w.find(func(g *grant) bool { return g.number == paid.grant }); g != nil {
			r.Lapsed += max(0, n-g.Spent)
			w.giveBack(r, g, min(n, g.Spent), true, now)
		}
	}
	w.repaid = slices.DeleteFunc(w.repaid, func(r repayment) bool { return r.tokens == 0 })
	if chargedAt < w.period.Start { // otherwise, an earlier refund has returned them, and this one continues
		r.Lapsed += want - r.Total()
	}
}

// Refund is like [Wallet.Undo] for the debts, and then for the latest charges of the current window.
func (w *Wallet) Refund(tokens, now int64) (r Returned) {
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
func (w *Wallet) cancelDebts(r *Returned, tokens int64) (rest int64) {
	for tokens > 0 && len(w.debts) > 0 {
		n := w.lowerDebt(len(w.debts)-1, tokens)
		r.ToDebts, tokens = r.ToDebts+n, tokens-n
	}
	return tokens
}

// lastUsed returns the matching grant that has paid last, or nil.
func (w *Wallet) lastUsed(matches func(*grant) bool) (last *grant) {
	for g := range w.all {
		if matches(g) && (last == nil || g.lastUse > last.lastUse) {
			last = g
		}
	}
	return last
}

// giveBack returns tokens that g has spent. It may move g.
func (w *Wallet) giveBack(r *Returned, g *grant, tokens int64, ofPeriod bool, now int64) {
	hadEnded, inPeriod := g.Remaining() == 0, min(g.spentInPeriod, g.Spent-tokens)
	if ofPeriod {
		inPeriod = max(0, g.spentInPeriod-tokens)
	}
	g.Spent, r.ToGrants, w.spent = g.Spent-tokens, r.ToGrants+tokens, w.spent-g.spentInPeriod+inPeriod
	g.spentInPeriod = inPeriod

	switch {
	case g.isVoid:
		g.Voided, r.Gone = g.Voided+tokens, r.Gone+tokens
	case g.hasExpired(now):
		g.Expired, r.Gone = g.Expired+tokens, r.Gone+tokens
	case tokens > 0:
		if w.balance += tokens; hadEnded {
			w.insertLive(*g)
			w.ended = slices.DeleteFunc(w.ended, func(g grant) bool { return g.Remaining() > 0 })
		}
	}
}
