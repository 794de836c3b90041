package ledger

import (
	"encoding/binary"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/internal/wire"
)

// A row counts what one key was served, for one meter in one window.
//
//   - Tokens count in the row that contains their time. Nothing ever moves them to another.
//   - If an edit changes a meter's windows, the key's current row ends at that moment, and the next one begins there.
//   - A row is kept for as long as the longest keep that its meter had while it was current.
//   - The keys that found no room share one row for each window.
//   - A count stops at [api.MaxCost], which programs can read exactly from JSON.

// Row is a row of usage.
type Row struct {
	Account
	Key   string // "" for the keys that found no room
	Meter string
	meter.Window

	// Used is negative if a take was refunded before it was reported, or in another account.
	Used        int64
	Unconfirmed int64 // leased tokens that nobody has reported
	Limit       int64 // as of the end of the window, or the last edit
	meter.Mark
	Origin Origin

	// These are parts of Used. Owed lacks the debts in the key's wallet; see [Wallet.OwedFor].
	FromCredits, Owed, Overage int64
	HasParts                   bool // otherwise, it is from before format 5, and has only FromCredits
	IsBrief                    bool // see [meter.Meter]
}

// Origin says since when a row has been counting, as a time of day. Its lowest bits say how that began.
type Origin int64

const (
	byReset  Origin = 1
	byImport Origin = 2
	offsets  Origin = 4 // see [Ledger.Offset]
)

func originAt(wall int64, how Origin) Origin { return Origin(wall)&^7 | how }

// Since returns the time of day, rounded down by a few nanoseconds.
func (o Origin) Since() int64 { return int64(o &^ 7) }

// WasSet reports whether a reset or an import has replaced all that was counted before.
func (o Origin) WasSet() bool { return o&(byReset|byImport) != 0 }

// The positions of a row's values.
const (
	rowUsed = iota
	rowUnconfirmed
	rowLimit
	rowMark
	rowOrigin
	rowOldFromCredits // only without parts
)

func valueOfMark(m meter.Mark) int64 { return int64(m.Number) | int64(m.Imports)<<32 }
func markOf(value int64) meter.Mark {
	return meter.Mark{Number: uint32(value), Imports: uint32(value >> 32)}
}
func (v *values) mark() meter.Mark { return markOf(v[rowMark]) }

func (v *values) origin() Origin { return Origin(v[rowOrigin]) }

// count adds tokens that were served at a time of day.
func (v *values) count(at, used, unconfirmed int64) {
	if o := v.origin(); at < o.Since() && !o.WasSet() {
		v[rowOrigin] = int64(originAt(at, o&offsets))
	}
	v.add(used, unconfirmed)
}

// add changes the counts of a row.
func (v *values) add(used, unconfirmed int64) {
	v[rowUnconfirmed] = min(max(0, v[rowUnconfirmed]+unconfirmed), api.MaxCost)
	least := -v[rowUnconfirmed]
	if v.origin()&offsets != 0 {
		least = -api.MaxCost
	}
	v[rowUsed] = min(max(least, v[rowUsed]+used), api.MaxCost)
}

// Record counts tokens that a key is served now, or that it leases.
func (l *Ledger) Record(k Key, m *meter.Meter, now, used, unconfirmed int64) meter.Mark {
	if unconfirmed == 0 {
		if mark, ok := l.recordInPlace(&k, m, now, used); ok {
			return mark
		}
	}
	r := l.open(&k, m, now, true)
	r.count(now, used, unconfirmed)
	r.save()
	return r.mark()
}

// recordInPlace is a faster [Ledger.Record] for a key whose latest row has exactly the meter's window and limit.
func (l *Ledger) recordInPlace(k *Key, m *meter.Meter, now, used int64) (_ meter.Mark, ok bool) {
	w := m.WindowAt(now)
	place := l.latest.Find(k.Hash, k.Name, func(r table.Record) bool {
		lab := l.labels.get(r.SetID())
		return lab != nil && lab.Window == *w && lab.kind == kindRow && lab.name == m.Name && lab.Account == k.Account
	})
	if !place.Found {
		return meter.Mark{}, false
	}
	r := l.latest.Edit(place)
	words := r.Words()
	if len(words) != wordsPerRecord*table.WordSize {
		return meter.Mark{}, false
	}
	value := func(i int) int64 { return int64(binary.LittleEndian.Uint64(words[(i-1)*table.WordSize:])) }
	if value(rowLimit) != m.Limit || now < Origin(value(rowOrigin)).Since() {
		return meter.Mark{}, false
	}
	r.PutHeader(r.SetID(), uint64(min(int64(r.Timestamp())+used, api.MaxCost)))
	return markOf(value(rowMark)), true
}

// RecordLate counts tokens that a key was served at an earlier time. m may be newer than that, so it ends no row.
func (l *Ledger) RecordLate(k Key, m *meter.Meter, at, used int64) {
	r := l.open(&k, m, at, false)
	r.count(at, used, 0)
	r.save()
}

// RecordFromCredits changes how many of the tokens that were served at some time count as paid by credits.
func (l *Ledger) RecordFromCredits(k Key, m *meter.Meter, at, tokens int64) {
	r := l.open(&k, m, at, false)
	if o := r.origin(); o&byReset == 0 || o.Since() <= at {
		r.values[rowOldFromCredits] = min(max(0, r.values[rowOldFromCredits]+tokens), api.MaxCost)
		r.save()
	}
}

// Settle corrects what [Ledger.Record] has counted at some time, now that the real cost is known. used and unconfirmed
// are the differences. An import since then has replaced what was counted, so nothing is taken from it.
func (l *Ledger) Settle(k Key, m *meter.Meter, at int64, mark meter.Mark, used, unconfirmed int64) {
	r := l.findMarked(&k, m, at, mark.Number)
	switch {
	case r.label == nil && used > 0:
		l.RecordLate(k, m, at, used)
		return
	case r.label == nil:
		return
	case r.mark().Imports != mark.Imports:
		used, unconfirmed = max(0, used), 0
	}
	r.add(used, unconfirmed)
	r.save()
}

// Undo subtracts tokens that were counted at some time, in the row with this number. It reports whether a reset or a
// purge has erased them already.
func (l *Ledger) Undo(k Key, m *meter.Meter, at int64, number uint32, tokens int64) (erased bool) {
	r := l.findMarked(&k, m, at, number)
	if r.label == nil {
		return l.findMarked(&k, m, at, 0).label != nil
	}
	if o := r.origin(); at < o.Since() && !o.WasSet() { // the row is newer than the take
		return true
	}
	r.add(-tokens, 0)
	r.save()
	return false
}

// Offset is like [Ledger.Undo] for tokens that may not be in the row: because they are yet to be reported, or because the
// policy's other account has them, maybe in another shard. So the row may become negative. A listing adds up both accounts.
func (l *Ledger) Offset(k Key, m *meter.Meter, at, tokens int64) (erased bool) {
	r := l.open(&k, m, at, false)
	switch o := r.origin(); {
	case !o.WasSet() || o.Since() <= at:
		r.values[rowOrigin] |= int64(offsets)
	case o&byReset != 0:
		return true
	}
	r.add(-tokens, 0)
	r.save()
	return false
}

// Refund subtracts tokens from a key's current row, but not below 0.
func (l *Ledger) Refund(k Key, m *meter.Meter, now, tokens int64) {
	if r := l.findMarked(&k, m, now, 0); r.label != nil {
		r.add(-min(tokens, max(0, r.values[rowUsed])), 0)
		r.save()
	}
}

// Import sets what a key has used in the current window.
func (l *Ledger) Import(k Key, m *meter.Meter, now, used int64) {
	r := l.open(&k, m, now, true)
	mark := r.mark()
	mark.Imports++
	r.values[rowUsed], r.values[rowUnconfirmed], r.values[rowMark] = used, 0, valueOfMark(mark)
	r.values[rowOrigin] = int64(originAt(now, byImport))
	r.save()
}

// Reset sets all current rows of a key to 0. It also renumbers those that refunds have emptied, or their receipts could
// lower what is recorded later.
func (l *Ledger) Reset(k Key, now int64) {
	var done []label
	isCurrent := func(lab *label, r table.Record) bool {
		v := valuesOf(r)
		return lab.Contains(now) && (v[rowUsed] != 0 || v[rowUnconfirmed] != 0 || !slices.Contains(done, *lab))
	}
	for _, s := range [...]*shelf{&l.latest, &l.archive} {
		for r := l.find(s, &k, kindRow, isCurrent); r.label != nil; r = l.find(s, &k, kindRow, isCurrent) {
			mark := r.mark()
			mark.Number++
			done = append(done, *r.label)
			r.values[rowUsed], r.values[rowUnconfirmed], r.values[rowMark] = 0, 0, valueOfMark(mark)
			r.values[rowOrigin], r.values[rowOldFromCredits] = int64(originAt(now, byReset)), 0
			clear(r.values[rowOldFromCredits:rowHasOverage])
			clear(r.values[rowHasOverage+1:])
			l.resave(&k, &r)
		}
	}
}

// Follow applies an edit of a meter to a key's current row, if it has one.
func (l *Ledger) Follow(k Key, m *meter.Meter, now int64) {
	if r := l.findLatest(&k, m.Name); r.label != nil && r.Contains(now) {
		l.Record(k, m, now, 0, 0)
	}
}

// Used returns what a key has used in its current row. It doesn't accept the key "".
func (l *Ledger) Used(k Key, meter string, now int64) int64 {
	return max(0, l.findRow(&k, meter, now, 0).values[rowUsed])
}

// UsedSince returns what a key has used in all rows that end after a time of day. It doesn't accept the key "".
func (l *Ledger) UsedSince(k Key, meter string, wall int64) (sum int64) {
	add := func(lab *label, v values) {
		if lab != nil && lab.End > wall {
			sum = min(sum+max(0, v[rowUsed]+v[rowUnconfirmed]), api.MaxCost)
		}
	}
	latest := l.findLatest(&k, meter)
	add(latest.label, latest.values)
	l.eachArchived(&k, meter, add)
	return sum
}

// MeterNamed returns the name of a meter that has a row of a key and an id in marks, or "".
func (l *Ledger) MeterNamed(k Key, id uint16) (name string) {
	for _, s := range [...]*shelf{&l.latest, &l.archive} {
		l.find(s, &k, kindRow, func(lab *label, _ table.Record) bool {
			if wire.MeterID(lab.name) == id { // if two names have the same id, all replicas must choose alike
				name = max(name, lab.name)
			}
			return false
		})
	}
	return name
}

// Knows reports whether a key has any row.
func (l *Ledger) Knows(k Key) bool {
	return l.find(&l.latest, &k, kindRow, anyRecord).label != nil || l.find(&l.archive, &k, kindRow, anyRecord).label != nil
}

// HasRows reports whether an account has any row.
func (l *Ledger) HasRows(a Account) bool {
	for _, lab := range l.labels.byID {
		if lab != nil && lab.kind == kindRow && lab.Account == a {
			return true
		}
	}
	return false
}

// HasSharedRows reports whether there is any row for keys that found no room.
func (l *Ledger) HasSharedRows() bool { return len(l.shared) > 0 }

// SharedNames returns the names under which a policy may have such rows. Don't change it.
func (l *Ledger) SharedNames(policy string) map[string]int {
	return l.shared[Account{Policy: policy}.owner()]
}

// Rows calls visit for each selected row that is still kept, right after wants has accepted it. All records of a key
// are in the same stripe. The rows share the ledger's memory.
func (l *Ledger) Rows(in table.Selection, now int64, wants func(policy, key string) bool, visit func(*Row)) {
	var row Row
	for _, s := range [...]*shelf{&l.latest, &l.archive} {
		for r := range s.Select(in) {
			lab := l.labels.get(r.SetID())
			isKept := lab != nil && lab.kind == kindRow && now < lab.Until
			if isKept && wants(lab.Policy, keyOf(r.Key())) {
				row = rowOf(lab, r.Key(), valuesOf(r), now)
				visit(&row)
			}
		}
	}
}

// keyOf returns the key of a record, or "" for a row that many keys share.
func keyOf(name string) string {
	if isSharedName(name) {
		return ""
	}
	return name
}

func rowOf(lab *label, name string, v values, now int64) Row {
	row := Row{
		Account: lab.Account, Key: keyOf(name), Meter: lab.name, Window: lab.Window,
		Used: v[rowUsed], Unconfirmed: v[rowUnconfirmed], Limit: v[rowLimit], Mark: v.mark(), Origin: v.origin(),
		HasParts: lab.hasParts, IsBrief: lab.isBrief,
	}
	if !lab.hasParts {
		v.addParts()
	}
	row.FromCredits, row.Owed, row.Overage = v[rowFromCredits], v.owed(now), v[rowOverage]
	return row
}
