package ledger

import "github.com/rlstore/rlstore/fsm/meter"

// This file finds the row that a refund lowers, and says how far it may.

// fate says what has become of the row of some tokens.
type fate uint8

const (
	isThere fate = iota
	isNotKept
	wasSet // by a reset or an import
	wasPurged
)

// rowFor returns the row that a refund lowers, if it is there, and locates k.
func (l *Ledger) rowFor(k *Key, m *meter.Meter, now int64, f *Refund) (record, fate) {
	isKept := !m.IsFormer() && now < m.WindowAt(f.At).Until
	if k.Name == "" && isKept && (f.FromMemory || f.isProven()) { // another shard may have the tokens
		return l.openWithParts(k, m, f.At, false), isThere
	}
	if r := l.findWithParts(k, m, f.At, f.Row); r.label != nil {
		if fate := r.fateOf(f); fate != isThere {
			return record{}, fate
		}
		k.locate(&r.Window)
		return r, isThere
	}
	other := l.findWithParts(k, m, f.At, 0)
	switch {
	case other.label == nil && f.FromMemory && isKept:
		return l.openWithParts(k, m, f.At, false), isThere
	case other.label == nil:
		return record{}, isNotKept
	case f.FromMemory && l.isCarried(k, m.Name, f.At, other.mark().Number):
		return other, isThere
	case other.origin().WasSet():
		return record{}, wasSet
	}
	return record{}, wasPurged
}

// WasSet reports whether a reset or an import has set the row that contains a time of day.
func (l *Ledger) WasSet(k Key, m *meter.Meter, at int64) bool {
	r := l.findMarked(&k, m, at, 0)
	return r.label != nil && r.origin().WasSet()
}

// WasSetAfterRow reports whether a reset or an import has set a key's current row, and a time of day belongs to an earlier one. The
// level then lacks its tokens, even if its window has that time.
func (l *Ledger) WasSetAfterRow(k Key, m *meter.Meter, at, now int64) bool {
	r := l.findRow(&k, m.Name, now, 0)
	return r.label != nil && r.origin().WasSet() && at < r.Start
}

func (f *Refund) isProven() bool { return !f.Unsealed && f.Row != 0 }

// fateOf says whether a row still has the tokens of a refund, given that their number fits.
func (v *values) fateOf(f *Refund) fate {
	o := v.origin()
	mayHaveKeptNumber := o&byImport != 0 && (f.Unsealed || f.IsOldHold) // as format 4 did
	switch {
	case f.At >= o.Since(), f.FromMemory && o&byReset == 0:
	case o.WasSet() && (f.Row == 0 || mayHaveKeptNumber):
		return wasSet
	case !o.WasSet() && f.Row != 0:
		return wasPurged
	}
	return isThere
}

// reachOf returns how many tokens a refund may take off a row. A listing adds up the shared rows of all shards, so one of
// those may become negative.
func (v *values) reachOf(f *Refund, isShared bool) int64 {
	switch {
	case f.Unsealed:
		return max(0, min(f.Tokens, v[rowUnsealed], v[rowUsed]))
	case isShared && f.isProven():
		v[rowOrigin] |= int64(offsets)
		return f.Tokens
	}
	return max(0, min(f.Tokens, v[rowUsed]))
}
