package ledger

import "github.com/rlstore/rlstore/fsm/internal/table"

// Divide moves the records of some keys to an empty ledger.
//
// A row that many keys share stays, unless its pool moves. But those keys may still get refunds or settle reservations,
// so the other ledger gets an empty row that can become negative. A listing adds them up.
func (l *Ledger) Divide(to *Ledger, moves func(a Account, key string) bool) {
	ids := make([]uint32, len(l.labels.byID)) // in the other ledger, plus 1
	for _, s := range [...]struct{ from, to *shelf }{{&l.latest, &to.latest}, {&l.archive, &to.archive}} {
		var addEmptyRows []func()
		s.to.cursor = s.from.cursor
		s.from.Divide(&s.to.Table, func(r table.Record) (uint32, table.Fate) {
			lab, key := l.labels.get(r.SetID()), r.Key()
			if lab == nil {
				return 0, table.Stays // it is corrupt
			}
			if isSharedName(key) && !lab.Pooled {
				if k, v := lab.Key(key), valuesOf(r); lab.kind == kindRow {
					v[rowUsed], v[rowUnconfirmed], v[rowOrigin] = 0, 0, v[rowOrigin]|int64(offsets)
					addEmptyRows = append(addEmptyRows, func() { to.insert(s.to, &k, *lab, v) })
				}
				return 0, table.Stays
			}
			if !moves(lab.Account, key) {
				return 0, table.Stays
			}
			id := &ids[r.SetID()]
			if *id == 0 {
				*id = to.ref(*lab) + 1
			} else {
				to.labels.refs[*id-1]++
			}
			to.countRecord(lab, key, 1)
			l.release(r)
			return *id - 1, table.Moves
		})
		for _, add := range addEmptyRows {
			add()
		}
	}
}
