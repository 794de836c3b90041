package ledger

import "github.com/rlstore/rlstore/fsm/internal/table"

// Plan says which keys the next [Ledger.Divide] will move. Rows that many keys share stay undecided.
func (l *Ledger) Plan(moves func(a Account, key string) bool) {
	fateOf := func(r table.Record) table.Fate {
		switch lab := l.labels.get(r.SetID()); {
		case lab == nil || isSharedName(r.Key()):
			return table.Undecided
		case moves(lab.Account, r.Key()):
			return table.Moves
		}
		return table.Stays
	}
	l.latest.SetPlan(table.Plan{FateOf: fateOf, SizeOf: bytesOf})
	l.archive.SetPlan(table.Plan{FateOf: fateOf, SizeOf: bytesOf})
}

// Prepare is [table.Table.Prepare] for both tables.
func (l *Ledger) Prepare(stripe int) {
	l.latest.Prepare(stripe)
	l.archive.Prepare(stripe)
}

// Divide moves the records of some keys to an empty ledger. moves must agree with the plan.
//
// A row that many keys share stays, unless its pool moves. But those keys may still get refunds or settle reservations,
// so the other ledger gets an empty row that can become negative. A listing adds them up.
func (l *Ledger) Divide(to *Ledger, moves func(a Account, key string) bool) {
	l.wallets.divide(l, to, &to.wallets, moves)
	l.refunds.divide(l, to, &to.refunds, moves)
	l.queues.divide(l, to, &to.queues, moves)

	count := len(l.labels.byID)
	to.labels = labels{byID: make([]*label, count), refs: make([]int, count), ids: map[label]uint32{}}
	var addEmptyRows []func()
	for _, s := range [...]struct{ from, to *shelf }{{&l.latest, &to.latest}, {&l.archive, &to.archive}} {
		s.to.cursor = s.from.cursor
		planned := s.from.Divide(&s.to.Table, func(r table.Record) table.Fate {
			lab, key := l.labels.get(r.SetID()), r.Key()
			if lab == nil {
				return table.Stays // it is corrupt
			}
			if !lab.Pooled { // the plan has decided all rows but the shared ones
				if k, v := lab.Key(key), valuesOf(r); lab.kind == kindRow {
					v[rowUsed], v[rowUnconfirmed], v[rowOrigin] = 0, 0, v[rowOrigin]|int64(offsets)
					if lab.hasParts {
						clear(v[rowUnsealed:])
					}
					addEmptyRows = append(addEmptyRows, func() { to.insert(s.to, &k, *lab, v) })
				}
				return table.Stays
			}
			if !moves(lab.Account, key) {
				return table.Stays
			}
			l.shared.Add(lab.owner(), key, -1)
			to.shared.Add(lab.owner(), key, 1)
			l.handOver(to, r.SetID(), table.Tally{Records: 1, Bytes: bytesOf(r)})
			return table.Moves
		})
		for id, t := range planned { // order-free: sums
			l.handOver(to, id, t)
		}
	}
	for id, lab := range to.labels.byID {
		if lab == nil {
			to.labels.free = append(to.labels.free, uint32(id))
		}
	}
	for _, add := range addEmptyRows { // last, because a new label must not take the id of one that moves
		add()
	}
}

// handOver updates the counters of both ledgers for records that move. Their label keeps its id.
func (l *Ledger) handOver(to *Ledger, labelID uint32, t table.Tally) {
	lab := l.labels.get(labelID)
	if lab == nil {
		return // they are corrupt
	}
	if to.labels.byID[labelID] == nil {
		to.labels.byID[labelID], to.labels.ids[*lab] = lab, labelID
		to.countLabel(lab, 1)
	}
	to.labels.refs[labelID] += t.Records
	to.count(lab.Account, lab.purpose(), t.Bytes)
	l.count(lab.Account, lab.purpose(), -t.Bytes)
	l.unref(labelID, t.Records)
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
