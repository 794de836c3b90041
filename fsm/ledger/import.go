package ledger

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/meter"
)

// An import says what a key has used in its current row. Like a reset, it renumbers the row, so that no earlier take can lower it.
// The methods in this file don't accept the key "".

// FromCredits returns how many tokens of a key's current row grants have paid. No import may go below that.
func (l *Ledger) FromCredits(k Key, m *meter.Meter, now int64) int64 {
	r := l.findRow(&k, m.Name, now, 0)
	if r.label != nil && !r.hasParts {
		r.addParts()
	}
	return r.values[rowFromCredits]
}

// Correct changes a key's current row by the difference to an imported count, and keeps how the rest was paid. More tokens use the
// room that an allowance has, and are overage beyond it. Fewer come off the overage, the debt and then the allowance, but never off
// credits. It returns how many more the key's level must pay, or how many it gets back as a negative number.
func (l *Ledger) Correct(k Key, m *meter.Meter, now, used, room int64) (toLevel int64) {
	r, w := l.openWithParts(&k, m, now, true), l.openIfAny(k, now)
	v, mark := &r.values, r.mark()
	mark.Number++
	toLevel = used - max(0, v[rowUsed])
	toLevel += v.lower(rowOverage, -toLevel)
	if w != nil {
		toLevel += w.renumber(r.id(m), mark.Number, -toLevel)
		l.CloseWallet(w)
	}
	v.unborrow(-toLevel, now, new(Returned))
	v.raise(rowOverage, max(0, toLevel-room))
	v[rowUsed], v[rowMark], v[rowOrigin] = used, valueOfMark(mark), int64(originAt(now, byImport))
	for _, i := range [...]int{rowUnconfirmed, rowUnsealed, rowPriority, rowEarlyRefunds, rowEarlyUntil, rowFormerLimit, rowFormerUntil} {
		v[i] = 0
	}
	l.resave(&k, &r)
	return min(toLevel, room)
}

// DetachLevel tells a key's rows that an import is about to replace its level. What the current one has borrowed becomes overage.
func (l *Ledger) DetachLevel(k Key, m *meter.Meter, now int64) {
	if r := l.findWithParts(&k, m, now, 0); r.label != nil {
		r.raise(rowOverage, r.unborrow(api.MaxCost, now, new(Returned)))
		r.values[rowLent] = 0
		l.resave(&k, &r)
	}
	l.ForgetBorrowed(k, m, now)
}

// renumber takes up to some tokens off the debts of a row, and returns how many. The rest and what grants have paid get another number.
func (w *Wallet) renumber(id rowID, number uint32, most int64) (forgiven int64) {
	for i := len(w.debts) - 1; i >= 0; i-- {
		if d := &w.debts[i]; id.has(d) {
			d.meter, d.row = id.meter, number
			forgiven += w.lowerDebt(i, max(0, most-forgiven))
		}
	}
	for i := range w.paid {
		if p := &w.paid[i]; p.grant != 0 && id.has(&p.debt) {
			p.meter, p.row = id.meter, number
		}
	}
	return forgiven
}

// ImportParts is [Ledger.Correct] for format 5, which forgets how the row was paid.
func (l *Ledger) ImportParts(k Key, m *meter.Meter, now, used, overage int64) {
	r := l.openWithParts(&k, m, now, true)
	mark := r.mark()
	mark.Number++
	r.values = values{
		rowUsed: used, rowOverage: overage, rowHasOverage: r.values[rowHasOverage],
		rowLimit: m.Limit, rowMark: valueOfMark(mark), rowOrigin: int64(originAt(now, byImport)),
	}
	l.resave(&k, &r)
}
