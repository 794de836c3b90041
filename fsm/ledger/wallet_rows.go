package ledger

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/meter"
)

// From format 5 on, a wallet knows which row each debt and each payment belongs to. So receipts and reservations needn't
// say how they were paid.

const (
	// maxDebtsOfRows bounds a wallet's debts. Those of further rows are added to the last.
	maxDebtsOfRows = 1024
	// maxPayments bounds its payments. The oldest are forgotten.
	maxPayments = 256
)

// LearnRows switches a wallet to the rules of format 5.
func (w *Wallet) LearnRows() {
	if w.knowsRows {
		return
	}
	w.knowsRows, w.AllowanceUsed, w.unsealed = true, 0, w.Debt()
	for g := range w.all {
		w.unsealed += g.Spent
	}
	for i := range w.paid {
		w.paid[i].paidAt = w.period.Start
	}
}

// KnowsRows reports whether a wallet has the rules of format 5.
func (w *Wallet) KnowsRows() bool { return w.knowsRows }

// rowID names a row for a wallet.
type rowID struct {
	meter      string
	hasCredits bool // so the debts of format 4, which name no row, may be its own
	number     uint32

	// If the row is gone, only a time of day in it is known.
	start, end int64
	at         int64
}

// id returns the name of a row of m, which may be nil.
func (r *record) id(m *meter.Meter) rowID {
	return idOfRow(r.name, m != nil && m.HasCredits, &r.Window, r.mark().Number, r.origin())
}

func idOfRow(name string, hasCredits bool, w *meter.Window, number uint32, o Origin) rowID {
	id := rowID{meter: name, hasCredits: hasCredits, number: number, start: w.Start, end: w.End}
	if o.WasSet() {
		id.at = o.Since()
	}
	return id
}

// has reports whether a debt is for the row.
func (id rowID) has(d *debt) bool {
	isGone := id.end == 0
	switch {
	case d.meter != "" && (d.meter != id.meter || d.row != id.number):
		return false
	case d.meter == "" && !id.hasCredits:
		return false
	case isGone:
		return d.covers(id.at)
	case d.meter == "":
		return max(id.start, id.at) <= d.at && d.at < id.end
	}
	return id.start <= d.at && d.at <= id.end
}

// debtOf returns a debt of a row for some tokens of a posting.
func (lab *label) debtOf(number uint32, p *Posting, tokens int64) debt {
	d := debt{at: p.At, tokens: tokens, from: lab.Start, to: lab.End, meter: lab.name, row: number}
	if p.AllowanceEnd != 0 {
		d.from, d.to = max(d.from, p.AllowanceStart), min(d.to, p.AllowanceEnd)
	}
	return d
}

// isFor reports whether a debt of some row is for the allowance at a time of day. Format 4 didn't always note that.
func (d *debt) isFor(at int64) bool { return d.meter == "" || d.covers(at) }

func (d *debt) isOfSameRow(other *debt) bool {
	return d.row == other.row && d.from == other.from && d.to == other.to && d.meter == other.meter
}

// pay lets the grants pay for some tokens of a row. The rest may become a debt.
func (w *Wallet) pay(d debt, mayOwe bool, now int64) (paid, owed int64) {
	due := d.tokens
	for paid < due && len(w.live) > 0 {
		draw := w.drawFirst(due-paid, now)
		d.tokens = draw.Tokens
		w.addPayment(&payment{d, draw.Grant, now})
		paid += draw.Tokens
	}
	d.tokens = min(due-paid, api.MaxCost-w.Debt())
	if !mayOwe || d.tokens == 0 {
		return paid, 0
	}
	if n := len(w.debts); n == maxDebtsOfRows || n > 0 && w.debts[n-1].isOfSameRow(&d) {
		w.debts[n-1].tokens += d.tokens
	} else {
		w.debts = append(w.debts, d)
	}
	return paid, d.tokens
}

func (w *Wallet) addPayment(p *payment) {
	n := len(w.paid)
	if n > 0 {
		last := &w.paid[n-1]
		hasSamePayer := last.grant == p.grant && (p.grant != 0 && last.paidAt >= w.period.Start || last.paidAt == p.paidAt)
		if hasSamePayer && last.isOfSameRow(&p.debt) {
			last.tokens = min(last.tokens+p.tokens, api.MaxCost)
			return
		}
	}
	w.paid = append(w.paid[max(0, n+1-maxPayments):], *p)
}

// sumPayments adds up the payments that match.
func (w *Wallet) sumPayments(matches func(*payment) bool) (tokens int64) {
	for i := range w.paid {
		if matches(&w.paid[i]) {
			tokens += w.paid[i].tokens
		}
	}
	return tokens
}

func (w *Wallet) paidByGrants(id rowID) int64 {
	return w.sumPayments(func(p *payment) bool { return p.grant != 0 && id.has(&p.debt) })
}

// leftToLaterAllowances returns what a row owes, and what allowances have paid of its debts.
func (w *Wallet) leftToLaterAllowances(id rowID) int64 {
	return w.owedFor(id, 0) + w.sumPayments(func(p *payment) bool { return p.grant == 0 && id.has(&p.debt) })
}

// OwedFor returns what a row owes once allowances have paid some tokens that the wallet doesn't know of yet. hasCredits says
// that the row is of the key's limit with credits.
func (w *Wallet) OwedFor(r *Row, hasCredits bool, repaid int64) int64 {
	return w.owedFor(idOfRow(r.Meter, hasCredits, &r.Window, r.Number, r.Origin), repaid)
}

func (w *Wallet) owedFor(id rowID, repaid int64) (tokens int64) {
	for i := range w.debts {
		d := &w.debts[i]
		paid := min(repaid, d.tokens)
		repaid -= paid
		if id.has(d) {
			tokens += d.tokens - paid
		}
	}
	return tokens
}

// OwedBefore returns the debts for tokens that were served before a time of day.
func (w *Wallet) OwedBefore(wall int64) (tokens int64) {
	for _, d := range w.debts {
		if d.at < wall {
			tokens += d.tokens
		}
	}
	return tokens
}
