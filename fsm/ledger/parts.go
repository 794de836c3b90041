package ledger

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/meter"
)

// From format 5 on, a row knows how its tokens were paid:
//
//	used = included + from credits + owed + overage
//
// It stores neither included, which is the rest, nor the debts of a limit with credits, which are in the wallet. An older row
// gets its parts when it next changes. All that credits hadn't paid then counts as included.

// The positions of the further values of a row with parts. A record ends after the last one that isn't 0, so a row that
// has only included tokens is no larger than an older one.
const (
	// rowUnsealed counts the tokens whose receipts have no seal: those from memory, and from before the row had parts.
	// Anybody can make up such a receipt, so it reaches no others.
	rowUnsealed = rowOldFromCredits + iota
	rowFromCredits
	rowOverage
	rowHasOverage // 1 if its limit has overage; see [Ledger.NotePlan]
	rowPriority   // tokens of takes with priority; only if the limit has credits and headroom

	// See borrowed.go.
	rowBorrowed
	rowBorrowedOwed    // the part that the next window pays
	rowBorrowedCurrent // and the current one
	rowBorrowedEnd     // of the current window, as a time of day
	rowBorrowedNextEnd

	rowLent // how much of the window's allowance has gone to other rows; see [Ledger.NoteAllowance]

	// A take from memory can be refunded before it is reported.
	rowEarlyRefunds
	rowEarlyUntil // the time of day of the latest such take

	// Such a take can also be reported after its limit has shrunk.
	rowFormerLimit
	rowFormerUntil // the time of day of that edit

	rowMarkers // from format 6 on; see stretch.go

	rowValues = rowMarkers + maxMarkers*markerValues
)

// findWithParts is like findMarked, and gives the row its parts.
func (l *Ledger) findWithParts(k *Key, m *meter.Meter, at int64, number uint32) record {
	r := l.findMarked(k, m, at, number)
	if r.label == nil || r.hasParts {
		return r
	}
	located := *k
	located.locate(&r.Window)
	return l.addParts(&located, r)
}

// openWithParts is like open, and gives the row its parts.
func (l *Ledger) openWithParts(k *Key, m *meter.Meter, at int64, isNow bool) record {
	r := l.open(k, m, at, isNow)
	if isNow { // the row may be in the archive, behind that of a take that waits
		r.values[rowLimit] = m.Limit
	}
	if r.hasParts {
		return r
	}
	return l.addParts(k, r)
}

func (l *Ledger) addParts(k *Key, r record) record {
	lab := *r.label
	lab.hasParts = true
	r.values.addParts()
	return l.replace(k, r, lab)
}

func (v *values) addParts() {
	v[rowFromCredits] = max(0, min(v[rowOldFromCredits], v[rowUsed]))
	v[rowUnsealed] = v[rowUsed]
}

// raise adds tokens to one of the counts.
func (v *values) raise(i int, tokens int64) { v[i] = min(v[i]+tokens, api.MaxCost) }

// lower takes up to some tokens off one of the counts, and returns how many.
func (v *values) lower(i int, most int64) (tokens int64) {
	tokens = max(0, min(most, v[i]))
	v[i] -= tokens
	return tokens
}

// covered returns the tokens of a row that the allowance of its own window has paid.
func (l *Ledger) covered(k Key, m *meter.Meter, r *record) int64 {
	tokens := r.values[rowUsed] - r.values[rowFromCredits] - r.values[rowOverage] - r.values[rowBorrowed]
	if w := l.Wallet(k); w != nil {
		tokens -= w.leftToLaterAllowances(r.id(m))
	}
	return max(0, tokens)
}

// NoteFormerLimit makes a key's current row remember its limit, if an edit lowers that. Call it before the row follows the edit.
// It doesn't accept the key "".
func (l *Ledger) NoteFormerLimit(k Key, m *meter.Meter, now int64) {
	if r := l.findWithParts(&k, m, now, 0); r.label != nil && m.Limit < r.values[rowLimit] {
		r.values[rowFormerLimit], r.values[rowFormerUntil] = max(r.values[rowFormerLimit], r.values[rowLimit]), now
		l.resave(&k, &r)
	}
}

// FormerRoom returns what such a limit has left for tokens of the window at a time of day, if it still applied at firstAt.
func (l *Ledger) FormerRoom(k Key, m *meter.Meter, at, firstAt int64) int64 {
	r := l.findWithParts(&k, m, at, 0)
	if r.label == nil || firstAt > r.values[rowFormerUntil] {
		return 0
	}
	return max(0, r.values[rowFormerLimit]-l.covered(k, m, &r))
}

// UsedWithPriority returns how many tokens of a key's current row had priority. It doesn't accept the key "".
func (l *Ledger) UsedWithPriority(k Key, meter string, now int64) int64 {
	return l.findRow(&k, meter, now, 0).values[rowPriority]
}

// LatestOverage returns the overage in the latest stretch of a key's current row. It doesn't accept the key "".
func (l *Ledger) LatestOverage(k Key, meter string, now int64) int64 {
	r := l.findRow(&k, meter, now, 0)
	return r.latestStretch().overage
}

// mergeParts adds the parts of another shard's row for the keys that found no room.
func (v *values) mergeParts(other *values) {
	for _, i := range [...]int{rowUnsealed, rowOverage, rowBorrowed, rowBorrowedOwed, rowBorrowedCurrent, rowEarlyRefunds} {
		v.raise(i, other[i])
	}
	for _, i := range [...]int{rowBorrowedEnd, rowBorrowedNextEnd, rowEarlyUntil} {
		v[i] = max(v[i], other[i])
	}
}
