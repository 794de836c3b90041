package ledger

import (
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/meter"
)

// Warning identifies a threshold of a limit. One from format 3 has the percent 0, and stands for the limit's lowest.
type Warning struct {
	Limit        string
	Percent, Per int64
}

// warnedTotal is the position of the value that says how much the key could use in all.
const warnedTotal = 1

// Quiet says for how long a warning isn't repeated: until the end of a window of the calendar, or else for a duration.
type Quiet struct {
	Start, End int64 // times of day
	Nanos      uint64
}

// QuietAfter returns how long a limit doesn't repeat a warning: until its window ends, or else for the given nanoseconds.
func QuietAfter(l *algorithm.Limit, at algorithm.Moment, nanos uint64) Quiet {
	if !l.Algorithm.Traits().Calendar {
		return Quiet{Nanos: nanos}
	}
	end, _ := l.Calendar().NthStart(at.Wall, 1)
	return Quiet{Start: l.Calendar().Start(at.Wall), End: end}
}

func (l *Ledger) findWarning(k *Key, w Warning) record {
	return l.find(&l.latest, k, kindWarning, func(lab *label, _ table.Record) bool { return lab.warning() == w })
}

func (lab *label) warning() Warning { return Warning{lab.name, lab.percent, lab.per} }

// IsQuiet reports whether a key's warning must not be repeated yet.
func (l *Ledger) IsQuiet(k Key, w Warning, now algorithm.Moment) bool {
	r := l.findWarning(&k, w)
	return r.label != nil && r.isQuiet(now)
}

func (r *record) isQuiet(now algorithm.Moment) bool {
	clockWasSetBack := !r.usesClusterTime() && now.Wall < r.Start-(r.End-r.Start)
	return !r.isOver(r.shelf.Get(r.place), now) && !clockWasSetBack
}

// UsedAtFull takes the place of the percentage in a record that has, instead of a total, what the key had used at its last warning
// of 100%.
const UsedAtFull = 101

// NoteTotal gives a key's warnings for the limit of w another total, whatever their percentages. It forgets those whose total
// has grown, if isBelow says that the key is below their percentage now.
func (l *Ledger) NoteTotal(k Key, w Warning, total int64, isBelow func(percent int64) bool) {
	for {
		r := l.find(&l.latest, &k, kindWarning, func(lab *label, stored table.Record) bool {
			return lab.name == w.Limit && lab.per == w.Per && lab.percent != UsedAtFull && valuesOf(stored)[warnedTotal] != total
		})
		switch {
		case r.label == nil:
			return
		case total > r.values[warnedTotal] && isBelow(r.percent):
			l.remove(r)
		default:
			r.values[warnedTotal] = total
			r.save()
		}
	}
}

// ForgetWarnings lets those warnings of a key come again that match.
func (l *Ledger) ForgetWarnings(k Key, matches func(Warning) bool) {
	for {
		r := l.find(&l.latest, &k, kindWarning, func(lab *label, _ table.Record) bool { return matches(lab.warning()) })
		if r.label == nil {
			return
		}
		l.remove(r)
	}
}

// ShortenWarnings replaces the quiet period of a key's warnings for a monthly limit with q, if that ends sooner.
func (l *Ledger) ShortenWarnings(k Key, limit string, q Quiet) {
	outlasts := func(lab *label, _ table.Record) bool { return lab.name == limit && lab.per == 0 && lab.End > q.End }
	for {
		r := l.find(&l.latest, &k, kindWarning, outlasts)
		if r.label == nil {
			return
		}
		l.SetWarned(k, r.warning(), r.values[warnedTotal], 0, q)
	}
}

// HasWarned is like [Ledger.IsQuiet], but a warning may be repeated once the total has grown, as in format 4. So HasWarned
// remembers a total that has shrunk.
func (l *Ledger) HasWarned(k Key, w Warning, total int64, now algorithm.Moment) bool {
	r := l.findWarning(&k, w)
	if r.label == nil || total > r.values[warnedTotal] {
		return false
	}
	if total < r.values[warnedTotal] {
		r.values[warnedTotal] = total
		r.save()
	}
	return r.isQuiet(now)
}

// WarnedTotal returns the total of a key's last warning, or 0.
func (l *Ledger) WarnedTotal(k Key, w Warning) int64 { return l.findWarning(&k, w).values[warnedTotal] }

// SetWarned records that a key has had a warning. now is the cluster time.
func (l *Ledger) SetWarned(k Key, w Warning, total int64, now uint64, q Quiet) {
	l.remove(l.findWarning(&k, w))
	lab := label{kind: kindWarning, Account: k.Account, name: w.Limit, percent: w.Percent, per: w.Per}
	v := values{warnedTotal: total}
	if lab.Window = (meter.Window{Start: q.Start, End: q.End, Until: q.End}); lab.usesClusterTime() {
		v[0] = int64(now + q.Nanos)
	}
	l.insert(&l.latest, &k, lab, v)
}
