package catalogfsm

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/rlstore/rlstore/api"
)

const (
	// maxOverrides caps the total number of overrides across all policies. Each takes about 400
	// bytes on every node.
	maxOverrides = 200_000
	// maxPrefixes caps the number of distinct prefix lengths among a policy's patterns. A
	// take needs a lookup for each length.
	maxPrefixes = 64

	// A policy has overridePartitions partitions for its keys, and the same number for its patterns. An edit
	// copies only one of them.
	overridePartitions = 256
)

// override is one override of a policy. It is immutable.
type override struct {
	doc     api.Override // as written: with TTL, without ExpiresInMS
	expires uint64       // cluster time, nanoseconds; 0 is never
}

// overrideTable holds the overrides of one policy. It is immutable: an edit returns a new table that shares
// the unchanged partitions.
type overrideTable struct {
	count         int
	partitions    [2 * overridePartitions]overridePartition // see partitionOf
	prefixLengths []prefixLength                            // of the patterns, the longest first
	nextExpiry    uint64                                    // when the first override expires; 0 if none does

	sortOnce sync.Once
	sorted   []*override // by key, once sort has run
}

// overridePartition is one partition of an overrideTable.
type overridePartition struct {
	byText     map[string]*override // by key, or by pattern without the '*'
	nextExpiry uint64               // as in overrideTable
}

// prefixLength counts the patterns whose prefix has a given length.
type prefixLength struct{ bytes, patterns int }

var noOverrides = new(overrideTable)

// partitionOf returns the partition of a key, or of a pattern's prefix.
func (t *overrideTable) partitionOf(text string, pattern bool) *overridePartition {
	i := api.Hash(text) % overridePartitions
	if pattern {
		i += overridePartitions
	}
	return &t.partitions[i]
}

// match returns the override that applies to key, or nil.
func (t *overrideTable) match(key string) *override {
	if o := t.partitionOf(key, false).byText[key]; o != nil {
		return o
	}
	for _, l := range t.prefixLengths {
		if l.bytes > len(key) {
			continue
		}
		prefix := key[:l.bytes]
		if o := t.partitionOf(prefix, true).byText[prefix]; o != nil {
			return o
		}
	}
	return nil
}

// get returns the override with exactly this key or pattern, or nil.
func (t *overrideTable) get(key string) *override {
	text, pattern := api.CutPattern(key)
	return t.partitionOf(text, pattern).byText[text]
}

// with returns a copy of t with these overrides, which replace any with the same keys.
func (t *overrideTable) with(list ...*override) *overrideTable {
	return t.edit(list, func(m map[string]*override, text string, o *override) { m[text] = o })
}

// without returns a copy of t without these overrides.
func (t *overrideTable) without(list ...*override) *overrideTable {
	return t.edit(list, func(m map[string]*override, text string, _ *override) { delete(m, text) })
}

// edit returns a copy of t after calling change for each override in list. change gets the override's map and its key
// in that map.
func (t *overrideTable) edit(list []*override, change func(map[string]*override, string, *override)) *overrideTable {
	next := &overrideTable{count: t.count, partitions: t.partitions, prefixLengths: slices.Clone(t.prefixLengths)}
	copied := map[*overridePartition]bool{}
	for _, o := range list {
		text, pattern := api.CutPattern(o.doc.Key)
		p := next.partitionOf(text, pattern)
		if !copied[p] {
			copied[p], p.byText = true, maps.Clone(p.byText)
		}
		if p.byText == nil {
			p.byText = map[string]*override{}
		}
		before := len(p.byText)
		change(p.byText, text, o)
		next.count += len(p.byText) - before
		if pattern {
			next.countLength(len(text), len(p.byText)-before)
		}
	}
	for p := range copied { // order-free: partitions are independent
		p.nextExpiry = 0
		for _, o := range p.byText { // order-free: a minimum
			p.nextExpiry = earlier(p.nextExpiry, o.expires)
		}
	}
	for i := range next.partitions {
		next.nextExpiry = earlier(next.nextExpiry, next.partitions[i].nextExpiry)
	}
	return next
}

// countLength adds delta to the number of patterns whose prefix has this length.
func (t *overrideTable) countLength(bytes, delta int) {
	i, found := t.lengthAt(bytes)
	if !found {
		t.prefixLengths = slices.Insert(t.prefixLengths, i, prefixLength{bytes: bytes})
	}
	t.prefixLengths[i].patterns += delta
	if t.prefixLengths[i].patterns == 0 {
		t.prefixLengths = slices.Delete(t.prefixLengths, i, i+1)
	}
}

func (t *overrideTable) lengthAt(bytes int) (int, bool) {
	return slices.BinarySearchFunc(t.prefixLengths, bytes, func(l prefixLength, b int) int { return b - l.bytes })
}

// hasRoom reports whether an override for key would stay within [maxPrefixes].
func (t *overrideTable) hasRoom(key string) bool {
	prefix, pattern := api.CutPattern(key)
	_, found := t.lengthAt(len(prefix))
	return !pattern || found || len(t.prefixLengths) < maxPrefixes
}

// list returns all overrides, sorted by key. The caller must not change the slice.
func (t *overrideTable) list() []*override {
	t.sortOnce.Do(func() {
		t.sorted = make([]*override, 0, t.count)
		for i := range t.partitions {
			t.sorted = slices.AppendSeq(t.sorted, maps.Values(t.partitions[i].byText)) // order-free: sorted below
		}
		slices.SortFunc(t.sorted, func(a, b *override) int { return strings.Compare(a.doc.Key, b.doc.Key) })
	})
	return t.sorted
}

// expired returns the overrides that have expired, in no particular order.
func (t *overrideTable) expired(now uint64) (list []*override) {
	for i := range t.partitions {
		if !hasExpired(t.partitions[i].nextExpiry, now) {
			continue
		}
		for _, o := range t.partitions[i].byText { // order-free: they are removed together
			if hasExpired(o.expires, now) {
				list = append(list, o)
			}
		}
	}
	return list
}
