package ledger

import (
	"encoding/binary"
	"strings"

	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/internal/wire"
)

// kind says what a record is.
type kind uint8

const (
	kindRow kind = iota
	kindBlock
	kindWarning
	kindCarried
	kindSalvaged
	kindPause // from format 6 on
)

// label is the part of a record that many keys share. A [table.Record] has its id in place of a set's.
type label struct {
	kind kind
	Account
	name string // of the meter, or of the limit that warns

	// A record with a window is kept until Window.Until. Otherwise, its first value is the cluster time at which it ends.
	meter.Window

	percent, per int64 // see Warning

	// Only for a row, from format 5 on.
	hasParts bool // see parts.go
	isBrief  bool // see [meter.Meter]
}

func (lab *label) usesClusterTime() bool { return lab.Until == 0 }

// isOver reports whether a record with this label may be deleted.
func (lab *label) isOver(r table.Record, now algorithm.Moment) bool {
	if lab.usesClusterTime() {
		return now.Timestamp >= r.Timestamp()
	}
	return now.Wall >= lab.Until
}

// values are a record's own numbers. The first takes the place of a bucket's timestamp.
type values [rowValues]int64

// wordsPerRecord is how many further values a record has. Only a row with parts can have more.
const wordsPerRecord = 5

func valuesOf(r table.Record) (v values) {
	v[0] = int64(r.Timestamp())
	words := r.Words()
	if n := len(words) / table.WordSize; wordsPerRecord <= n && n < len(v) {
		for i := range n {
			v[1+i] = int64(binary.LittleEndian.Uint64(words[i*table.WordSize:]))
		}
	}
	return v
}

// words returns how many words a record needs for v.
func (v *values) words() int {
	n := len(v) - 1
	for n > wordsPerRecord && v[n] == 0 {
		n--
	}
	return n
}

func (v *values) store(r table.Record, labelID uint32) {
	r.PutHeader(labelID, uint64(v[0]))
	words := r.Words()
	for i := range min(len(words)/table.WordSize, len(v)-1) {
		binary.LittleEndian.PutUint64(words[i*table.WordSize:], uint64(v[1+i]))
	}
}

// labelBytes is the memory for a label without its strings, including its entry in a map.
const labelBytes = 320

// RecordBytes returns the memory that one record of a key counts for.
func RecordBytes(key string) int {
	return table.RecordSize(len(key), wordsPerRecord) + table.IndexBytes
}

func bytesOf(r table.Record) int {
	return table.RecordSize(len(r.Key()), max(wordsPerRecord, len(r.Words())/table.WordSize)) + table.IndexBytes
}

// labels interns the labels that records use.
type labels struct {
	byID []*label // nil if the id is free; captures share the labels, so they never change
	refs []int
	ids  map[label]uint32
	free []uint32

	pauses int // how many of them are for pauses
}

func (ls *labels) get(id uint32) *label {
	if uint64(id) >= uint64(len(ls.byID)) {
		return nil
	}
	return ls.byID[id]
}

// ref returns the id of a label, and counts one more record that uses it.
func (l *Ledger) ref(lab label) uint32 {
	ls := &l.labels
	id, ok := ls.ids[lab]
	if !ok {
		if ls.ids == nil {
			ls.ids = map[label]uint32{}
		}
		if n := len(ls.free); n > 0 {
			id, ls.free = ls.free[n-1], ls.free[:n-1]
		} else {
			id, ls.byID, ls.refs = uint32(len(ls.byID)), append(ls.byID, nil), append(ls.refs, 0)
		}
		lab.Policy, lab.name = strings.Clone(lab.Policy), strings.Clone(lab.name)
		ls.byID[id], ls.ids[lab] = new(lab), id
		l.countLabel(&lab, 1)
	}
	ls.refs[id]++
	return id
}

// release updates the counters for a record that is about to be deleted. It may be corrupt.
func (l *Ledger) release(r table.Record) {
	if lab := l.labels.get(r.SetID()); lab != nil {
		l.countRecord(lab, r, -1)
		l.unref(r.SetID(), 1)
	}
}

// unref counts fewer records that use a label.
func (l *Ledger) unref(id uint32, records int) {
	ls, lab := &l.labels, l.labels.byID[id]
	if ls.refs[id] -= records; ls.refs[id] == 0 {
		l.countLabel(lab, -1)
		delete(ls.ids, *lab)
		ls.byID[id], ls.free = nil, append(ls.free, id)
	}
}

// countLabel updates the counters when a label is added (delta 1) or removed (delta -1).
func (l *Ledger) countLabel(lab *label, delta int) {
	l.count(lab.Account, lab.purpose(), delta*(labelBytes+len(lab.Policy)+len(lab.name)))
	if lab.kind == kindPause {
		l.labels.pauses += delta
	}
}

// countRecord updates the counters when a record is added (delta 1) or removed (delta -1).
func (l *Ledger) countRecord(lab *label, r table.Record, delta int) {
	l.count(lab.Account, lab.purpose(), delta*bytesOf(r))
	if isSharedName(r.Key()) {
		l.shared.Add(lab.owner(), r.Key(), delta)
	}
}

// purpose says in which part of [Memory] something counts. No decision depends on it.
type purpose uint8

const (
	forLimits purpose = iota
	forUsage
	forRefunds
)

func (*Queue) purpose() purpose     { return forLimits }
func (*Wallet) purpose() purpose    { return forUsage }
func (*refundLog) purpose() purpose { return forRefunds }

func (lab *label) purpose() purpose {
	if lab.kind == kindRow {
		return forUsage
	}
	return forLimits
}

func (l *Ledger) count(a Account, p purpose, bytes int) {
	if l.bytesBy == nil {
		l.bytesBy = map[string]Memory{}
	}
	owner := a.owner()
	m := l.bytesBy[owner]
	l.bytes += bytes
	m.Bytes += bytes
	switch p {
	case forUsage:
		m.Usage += bytes
	case forRefunds:
		m.Refunds += bytes
	}
	l.bytesBy[owner] = m
	if m.Bytes == 0 {
		delete(l.bytesBy, owner)
	}
}

// owner returns the name under which the account's memory is counted.
func (a Account) owner() string {
	if strings.HasPrefix(a.Policy, wire.AdHocPrefix) {
		return wire.AdHocPrefix
	}
	return a.Policy
}

// record is a record that was found. Adding or deleting any record makes it invalid.
type record struct {
	*label // nil if there is none
	values
	shelf *shelf
	place table.Place
}

// find returns the first of a key's records of one kind that matches.
func (l *Ledger) find(s *shelf, k *Key, what kind, matches func(*label, table.Record) bool) (r record) {
	place := s.Find(k.Hash, k.Name, func(stored table.Record) bool {
		lab := l.labels.get(stored.SetID())
		return lab != nil && lab.kind == what && lab.Account == k.Account && matches(lab, stored)
	})
	if !place.Found {
		return r
	}
	stored := s.Get(place)
	return record{l.labels.byID[stored.SetID()], valuesOf(stored), s, place}
}

func anyRecord(*label, table.Record) bool { return true }

// insert adds a record.
func (l *Ledger) insert(s *shelf, k *Key, lab label, v values) {
	id := l.ref(lab)
	stored := s.Insert(k.Hash, k.Name, v.words())
	v.store(stored, id)
	l.countRecord(l.labels.byID[id], stored, 1)
}

// replace gives a row its values and another label, and finds it again. k must be located.
func (l *Ledger) replace(k *Key, r record, lab label) record {
	l.remove(r)
	l.insert(r.shelf, k, lab, r.values)
	return l.find(r.shelf, k, kindRow, func(other *label, stored table.Record) bool {
		return *other == lab && valuesOf(stored) == r.values
	})
}

// resave is like [record.save] for a row whose size may have changed. k must be located.
func (l *Ledger) resave(k *Key, r *record) {
	r.trimStretches()
	if len(r.shelf.Get(r.place).Words()) == r.words()*table.WordSize {
		r.save()
	} else {
		*r = l.replace(k, *r, *r.label)
	}
}

// save writes back the values of a record.
func (r *record) save() {
	stored := r.shelf.Edit(r.place)
	r.store(stored, stored.SetID())
}

// remove deletes a record, if there is one.
func (l *Ledger) remove(r record) {
	if r.label != nil {
		l.release(r.shelf.Get(r.place))
		r.shelf.Delete(r.place)
	}
}
