package catalogfsm

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// keyRange is a Bloom filter of the 4-byte substrings in some consecutive keys, in lower case. A search for a text
// skips the ranges that lack one of its substrings. Removed keys stay in the filter until the range is split or empty,
// so ranges differ between replicas, but search results don't. A range is immutable once it is in a table.
type keyRange struct {
	first, last string // the bounds of its sort keys, inclusive
	added       int    // how many keys are in the filter
	filter      [rangeBits / 8]byte
}

const (
	rangeKeys = 128     // after a split; a range is split when it has twice as many
	rangeBits = 1 << 14 // 256 UUIDs set 40% of them
)

// bitsOf iterates over the positions of a text's substrings in a filter.
func bitsOf(text string) iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		for rest := strings.ToLower(text); len(rest) >= 4; rest = rest[1:] {
			if !yield(uint32(api.Hash(rest[:4])) % rangeBits) {
				return
			}
		}
	}
}

func (r *keyRange) add(key string) {
	r.first = min(r.first, key)
	r.added++
	for bit := range bitsOf(key) {
		r.filter[bit/8] |= 1 << (bit % 8)
	}
}

func (r *keyRange) hasAll(bits []uint32) bool {
	return !slices.ContainsFunc(bits, func(bit uint32) bool { return r.filter[bit/8]&(1<<(bit%8)) == 0 })
}

// addToRanges adds keys and patterns to the ranges. They must already be in t.all.
func (t *overrideTable) addToRanges(keys []string) {
	changed := map[string]*keyRange{}
	for _, key := range keys {
		r := t.rangeOf(key)
		if changed[r.last] == nil {
			changed[r.last] = new(*r)
		}
		changed[r.last].add(key)
	}
	for _, last := range slices.Sorted(maps.Keys(changed)) {
		t.ranges = sortedWith(t.ranges, func(r *keyRange) string { return r.last }, t.split(changed[last])...)
	}
}

// lastRange is the empty range after all others. Networks sort after it.
var lastRange = &keyRange{first: networkMark, last: networkMark}

// rangeOf returns the first range that doesn't end before a sort key.
func (t *overrideTable) rangeOf(key string) *keyRange {
	for _, r := range t.ranges.from(key) {
		return r
	}
	return lastRange
}

// split returns r, or new ranges for its keys if it is too full.
func (t *overrideTable) split(r *keyRange) (parts []*keyRange) {
	if r.added < 2*rangeKeys {
		return []*keyRange{r}
	}
	for list := range slices.Chunk(slices.Collect(t.between(r.first, r.last)), rangeKeys) {
		part := &keyRange{first: list[0].sortKey, last: list[len(list)-1].sortKey}
		for _, o := range list {
			part.add(o.sortKey)
		}
		parts = append(parts, part)
	}
	parts[len(parts)-1].last = r.last // so that it replaces r
	return parts
}

// dropRangeIfEmpty frees the range of a removed key. Otherwise, ascending keys that expire would leak memory.
func (t *overrideTable) dropRangeIfEmpty(key string) {
	r := t.rangeOf(key)
	for range t.between(r.first, r.last) {
		return
	}
	if r != lastRange {
		t.ranges = t.ranges.without(r.last)
	}
}

// between iterates over the overrides from one sort key to another, inclusive.
func (t *overrideTable) between(first, last string) iter.Seq[*override] {
	return func(yield func(*override) bool) {
		for key, o := range t.all.from(first) {
			if key > last || !yield(o) {
				return
			}
		}
	}
}

// mayContain iterates over the keys and patterns in the ranges that may contain a text, starting at a sort key.
func (t *overrideTable) mayContain(text, first string) iter.Seq[*override] {
	bits := slices.Collect(bitsOf(text))
	slices.Reverse(bits) // keys often share a prefix, so the end of the text rules out more ranges
	return func(yield func(*override) bool) {
		for _, r := range t.ranges.from(first) {
			if !r.hasAll(bits) {
				continue
			}
			for o := range t.between(max(first, r.first), r.last) {
				if !yield(o) {
					return
				}
			}
		}
	}
}
