package ledger

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file is the wallet's part of a return.
//
// A grant may have spent more than its payments add up to: in format 4, or in payments that the wallet has forgotten. The
// rows still count those credits, and we call them unlisted.

func (w *Wallet) unlisted(g *grant) int64 {
	return g.Spent - w.sumPayments(func(p *payment) bool { return p.grant == g.number })
}

// returnUnlisted returns unlisted credits of a row that ends at a time of day: to the grants of some draws, and then to those
// that existed by then and have paid last.
func (w *Wallet) returnUnlisted(tokens, end int64, draws []wire.Draw, now int64, back *Returned) {
	isOfPeriod := end > w.period.Start
	for _, d := range slices.Backward(draws) {
		tokens -= w.returnDraw(d.Grant, min(tokens, d.Tokens), isOfPeriod, now, back)
	}
	mayHavePaid := func(g *grant) bool { return g.number <= end/1e6+1 && w.unlisted(g) > 0 }
	for _, matches := range [...]func(*grant) bool{mayHavePaid, func(g *grant) bool { return w.unlisted(g) > 0 }} {
		for tokens > 0 {
			g := w.lastUsed(matches)
			if g == nil {
				break
			}
			tokens -= w.returnDraw(g.number, tokens, isOfPeriod, now, back)
		}
	}
}

// returnDraw gives a grant up to some of its unlisted credits, and returns how many.
func (w *Wallet) returnDraw(number, most int64, isOfPeriod bool, now int64, back *Returned) (tokens int64) {
	if g := w.find(func(g *grant) bool { return g.number == number }); g != nil {
		tokens = max(0, min(most, w.unlisted(g)))
		w.returnToGrant(number, tokens, isOfPeriod, now, back)
	}
	return tokens
}

// returnDraws returns up to some tokens of a charge from format 4 whose row is gone. It reaches nothing that was posted since.
func (w *Wallet) returnDraws(id rowID, tokens int64, draws []wire.Draw, now int64, back *Returned) {
	for _, d := range slices.Backward(draws) {
		n := max(0, min(tokens, d.Tokens, w.unsealed))
		tokens -= n
		if d.Grant == 0 {
			n, _ = w.unpay(id, id.at, n, wholeRow, now, back)
		} else {
			n = w.returnDraw(d.Grant, n, id.at >= w.period.Start, now, back)
		}
		w.unsealed -= n
	}
}

// paidForOtherWindows returns the tokens of a row that went beyond other allowances than that at a time of day.
func (w *Wallet) paidForOtherWindows(id rowID, at int64) (tokens int64) {
	for i := range w.debts {
		if d := &w.debts[i]; !d.isFor(at) && id.has(d) {
			tokens += d.tokens
		}
	}
	return tokens + w.sumPayments(func(p *payment) bool { return !p.isFor(at) && id.has(&p.debt) })
}

// untilDebtIsPaid returns how many tokens [Wallet.unpay] takes until a grant has some back, if another window has a debt for it to
// pay. Otherwise, it returns [api.MaxCost].
func (w *Wallet) untilDebtIsPaid(id rowID, at int64) (tokens int64) {
	for i := range w.debts {
		if d := &w.debts[i]; id.has(d) && d.isFor(at) {
			tokens += d.tokens
		}
	}
	if tokens == w.Debt() {
		return api.MaxCost
	}
	for _, p := range slices.Backward(w.paid) {
		if !id.has(&p.debt) || !p.isFor(at) {
			continue
		}
		if tokens += p.tokens; p.grant != 0 {
			return tokens
		}
	}
	return api.MaxCost
}

// unpay takes up to some tokens off a row's debts, and then off its payments, the last one first: those for the window that
// contains a time of day. It stays within some stretches. It returns how many in all, and how many of them grants had paid.
func (w *Wallet) unpay(id rowID, at, most int64, from stretches, now int64, back *Returned) (tokens, toGrants int64) {
	mostOwed := min(most, w.owedFor(id, 0)-from.owedBefore)
	for i := len(w.debts) - 1; i >= 0 && tokens < mostOwed; i-- {
		if d := &w.debts[i]; id.has(d) && d.isFor(at) {
			tokens += w.lowerDebt(i, mostOwed-tokens)
		}
	}
	back.ToKey += tokens

	for i := len(w.paid) - 1; i >= 0 && tokens < most; i-- {
		p := &w.paid[i]
		if !id.has(&p.debt) || !p.isFor(at) {
			continue
		}
		n := min(p.tokens, most-tokens)
		if p.grant != 0 {
			n = min(n, from.paid-toGrants)
		}
		p.tokens, tokens = p.tokens-n, tokens+n
		isOfPeriod := p.paidAt >= w.period.Start
		if p.grant != 0 {
			toGrants += n
			w.returnToGrant(p.grant, n, isOfPeriod, now, back)
		} else if isOfPeriod && now < w.period.End {
			back.ToCurrentAllowance += n
		}
	}
	w.paid = slices.DeleteFunc(w.paid, func(p payment) bool { return p.tokens == 0 })
	return tokens, toGrants
}

func (w *Wallet) returnToGrant(number, tokens int64, isOfPeriod bool, now int64, back *Returned) {
	if g := w.find(func(g *grant) bool { return g.number == number }); g != nil {
		var r Undone
		w.giveBack(&r, g, min(tokens, g.Spent), isOfPeriod, now)
		back.ToKey += r.ToGrants - r.Gone
	}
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
func (w *Wallet) giveBack(r *Undone, g *grant, tokens int64, ofPeriod bool, now int64) {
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
