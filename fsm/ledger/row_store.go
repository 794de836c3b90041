package ledger

import (
	"cmp"
	"encoding/binary"

	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/meter"
)

// For each meter, the row of a key that ends last is in Ledger.latest, and the others are in Ledger.archive.

// sharedMark begins the name of a row for the keys that found no room. Callers can't use control characters.
const sharedMark = 0

func isSharedName(name string) bool { return name != "" && name[0] == sharedMark }

// locate replaces the key "" with a name for one window. Those keys may have different billing days, so their windows
// can overlap, and none of their rows may end another.
func (k *Key) locate(w *meter.Window) {
	if k.Name == "" {
		name := binary.BigEndian.AppendUint64([]byte{sharedMark}, uint64(w.Start))
		*k = k.Key(string(binary.BigEndian.AppendUint64(name, uint64(w.End))))
	}
}

func (l *Ledger) findLatest(k *Key, name string) record {
	return l.find(&l.latest, k, kindRow, func(lab *label, _ table.Record) bool { return lab.name == name })
}

// eachArchived calls visit for a key's archived rows of one meter, in an order that differs between replicas.
func (l *Ledger) eachArchived(k *Key, name string, visit func(*label, values)) {
	l.find(&l.archive, k, kindRow, func(lab *label, r table.Record) bool {
		if lab.name == name {
			visit(lab, valuesOf(r))
		}
		return false
	})
}

// findRow returns the row that contains a time. If number isn't 0, the row must have it, and may also have ended at
// that time: an edit can follow a take within the same nanosecond.
func (l *Ledger) findRow(k *Key, name string, at int64, number uint32) record {
	matches := func(lab *label, v values) bool {
		if number == 0 {
			return lab.Contains(at)
		}
		return v.mark().Number == number && lab.Start <= at && at <= lab.End
	}
	if r := l.findLatest(k, name); r.label != nil && matches(r.label, r.values) {
		return r
	}
	var best *label
	var bestMark meter.Mark
	l.eachArchived(k, name, func(lab *label, v values) {
		// Rows from format 3 may overlap, and all replicas must choose the same one.
		if matches(lab, v) && (best == nil || compareWindows(&lab.Window, &best.Window) > 0) {
			best, bestMark = lab, v.mark()
		}
	})
	if best == nil {
		return record{}
	}
	return l.find(&l.archive, k, kindRow, func(lab *label, r table.Record) bool {
		v := valuesOf(r)
		return lab == best && v.mark() == bestMark
	})
}

// findMarked is like findRow, but also accepts the key "".
func (l *Ledger) findMarked(k *Key, m *meter.Meter, at int64, number uint32) record {
	if k.Name == "" {
		shared := *k
		shared.locate(m.WindowAt(at))
		k = &shared
	}
	return l.findRow(k, m.Name, at, number)
}

func compareWindows(a, b *meter.Window) int {
	return cmp.Or(cmp.Compare(a.End, b.End), cmp.Compare(a.Start, b.Start),
		cmp.Compare(a.Until, b.Until), cmp.Compare(a.NextEnd, b.NextEnd))
}

// open returns the row that contains a time, and adds it if necessary. If isNow is true, the row follows m.
func (l *Ledger) open(k *Key, m *meter.Meter, at int64, isNow bool) record {
	w := m.WindowAt(at)
	k.locate(w)
	r := l.findLatest(k, m.Name)
	switch {
	case r.label == nil || at < r.Start:
		if archived := l.findRow(k, m.Name, at, 0); archived.label != nil {
			return archived
		}
		return l.addAmongOthers(k, m, at, r)
	case at >= r.End:
		return l.succeed(k, m, r, r.Window, at)
	case !isNow:
		return r
	case r.End != w.End || r.Start < w.Start:
		return l.succeed(k, m, r, meter.Window{Start: r.Start, End: at, NextEnd: w.NextEnd, Until: max(r.Until, w.NextEnd)}, at)
	case r.Until < w.Until || r.NextEnd != w.NextEnd || r.isBrief && !m.IsBrief:
		longer := *r.label
		longer.Until, longer.NextEnd = max(r.Until, w.Until), w.NextEnd
		longer.isBrief = r.isBrief && m.IsBrief
		l.remove(r)
		l.insert(&l.latest, k, longer, r.values)
		r = l.findLatest(k, m.Name)
	}
	r.values[rowLimit] = m.Limit
	return r
}

// succeed archives a key's latest row with the given window, and adds the row that contains a later time.
func (l *Ledger) succeed(k *Key, m *meter.Meter, last record, ended meter.Window, at int64) record {
	l.archiveAs(k, last, ended)
	w := *m.WindowAt(at)
	w.Start = max(w.Start, ended.End)
	l.insert(&l.latest, k, labelFor(k, m, w), newRow(m, at, last.mark().Number+1))
	return l.findLatest(k, m.Name)
}

// archiveAs moves a latest row to the archive, unless it says nothing.
func (l *Ledger) archiveAs(k *Key, r record, w meter.Window) {
	l.remove(r)
	hasCounts := r.values[rowUsed] != 0 || r.values[rowUnconfirmed] != 0 || r.words() > wordsPerRecord
	if hasCounts || r.origin().WasSet() {
		lab := *r.label
		lab.Window = w
		l.insert(&l.archive, k, lab, r.values)
	}
}

// addAmongOthers adds a row for a time that no row contains. latest is missing, or begins after that time.
func (l *Ledger) addAmongOthers(k *Key, m *meter.Meter, at int64, latest record) record {
	w, number, s := *m.WindowAt(at), uint32(0), &l.latest
	makeWay := func(other *label, v values) {
		number = max(number, v.mark().Number)
		if other.End <= at {
			w.Start = max(w.Start, other.End)
		} else {
			w.End, s = min(w.End, other.Start), &l.archive
		}
	}
	l.eachArchived(k, m.Name, makeWay)
	if latest.label != nil {
		makeWay(latest.label, latest.values)
	}
	l.insert(s, k, labelFor(k, m, w), newRow(m, at, number+1))
	return l.findRow(k, m.Name, at, 0)
}

func newRow(m *meter.Meter, at int64, number uint32) values {
	return values{rowLimit: m.Limit, rowMark: int64(number), rowOrigin: int64(originAt(at, 0))}
}

func labelFor(k *Key, m *meter.Meter, w meter.Window) label {
	return label{kind: kindRow, Account: k.Account, name: m.Name, Window: w, hasParts: m.HasParts, isBrief: m.IsBrief}
}

// AddRow adds a row from an older format. The result doesn't depend on the order of the calls.
func (l *Ledger) AddRow(row Row) {
	lab := label{kind: kindRow, Account: row.Account, name: row.Meter, Window: row.Window}
	l.addRow(lab, row.Key, values{row.Used, row.Unconfirmed, row.Limit, valueOfMark(row.Mark), int64(row.Origin)})
}

// addRow is like AddRow. Several shards may have a row with the same window for the keys that found no room; those are added up.
func (l *Ledger) addRow(lab label, key string, v values) {
	k, w := lab.Key(key), &lab.Window
	k.locate(w)
	r, s := l.findLatest(&k, lab.name), &l.latest
	switch {
	case r.label == nil:
	case key == "":
		l.remove(r)
		if r.hasParts && !lab.hasParts {
			v.addParts()
		} else if lab.hasParts && !r.hasParts {
			r.addParts()
		}
		if lab.hasParts = lab.hasParts || r.hasParts; lab.hasParts {
			v.mergeParts(&r.values)
		}
		lab.isBrief = lab.isBrief && r.isBrief
		// If either part may be negative, so may the sum, because a third part may follow.
		a, b := v.origin(), r.origin()
		v[rowOrigin], v[rowLimit] = int64(min(a&^offsets, b&^offsets)|(a|b)&offsets), max(v[rowLimit], r.values[rowLimit])
		v.add(r.values[rowUsed], r.values[rowUnconfirmed])
		w.Until, w.NextEnd = max(w.Until, r.Until), max(w.NextEnd, r.NextEnd)
	case compareWindows(w, &r.Window) > 0:
		l.remove(r)
		l.insert(&l.archive, &k, *r.label, r.values)
	default:
		s = &l.archive
	}
	l.insert(s, &k, lab, v)
}
