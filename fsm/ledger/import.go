package ledger

import "github.com/rlstore/rlstore/fsm/meter"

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

// Correct changes a key's current row by the difference to an imported count, and keeps how the rest was paid. More tokens use what
// is left of an allowance, and are overage beyond it. Fewer come off the overage, the debt and then the allowance, but never off
// credits. It returns what the allowance has paid in all. The caller must replace the key's level, so a debt of that becomes overage.
func (l *Ledger) Correct(k Key, m *meter.Meter, now, used, allowance int64) (included int64) {
	l.ForgetBorrowed(k, m, now)
	r, w := l.openWithParts(&k, m, now, true), l.openIfAny(k, now)
	v, id, mark := &r.values, r.id(m), r.mark()
	mark.Number++
	v.raise(rowOverage, v.lower(rowBorrowed, v[rowBorrowed]))
	fewer := v[rowUsed] - used
	fewer -= v.lower(rowOverage, fewer)
	var owed int64
	if w != nil {
		owed = w.renumber(id, mark.Number, fewer)
		l.CloseWallet(w)
	}
	before := max(0, v[rowUsed]-v[rowFromCredits]-v[rowOverage]-owed)
	included = max(0, used-v[rowFromCredits]-v[rowOverage]-owed)
	beyond := max(0, included-max(before, allowance))
	r.values = values{
		rowUsed: used, rowFromCredits: v[rowFromCredits], rowOverage: v[rowOverage] + beyond, rowHasOverage: v[rowHasOverage],
		rowLimit: m.Limit, rowMark: valueOfMark(mark), rowOrigin: int64(originAt(now, byImport)),
	}
	l.resave(&k, &r)
	return included - beyond
}

// renumber takes up to some tokens off the debts of a row, and gives the rest and its payments another number. It returns what the
// row still owes.
func (w *Wallet) renumber(id rowID, number uint32, forgiven int64) (owed int64) {
	for i := len(w.debts) - 1; i >= 0; i-- {
		if d := &w.debts[i]; id.has(d) {
			d.meter, d.row, owed = id.meter, number, owed+d.tokens
			tokens := w.lowerDebt(i, max(0, forgiven))
			forgiven, owed = forgiven-tokens, owed-tokens
		}
	}
	for i := range w.paid {
		if p := &w.paid[i]; p.grant != 0 && id.has(&p.debt) {
			p.meter, p.row = id.meter, number
		}
	}
	return owed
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
