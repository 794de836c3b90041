package ledger

import (
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/internal/table"
)

// Warning identifies the warning of a limit. It includes the limit's numbers, so that a limit can warn again after it
// is raised.
type Warning struct {
	Limit      string
	Burst, Per int64
}

// Quiet says for how long a warning isn't repeated: until the end of a window of the calendar, or else for a duration.
type Quiet struct {
	Start, End int64 // times of day
	Nanos      uint64
}

func (l *Ledger) findWarning(k *Key, w Warning) record {
	return l.find(&l.latest, k, kindWarning, func(lab *label, _ table.Record) bool {
		return Warning{lab.name, lab.burst, lab.per} == w
	})
}

// HasWarned reports whether a key's warning must not be repeated yet. hasRecord says that a new one needs no more room.
func (l *Ledger) HasWarned(k Key, w Warning, now algorithm.Moment) (warned, hasRecord bool) {
	r := l.findWarning(&k, w)
	if r.label == nil {
		return false, false
	}
	clockWasSetBack := !r.usesClusterTime() && now.Wall < r.Start-(r.End-r.Start)
	return !r.isOver(r.shelf.Get(r.place), now) && !clockWasSetBack, true
}

// SetWarned records that a key has had a warning. now is the cluster time.
func (l *Ledger) SetWarned(k Key, w Warning, now uint64, q Quiet) {
	l.remove(l.findWarning(&k, w))
	lab := label{kind: kindWarning, Account: k.Account, name: w.Limit, burst: w.Burst, per: w.Per}
	var v values
	if lab.Window = (Window{Start: q.Start, End: q.End, Until: q.End}); lab.usesClusterTime() {
		v[0] = int64(now + q.Nanos)
	}
	l.insert(&l.latest, &k, lab, v)
}
