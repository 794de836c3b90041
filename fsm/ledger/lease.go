package ledger

import (
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/meter"
)

// A lease is reported as a whole, so one that a reset has interrupted counts after that reset. Its receipts still have the
// row's old number. A record of the lease tells them from the receipts of leases that the reset has erased.

// The positions of that record's values.
const (
	carriedAt  = iota // when the lease was granted, as a time of day
	carriedRow        // the row's number after the reset
)

// Carry notes, just after [Ledger.Reset], that a lease from a time of day is yet to be reported. mark is the lease's.
func (l *Ledger) Carry(k Key, name string, at int64, mark meter.Mark) {
	row := l.findRow(&k, name, at, 0)
	if row.label == nil || row.mark().Number == mark.Number {
		return
	}
	number := int64(row.mark().Number)
	isObsolete := func(lab *label, r table.Record) bool {
		v := valuesOf(r)
		return lab.name == name && row.Contains(v[carriedAt]) && (v[carriedRow] != number || v[carriedAt] == at)
	}
	for r := l.find(&l.archive, &k, kindCarried, isObsolete); r.label != nil; r = l.find(&l.archive, &k, kindCarried, isObsolete) {
		l.remove(r)
	}
	lab := label{kind: kindCarried, Account: k.Account, name: name, Window: row.Window}
	l.insert(&l.archive, &k, lab, values{carriedAt: at, carriedRow: number})
}

// UndoCarried subtracts tokens of a lease from a time of day, if it counts after the row's last reset.
func (l *Ledger) UndoCarried(k Key, name string, at, tokens int64) {
	row := l.findRow(&k, name, at, 0)
	if row.label != nil && l.isCarried(&k, name, at, row.mark().Number) {
		row.values[rowOrigin] |= int64(offsets) // the report may come later
		row.add(-tokens, 0)
		row.save()
	}
}

// isCarried reports whether a lease from a time of day counts in the row with this number.
func (l *Ledger) isCarried(k *Key, name string, at int64, number uint32) bool {
	want := values{carriedAt: at, carriedRow: int64(number)}
	isTheLease := func(lab *label, r table.Record) bool { return lab.name == name && valuesOf(r) == want }
	return l.find(&l.archive, k, kindCarried, isTheLease).label != nil
}
