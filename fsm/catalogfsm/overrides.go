package catalogfsm

import (
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

const (
	// maxOverrides caps the total number of overrides across all policies. Each takes about 400
	// bytes on every node.
	maxOverrides = 200_000
	// maxPrefixes caps the number of distinct prefix lengths among a policy's patterns. A
	// take needs a lookup for each length.
	maxPrefixes = 64

	// overrideParts is how many partitions a policy's overrides are hashed into. An edit copies only one.
	overrideParts = 256
)

// override is one override of a policy. It is immutable except for its cache.
type override struct {
	doc     api.Override // as written: with TTL, without ExpiresInMS
	expires uint64       // cluster time, nanoseconds; 0 is never

	// cached holds the resolved limits. They are computed lazily, because each edit of the policy invalidates
	// them for all its overrides. The second one is for the policy's anonymous part.
	cached [2]atomic.Pointer[cachedSet]
}

type cachedSet struct {
	generation uint64 // Policy.generation of its policy
	set        *policy.Set
}

// overrideTable holds the overrides of one policy. It is immutable: an edit returns a new table that shares
// the unchanged partitions.
type overrideTable struct {
	n       int
	parts   [overrideParts]overridePart
	lengths []prefixLength // of the patterns, the longest first

	sort   sync.Once
	sorted []*override // by key, once sort has run
}

// overridePart is one partition of an overrideTable; see partOf.
type overridePart struct {
	keys       map[string]*override
	prefixes   map[string]*override // without the '*'
	nextExpiry uint64               // when the first one expires; 0 if none does
}

// prefixLength counts the patterns whose prefix has a given length.
type prefixLength struct{ bytes, patterns int }

var noOverrides = new(overrideTable)

// newOverrideTable builds a table from overrides with distinct keys.
func newOverrideTable(list []*override) *overrideTable {
	t := new(overrideTable)
	for _, o := range list {
		m, text := t.locate(o.doc.Key)
		if *m == nil {
			*m = map[string]*override{}
		}
		(*m)[text] = o
		t.count(o.doc.Key, 1)
	}
	for i := range t.parts {
		t.parts[i].updateNextExpiry()
	}
	return t
}

func partOf(text string) int { return int(api.Hash(text) % overrideParts) }

// match returns the override that applies to key, or nil.
func (t *overrideTable) match(key string) *override {
	if o := t.parts[partOf(key)].keys[key]; o != nil {
		return o
	}
	for _, l := range t.lengths {
		if l.bytes > len(key) {
			continue
		}
		prefix := key[:l.bytes]
		if o := t.parts[partOf(prefix)].prefixes[prefix]; o != nil {
			return o
		}
	}
	return nil
}

// locate returns the map in which a key or pattern belongs, and its key in that map.
func (t *overrideTable) locate(key string) (m *map[string]*override, text string) {
	text, pattern := api.CutPattern(key)
	if pattern {
		return &t.parts[partOf(text)].prefixes, text
	}
	return &t.parts[partOf(text)].keys, text
}

// get returns the override with exactly this key or pattern, or nil.
func (t *overrideTable) get(key string) *override {
	m, text := t.locate(key)
	return (*m)[text]
}

// with returns a copy of t with o added, replacing any override with the same key.
func (t *overrideTable) with(o *override) *overrideTable {
	next := t.edit(o.doc.Key, func(m map[string]*override, text string) { m[text] = o })
	if t.get(o.doc.Key) == nil {
		next.count(o.doc.Key, 1)
	}
	return next
}

// without returns a copy of t without the override of key, which must exist.
func (t *overrideTable) without(key string) *overrideTable {
	next := t.edit(key, func(m map[string]*override, text string) { delete(m, text) })
	next.count(key, -1)
	return next
}

// edit returns a copy of t, after calling change with the map for key.
func (t *overrideTable) edit(key string, change func(m map[string]*override, text string)) *overrideTable {
	next := &overrideTable{n: t.n, parts: t.parts, lengths: t.lengths}
	m, text := next.locate(key)
	*m = maps.Clone(*m)
	if *m == nil {
		*m = map[string]*override{}
	}
	change(*m, text)
	next.parts[partOf(text)].updateNextExpiry()
	return next
}

// count updates t.n and t.lengths when the override for key is added (delta 1) or removed (delta -1).
func (t *overrideTable) count(key string, delta int) {
	t.n += delta
	prefix, pattern := api.CutPattern(key)
	if !pattern {
		return
	}
	t.lengths = slices.Clone(t.lengths)
	i, found := t.lengthAt(len(prefix))
	if !found {
		t.lengths = slices.Insert(t.lengths, i, prefixLength{bytes: len(prefix)})
	}
	t.lengths[i].patterns += delta
	if t.lengths[i].patterns == 0 {
		t.lengths = slices.Delete(t.lengths, i, i+1)
	}
}

func (t *overrideTable) lengthAt(bytes int) (int, bool) {
	return slices.BinarySearchFunc(t.lengths, bytes, func(l prefixLength, b int) int { return b - l.bytes })
}

// hasRoom reports whether an override for key would stay within [maxPrefixes].
func (t *overrideTable) hasRoom(key string) bool {
	prefix, pattern := api.CutPattern(key)
	_, found := t.lengthAt(len(prefix))
	return !pattern || found || len(t.lengths) < maxPrefixes
}

// list returns all overrides, sorted by key. The caller must not change the slice.
func (t *overrideTable) list() []*override {
	t.sort.Do(func() {
		t.sorted = make([]*override, 0, t.n)
		for i := range t.parts {
			t.sorted = slices.AppendSeq(t.sorted, maps.Values(t.parts[i].keys))     // order-free: sorted below
			t.sorted = slices.AppendSeq(t.sorted, maps.Values(t.parts[i].prefixes)) // order-free: sorted below
		}
		slices.SortFunc(t.sorted, func(a, b *override) int { return strings.Compare(a.doc.Key, b.doc.Key) })
	})
	return t.sorted
}

func (p *overridePart) updateNextExpiry() {
	p.nextExpiry = 0
	for _, m := range []map[string]*override{p.keys, p.prefixes} {
		for _, o := range m { // order-free: a minimum
			if o.expires != 0 && (p.nextExpiry == 0 || o.expires < p.nextExpiry) {
				p.nextExpiry = o.expires
			}
		}
	}
}

// nextExpiry returns when the first override expires, or [math.MaxUint64] if none does.
func (t *overrideTable) nextExpiry() uint64 {
	next := uint64(math.MaxUint64)
	for i := range t.parts {
		if at := t.parts[i].nextExpiry; at != 0 {
			next = min(next, at)
		}
	}
	return next
}

// expire returns t without the overrides that have expired, and how many it removed.
func (t *overrideTable) expire(now uint64) (*overrideTable, int) {
	if t.nextExpiry() > now {
		return t, 0
	}
	next := &overrideTable{n: t.n, parts: t.parts, lengths: t.lengths}
	for i := range next.parts {
		if p := &next.parts[i]; p.nextExpiry != 0 && p.nextExpiry <= now {
			p.keys, p.prefixes = next.unexpired(p.keys, now), next.unexpired(p.prefixes, now)
			p.updateNextExpiry()
		}
	}
	return next, t.n - next.n
}

// unexpired returns a copy of m without expired overrides, and subtracts them from t's count.
func (t *overrideTable) unexpired(m map[string]*override, now uint64) map[string]*override {
	m = maps.Clone(m)
	for text, o := range m { // order-free: entries are independent
		if o.expires != 0 && o.expires <= now {
			delete(m, text)
			t.count(o.doc.Key, -1)
		}
	}
	return m
}
