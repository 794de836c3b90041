// Package hashindex maps 32-bit hashes, called tags, to 32-bit values. Unlike a Go map, it stores no keys,
// needs only 10 to 20 bytes per entry, and can list a range of tags.
package hashindex

import "math/bits"

// Index uses open addressing and linear probing. Several entries may have the same tag. The high bits of a
// tag are its home cell, so the entries are nearly sorted by tag. The zero value is an empty index.
type Index struct {
	cells []Entry // 0 is empty
	shift uint8   // home = tag >> shift
	n     int     // cells in use, at most 80%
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
	if (x.n+1)*5 > len(x.cells)*4 {
		x.resize(max(minCells, 2*len(x.cells)))
	}
	x.place(makeEntry(tag, value))
	x.n++
}

func (x *Index) place(e Entry) {
	mask := len(x.cells) - 1
	i := x.firstCell(e.Tag())
	for x.cells[i] != 0 {
		i = (i + 1) & mask
	}
	x.cells[i] = e
}

func (x *Index) resize(size int) {
	old := x.cells
	x.cells = make([]Entry, size)
	x.shift = uint8(32 - bits.TrailingZeros(uint(size)))
	for _, e := range old {
		if e != 0 {
			x.place(e)
		}
	}
}

// UpdateAll replaces each value with update(value).
func (x *Index) UpdateAll(update func(value uint32) uint32) {
	for i, e := range x.cells {
		if e != 0 {
			x.cells[i] = makeEntry(e.Tag(), update(e.Value()))
		}
	}
}

// Remove removes an entry, which must exist.
func (x *Index) Remove(tag, value uint32) {
	gap, mask := x.firstCell(tag), len(x.cells)-1
	for ; x.cells[gap] != makeEntry(tag, value); gap = (gap + 1) & mask {
		if x.cells[gap] == 0 {
			panic("hashindex: no such entry")
		}
	}
	for i := (gap + 1) & mask; x.cells[i] != 0; i = (i + 1) & mask {
		home := x.firstCell(x.cells[i].Tag())
		if (i-home)&mask >= (i-gap)&mask { // it may move to the gap
			x.cells[gap] = x.cells[i]
			gap = i
		}
	}
	x.cells[gap] = 0
	x.n--
	if len(x.cells) > minCells && x.n*8 < len(x.cells) {
		x.resize(len(x.cells) / 2)
	}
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

// Prefetch reads the first cell that a lookup of tag would read, to bring it into the processor's cache.
func (x *Index) Prefetch(tag uint32) Entry {
	if x.n == 0 {
		return 0
	}
	return x.cells[x.firstCell(tag)]
}

// Reserve makes room for n more entries. If they came in the order of their tags, they would otherwise crowd together.
func (x *Index) Reserve(n int) {
	size := len(x.cells)
	for (x.n+n)*5 > size*4 {
		size = max(minCells, 2*size)
	}
	if size > len(x.cells) {
		x.resize(size)
	}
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
