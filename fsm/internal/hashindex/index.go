// Package hashindex maps 32-bit hashes, called tags, to 32-bit values. Unlike a Go map, it stores no keys,
// needs only 10 to 20 bytes per entry, and can list a range of tags.
package hashindex

import "math/bits"

// Index uses open addressing and linear probing. Several entries may have the same tag. The high bits of a
// tag are its home cell, so the entries are nearly sorted by tag. The zero value is an empty index.
//
// The size only suits entries whose tags are spread evenly. While entries come or go in the order of their tags, it
// must not follow their number: they would crowd into one run of cells, and each step would read all of it. See
// [Index.Stage] and [Index.Shrink].
type Index struct {
	cells []Entry // 0 is empty
	shift uint8   // home = tag >> shift
	n     int     // cells in use, at most 80%

	staged []Entry
	probes int // occupied cells that changes have stepped over; tests count them instead of timing
}

const minCells = 8 // all sizes are powers of two

func (x *Index) firstCell(tag uint32) int { return int(tag >> x.shift) }

// Entry is a tag with its value. Entries sort by tag.
type Entry uint64

func makeEntry(tag, value uint32) Entry { return Entry(tag)<<32 | Entry(value+1) }

// Tag returns the entry's tag.
func (e Entry) Tag() uint32 { return uint32(e >> 32) }

// Value returns the entry's value.
func (e Entry) Value() uint32 { return uint32(e) - 1 }

// Len returns the number of entries, without the staged ones.
func (x *Index) Len() int { return x.n }

// Find returns the first entry with this tag whose value matches, or 0.
func (x *Index) Find(tag uint32, matches func(value uint32) bool) Entry {
	for i := int(tag >> x.shift); x.n > 0; i++ {
		e := x.cells[i&(len(x.cells)-1)]
		if e == 0 || e.Tag() == tag && matches(e.Value()) {
			return e
		}
	}
	return 0
}

// Add adds an entry. value must be below 2^32-1.
func (x *Index) Add(tag, value uint32) {
	x.AddAll([]Entry{makeEntry(tag, value)})
}

// Stage is like Add for many entries in any order. Until [Index.Flush], only UpdateAll sees the entry.
func (x *Index) Stage(tag, value uint32) { x.staged = append(x.staged, makeEntry(tag, value)) }

// Flush adds the staged entries.
func (x *Index) Flush() {
	x.AddAll(x.staged)
	x.staged = nil
}

// AddAll adds entries in any order.
func (x *Index) AddAll(entries []Entry) {
	x.n += len(entries)
	size := len(x.cells)
	for x.n*5 > size*4 {
		size = max(minCells, 2*size)
	}
	x.resize(size)
	x.place(entries)
}

// place puts each entry into the first empty cell from its home on. It skips the run that it has just filled, because a
// thousand entries in a row may have the same tag.
func (x *Index) place(entries []Entry) {
	mask := len(x.cells) - 1
	start, end := 0, 0 // the cells from start to before end are occupied
	for _, e := range entries {
		if e == 0 {
			continue
		}
		if home := x.firstCell(e.Tag()); home < start || home > end {
			start, end = home, home
		}
		for ; x.cells[end&mask] != 0; end++ {
			x.probes++
		}
		x.cells[end&mask] = e
		end++
	}
}

func (x *Index) resize(size int) {
	if old := x.cells; size != len(old) {
		x.cells = make([]Entry, size)
		x.shift = uint8(32 - bits.TrailingZeros(uint(size)))
		x.place(old)
	}
}

// UpdateAll replaces each value with update(value).
func (x *Index) UpdateAll(update func(value uint32) uint32) {
	for _, entries := range [...][]Entry{x.cells, x.staged} {
		for i, e := range entries {
			if e != 0 {
				entries[i] = makeEntry(e.Tag(), update(e.Value()))
			}
		}
	}
}

// Remove removes an entry, which must exist. The index keeps its size.
func (x *Index) Remove(tag, value uint32) {
	gap, mask := x.firstCell(tag), len(x.cells)-1
	for ; x.cells[gap] != makeEntry(tag, value); gap = (gap + 1) & mask {
		if x.cells[gap] == 0 {
			panic("hashindex: no such entry")
		}
	}
	for i := (gap + 1) & mask; x.cells[i] != 0; i = (i + 1) & mask {
		x.probes++
		home := x.firstCell(x.cells[i].Tag())
		if (i-home)&mask >= (i-gap)&mask { // it may move to the gap
			x.cells[gap] = x.cells[i]
			gap = i
		}
	}
	x.cells[gap] = 0
	x.n--
}

// Shrink frees memory if most cells are empty. A caller that removes entries in the order of their tags must finish
// first.
func (x *Index) Shrink() {
	size := len(x.cells)
	for size > minCells && x.n*8 < size {
		size /= 2
	}
	x.resize(size)
}

// AppendRange appends the entries with tags from lo to hi, in no particular order.
func (x *Index) AppendRange(dst []Entry, lo, hi uint32) []Entry {
	if x.n == 0 {
		return dst
	}
	mask, start := len(x.cells)-1, x.firstCell(lo)
	last := x.firstCell(hi) - start
	for step := 0; step <= mask; step++ {
		e := x.cells[(start+step)&mask]
		switch tag := e.Tag(); {
		case e == 0:
			if step >= last {
				return dst
			}
		case lo <= tag && tag <= hi:
			dst = append(dst, e)
		}
	}
	return dst
}

// Prefetch reads the first cell that a lookup of tag would read, to bring it into the CPU's cache.
func (x *Index) Prefetch(tag uint32) Entry {
	if x.n == 0 {
		return 0
	}
	return x.cells[x.firstCell(tag)]
}

// Drain removes all entries, and appends them to dst, roughly in the order of their tags. The index keeps its size.
func (x *Index) Drain(dst []Entry) []Entry {
	for _, e := range x.cells {
		if e != 0 {
			dst = append(dst, e)
		}
	}
	clear(x.cells)
	x.n = 0
	return dst
}
