package ledger

import (
	"slices"

	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/meter"
)

// A restore erases the takes since its backup, but those from memory count after all if they are reported later. A record
// of each such report tells their receipts from the erased ones.

// The positions of that record's values: the times of day of the report's first and last take.
const (
	salvagedFirst = iota
	salvagedLast
)

// maxSalvaged bounds a key's records. Further reports widen the latest, so none of their refunds is rejected.
const maxSalvaged = 64

// Salvage notes that a key's takes between two times of day were reported. The note is kept until a time of day. It
// doesn't accept the key "".
func (l *Ledger) Salvage(k Key, first, last, until int64) {
	if l.WasSalvaged(k, first, last) {
		return
	}
	var all []values
	l.find(&l.archive, &k, kindSalvaged, func(_ *label, r table.Record) bool {
		all = append(all, valuesOf(r))
		return false
	})
	if len(all) >= maxSalvaged {
		latest := slices.MaxFunc(all, func(a, b values) int { return slices.Compare(a[:], b[:]) })
		r := l.find(&l.archive, &k, kindSalvaged, func(_ *label, r table.Record) bool { return valuesOf(r) == latest })
		first, last, until = min(first, latest[salvagedFirst]), max(last, latest[salvagedLast]), max(until, r.Until)
		l.remove(r)
	}
	lab := label{kind: kindSalvaged, Account: k.Account, Window: meter.Window{Until: until}}
	l.insert(&l.archive, &k, lab, values{salvagedFirst: first, salvagedLast: last})
}

// WasSalvaged reports whether one note of [Ledger.Salvage] includes both times of day.
func (l *Ledger) WasSalvaged(k Key, first, last int64) bool {
	return l.find(&l.archive, &k, kindSalvaged, func(_ *label, r table.Record) bool {
		v := valuesOf(r)
		return v[salvagedFirst] <= first && last <= v[salvagedLast]
	}).label != nil
}
