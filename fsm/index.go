package fsm

import "math/bits"

// index is a hash index from 32-bit tags to 32-bit values, with open addressing and linear
// probing. It contains no pointers. Several entries may have the same tag.
//
// The home slot of a tag is given by its high bits, so the entries are nearly sorted by tag. This lets the
// sweep scan a range of tags.
type index struct {
	slots []uint64 // tag<<32 | value+1; 0 is empty
	shift uint8    // home = tag >> shift
	n     int      // slots in use, at most 80%
}

const minIndex = 8 // slots; all sizes are powers of two

func (x *index) home(tag uint32) int { return int(tag >> x.shift) }

func makeSlot(tag, value uint32) uint64 { return uint64(tag)<<32 | uint64(value+1) }

func slotTag(s uint64) uint32   { return uint32(s >> 32) }
func slotValue(s uint64) uint32 { return uint32(s) - 1 }

// add adds an entry. value must be below 2^32-1.
func (x *index) add(tag, value uint32) {
	if (x.n+1)*5 > len(x.slots)*4 {
		x.resize(max(minIndex, 2*len(x.slots)))
	}
	x.place(makeSlot(tag, value))
	x.n++
}

func (x *index) place(s uint64) {
	mask := len(x.slots) - 1
	i := x.home(slotTag(s))
	for x.slots[i] != 0 {
		i = (i + 1) & mask
	}
	x.slots[i] = s
}

func (x *index) resize(size int) {
	old := x.slots
	x.slots = make([]uint64, size)
	x.shift = uint8(32 - bits.TrailingZeros(uint(size)))
	for _, s := range old {
		if s != 0 {
			x.place(s)
		}
	}
}

// find returns the slot of an entry, or -1.
func (x *index) find(tag, value uint32) int {
	if x.n == 0 {
		return -1
	}
	want, mask := makeSlot(tag, value), len(x.slots)-1
	for i := x.home(tag); x.slots[i] != 0; i = (i + 1) & mask {
		if x.slots[i] == want {
			return i
		}
	}
	return -1
}

// replace changes the value of an entry.
func (x *index) replace(tag, from, to uint32) {
	x.slots[x.find(tag, from)] = makeSlot(tag, to)
}

// remove removes an entry and closes the gap. It may move other entries.
func (x *index) remove(tag, value uint32) {
	gap, mask := x.find(tag, value), len(x.slots)-1
	for i := (gap + 1) & mask; x.slots[i] != 0; i = (i + 1) & mask {
		home := x.home(slotTag(x.slots[i]))
		if (i-home)&mask >= (i-gap)&mask { // it may move to the gap
			x.slots[gap] = x.slots[i]
			gap = i
		}
	}
	x.slots[gap] = 0
	x.n--
	if len(x.slots) > minIndex && x.n*8 < len(x.slots) {
		x.resize(len(x.slots) / 2)
	}
}

// appendRange appends the entries with tags from lo to hi, in no particular order.
func (x *index) appendRange(dst []uint64, lo, hi uint32) []uint64 {
	if x.n == 0 {
		return dst
	}
	mask, start := len(x.slots)-1, x.home(lo)
	last := x.home(hi) - start
	for step := 0; step <= mask; step++ {
		s := x.slots[(start+step)&mask]
		switch tag := slotTag(s); {
		case s == 0:
			if step >= last {
				return dst
			}
		case lo <= tag && tag <= hi:
			dst = append(dst, s)
		}
	}
	return dst
}

// first returns the first entry with the given tag, or 0.
func (x *index) first(tag uint32) uint64 {
	if x.n == 0 {
		return 0
	}
	i := x.home(tag)
	for x.slots[i] != 0 && slotTag(x.slots[i]) != tag {
		i = (i + 1) & (len(x.slots) - 1)
	}
	return x.slots[i]
}
