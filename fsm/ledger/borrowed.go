package ledger

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/meter"
)

// Without credits there is no wallet. A commit that doesn't fit into its own window then borrows from the level: from the
// allowance of the current window, and as a debt from that of the next one. The level only knows the sum of all debts. So each
// row remembers its part, and which of the two windows pays it.

// Borrowed is the part of a posting that the allowances of later windows pay.
type Borrowed struct {
	Tokens       int64
	Owed         int64 // the part that the next window pays; the current one pays the rest
	End, NextEnd int64 // of these windows, as times of day
}

// advanceBorrowed makes the window of a time of day the current one.
func (v *values) advanceBorrowed(now int64) {
	switch {
	case now >= v[rowBorrowedNextEnd]:
		clear(v[rowBorrowedOwed : rowBorrowedNextEnd+1])
	case now >= v[rowBorrowedEnd]:
		v[rowBorrowedCurrent], v[rowBorrowedOwed], v[rowBorrowedEnd] = v[rowBorrowedOwed], 0, v[rowBorrowedNextEnd]
	}
}

func (v *values) owed(now int64) int64 {
	if now >= v[rowBorrowedEnd] {
		return 0
	}
	return v[rowBorrowedOwed]
}

func (v *values) borrow(c *Borrowed, now int64) {
	if c.Tokens == 0 {
		return
	}
	v.advanceBorrowed(now)
	v.raise(rowBorrowed, c.Tokens)
	v.raise(rowBorrowedOwed, c.Owed)
	v.raise(rowBorrowedCurrent, c.Tokens-c.Owed)
	v[rowBorrowedEnd], v[rowBorrowedNextEnd] = c.End, c.NextEnd
}

// unborrow takes up to some tokens off what later allowances pay, the latest first, and returns how many.
func (v *values) unborrow(most, now int64, back *Returned) int64 {
	v.advanceBorrowed(now)
	tokens := v.lower(rowBorrowed, most)
	owed := v.lower(rowBorrowedOwed, tokens)
	back.ToNextAllowance += owed
	back.ToCurrentAllowance += v.lower(rowBorrowedCurrent, tokens-owed)
	if v[rowBorrowed] == 0 {
		clear(v[rowBorrowed : rowBorrowedNextEnd+1])
	}
	return tokens
}

// Owed returns what a key's rows have borrowed from the next window. It doesn't accept the key "".
func (l *Ledger) Owed(k Key, m *meter.Meter, now int64) (tokens int64) {
	for _, id := range l.borrowers(&k, m, now) {
		r := l.findRow(&k, m.Name, id.start, id.number)
		tokens += r.values.owed(now)
	}
	return tokens
}

// LowerOwed tells a key's rows that their level has at most this debt now. Of the rest, up to unpaid tokens become overage, and
// it returns how many. The current allowance has paid the others, the oldest debt first. It doesn't accept the key "".
func (l *Ledger) LowerOwed(k Key, m *meter.Meter, now, debt, unpaid int64) (overage int64) {
	for _, id := range slices.Backward(l.borrowers(&k, m, now)) {
		r := l.findRow(&k, m.Name, id.start, id.number)
		v := &r.values
		v.advanceBorrowed(now)
		kept := min(debt, v[rowBorrowedOwed])
		lost := min(unpaid-overage, v[rowBorrowedOwed]-kept)
		paid := v[rowBorrowedOwed] - kept - lost
		debt, overage = debt-kept, overage+lost
		v.raise(rowOverage, v.unborrow(lost, now, new(Returned)))
		if r.Contains(now) {
			v.unborrow(paid, now, new(Returned))
		} else {
			v.raise(rowBorrowedCurrent, v.lower(rowBorrowedOwed, paid))
		}
		l.resave(&k, &r)
	}
	return overage
}

// MoveOwed lets an open wallet pay or owe the debt of a level. If the rows owe less, the rest is older than their parts, and the
// current row has it.
func (l *Ledger) MoveOwed(w *Wallet, m *meter.Meter, now, debt int64) {
	k := w.key
	move := func(r *record, tokens int64) {
		paid, _ := w.pay(r.debtOf(r.mark().Number, &Posting{At: min(now, r.End-1)}, tokens), true, now)
		r.values.raise(rowFromCredits, paid)
		l.resave(&k, r)
		debt -= tokens
	}
	for _, id := range l.borrowers(&k, m, now) {
		r := l.findRow(&k, m.Name, id.start, id.number)
		move(&r, r.values.unborrow(min(debt, r.values.owed(now)), now, new(Returned)))
	}
	if r := l.findWithParts(&k, m, now, 0); r.label != nil {
		move(&r, min(debt, l.covered(k, m, &r)))
	}
}

// ForgetBorrowed tells a key's rows that their level was replaced, and has nothing that they have borrowed. It doesn't accept the
// key "".
func (l *Ledger) ForgetBorrowed(k Key, m *meter.Meter, now int64) {
	l.LowerOwed(k, m, now, 0, 0)
	for _, id := range l.borrowers(&k, m, now) {
		r := l.findRow(&k, m.Name, id.start, id.number)
		clear(r.values[rowBorrowedOwed : rowBorrowedNextEnd+1])
		l.resave(&k, &r)
	}
}

// borrower names a row for [Ledger.findRow].
type borrower struct {
	start  int64
	number uint32
}

// borrowers returns the rows that have borrowed from the current or the next window, oldest first.
func (l *Ledger) borrowers(k *Key, m *meter.Meter, now int64) (rows []borrower) {
	for _, s := range [...]*shelf{&l.latest, &l.archive} {
		l.find(s, k, kindRow, func(lab *label, r table.Record) bool {
			if len(r.Words()) < rowBorrowedNextEnd*table.WordSize || lab.name != m.Name {
				return false
			}
			if v := valuesOf(r); now < v[rowBorrowedNextEnd] {
				rows = append(rows, borrower{lab.Start, v.mark().Number})
			}
			return false
		})
	}
	slices.SortFunc(rows, func(a, b borrower) int { return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(a.number, b.number)) })
	return rows
}
