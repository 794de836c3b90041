package ledger

import "github.com/rlstore/rlstore/fsm/internal/table"

// Divide moves the records of some keys to an empty ledger.
//
// A row that many keys share stays, unless its pool moves. But those keys may still get refunds or settle reservations,
// so the other ledger gets an empty row that can become negative. A listing adds them up.
func (l *Ledger) Divide(to *Ledger, moves func(a Account, key string) bool) {
	l.wallets.divide(l, to, &to.wallets, moves)
	l.refunds.divide(l, to, &to.refunds, moves)
	l.queues.divide(l, to, &to.queues, moves)

	type tally struct {
		id             uint32 // in the other ledger
		records, bytes int
	}
	moved := make([]tally, len(l.labels.byID)) // by label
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
					if lab.hasParts {
						clear(v[rowUnsealed:])
					}
					addEmptyRows = append(addEmptyRows, func() { to.insert(s.to, &k, *lab, v) })
				}
				return 0, table.Stays
			}
			if !moves(lab.Account, key) {
				return 0, table.Stays
			}
			t := &moved[r.SetID()]
			if t.records == 0 {
				t.id = to.ref(*lab)
			}
			t.records, t.bytes = t.records+1, t.bytes+bytesOf(r)
			if isSharedName(key) {
				l.shared.Add(lab.owner(), key, -1)
				to.shared.Add(lab.owner(), key, 1)
			}
			return t.id, table.Moves
		})
		for _, add := range addEmptyRows {
			add()
		}
	}
	for id, t := range moved {
		if lab := l.labels.byID[id]; t.records > 0 {
			to.labels.refs[t.id] += t.records - 1
			to.count(lab.Account, lab.purpose(), t.bytes)
			l.count(lab.Account, lab.purpose(), -t.bytes)
			l.unref(uint32(id), t.records)
		}
	}
}

// Sizes passes the memory of each record in one of the [table.Stripes] to visit. The key of shared rows is "".
func (l *Ledger) Sizes(stripe int, visit func(a Account, key string, bytes int)) {
	for _, s := range [...]*shelf{&l.latest, &l.archive} {
		for r := range s.Stripe(stripe).Records {
			if lab := l.labels.get(r.SetID()); lab != nil {
				visit(lab.Account, keyOf(r.Key()), bytesOf(r))
			}
		}
	}
	for _, w := range l.wallets.stripes[stripe] {
		visit(w.key.Account, w.key.Name, w.bytes)
	}
	for _, log := range l.refunds.stripes[stripe] {
		visit(log.key.Account, log.key.Name, log.bytes)
	}
	for _, q := range l.queues.stripes[stripe] {
		visit(q.key.Account, q.key.Name, q.bytes)
	}
}
