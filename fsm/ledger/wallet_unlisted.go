package ledger

import (
	"slices"

	"github.com/rlstore/rlstore/internal/wire"
)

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
			n, _ = w.unpay(id, id.at, n, now, back)
		} else {
			n = w.returnDraw(d.Grant, n, id.at >= w.period.Start, now, back)
		}
		w.unsealed -= n
	}
}
