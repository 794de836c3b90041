package ledger

import (
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/meter"
)

// A level knows the allowance of one window. For all others, the row does: the allowance has paid the tokens that it has covered,
// and rowLent. A row of [meter.Meter.Allowances] has only the latter.
//
// The methods in this file don't accept the key "".

func (l *Ledger) usedOfAllowance(k Key, m *meter.Meter, r *record) int64 {
	return max(0, r.values[rowLent]+l.covered(k, m, r))
}

// Room returns what is left of the allowance at a time of day.
func (l *Ledger) Room(k Key, m *meter.Meter, at int64) int64 {
	r := l.findWithParts(&k, m, at, 0)
	if r.label == nil {
		return m.Limit
	}
	return max(0, r.values[rowLimit]-l.usedOfAllowance(k, m, &r))
}

// Covered returns how many tokens of the row at a time of day its own allowance has paid.
func (l *Ledger) Covered(k Key, m *meter.Meter, at int64) int64 {
	r := l.findWithParts(&k, m, at, 0)
	if r.label == nil {
		return 0
	}
	return l.covered(k, m, &r)
}

// LastUsed returns the last window from now until a later time of day whose allowance has paid anything, as a time in it, and
// how much that is. If there is none, it returns now and 0.
func (l *Ledger) LastUsed(k Key, m *meter.Meter, now, until int64) (at, used int64) {
	at = now
	for _, s := range [...]*shelf{&l.latest, &l.archive} {
		l.find(s, &k, kindRow, func(lab *label, stored table.Record) bool {
			if lab.name != m.Name || !lab.hasParts || lab.End <= at || lab.Start > until {
				return false
			}
			if n := l.usedOfAllowance(k, m, &record{label: lab, values: valuesOf(stored)}); n > 0 {
				at, used = max(now, lab.Start), n
			}
			return false
		})
	}
	return at, used
}

// OpenAllowance adds the row at a time of day, unless the key has it.
func (l *Ledger) OpenAllowance(k Key, m *meter.Meter, at, now int64) {
	l.openWithParts(&k, m, at, at == now)
}

// NoteAllowance tells the row at a time of day, if there is one, how much of its allowance is used. That includes the debts of
// earlier windows. Leased tokens count once they are reported.
func (l *Ledger) NoteAllowance(k Key, m *meter.Meter, at, used int64) {
	if r := l.findWithParts(&k, m, at, 0); r.label != nil {
		r.values[rowLent] = max(0, used-r.values[rowUnconfirmed]) - l.covered(k, m, &r)
		l.resave(&k, &r)
	}
}

// Lend charges the allowance at a time of day for tokens that its row doesn't count.
func (l *Ledger) Lend(k Key, m *meter.Meter, at, tokens int64) {
	r := l.openWithParts(&k, m, at, false)
	r.raise(rowLent, tokens)
	l.resave(&k, &r)
}

// Unlend is the inverse of Lend.
func (l *Ledger) Unlend(k Key, m *meter.Meter, at, tokens int64) {
	if r := l.findWithParts(&k, m, at, 0); r.label != nil {
		r.lower(rowLent, tokens)
		l.resave(&k, &r)
	}
}

// NotePlan tells a key's current row, if there is one, the limit of m, and whether that has overage. So a late commit knows the
// plan on which its window has ended.
func (l *Ledger) NotePlan(k Key, m *meter.Meter, now int64, hasOverage bool) {
	if r := l.findWithParts(&k, m, now, 0); r.label != nil {
		r.values[rowLimit], r.values[rowHasOverage] = m.Limit, 0
		if hasOverage {
			r.values[rowHasOverage] = 1
		}
		l.resave(&k, &r)
	}
}

// HasOverage returns what NotePlan has told the row at a time of day, and whether there is such a row.
func (l *Ledger) HasOverage(k Key, m *meter.Meter, at int64) (hasOverage, found bool) {
	r := l.findWithParts(&k, m, at, 0)
	return r.values[rowHasOverage] != 0, r.label != nil
}
