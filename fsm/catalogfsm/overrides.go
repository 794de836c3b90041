package catalogfsm

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/gaissmai/bart"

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

	// A policy has overridePartitions partitions for each kind of override. An edit copies only those that it
	// changes.
	overridePartitions = 256
)

// overrideKind is the way in which an override matches keys.
type overrideKind int

const (
	exactKey overrideKind = iota
	keyPattern
	keyNetwork
	overrideKinds
)

// kindOf returns the kind of an override, and its text in [overridePartition.byText].
func kindOf(id api.OverrideID) (overrideKind, string) {
	if id.Network != "" {
		return keyNetwork, id.Network
	}
	if prefix, pattern := api.CutPattern(id.Key); pattern {
		return keyPattern, prefix
	}
	return exactKey, id.Key
}

// override is one override of a policy. It is immutable.
type override struct {
	doc     api.Override // as written: with TTL, without ExpiresInMS
	expires uint64       // cluster time, nanoseconds; 0 is never
	network netip.Prefix // doc.Network, or the zero value
}

// newOverride returns an override for a document that has passed [policy.CheckOverrideSupported].
func newOverride(doc api.Override, expires uint64) *override {
	o := &override{doc: doc, expires: expires}
	if doc.Network != "" {
		o.network, _ = netip.ParsePrefix(doc.Network)
	}
	return o
}

// isUnchangedBy reports whether a put of doc would leave o as it is.
func (o *override) isUnchangedBy(doc *api.Override) bool {
	return doc.TTL == 0 && o.expires == 0 && doc.Reason == o.doc.Reason && doc.Action == o.doc.Action &&
		slices.Equal(doc.Limits, o.doc.Limits)
}

// compareOverrides sorts keys and patterns as text, and then networks by address.
func compareOverrides(a, b *override) int {
	if a.doc.Network == "" && b.doc.Network == "" {
		return strings.Compare(a.doc.Key, b.doc.Key)
	}
	return a.network.Compare(b.network) // the zero value comes first
}

// overrideTable holds the overrides of one policy. It is immutable: an edit returns a new table that shares
// the unchanged partitions.
type overrideTable struct {
	count         int
	partitions    [overrideKinds * overridePartitions]overridePartition // see partitionOf
	prefixLengths []prefixLength                                        // of the patterns, the longest first
	networks      *bart.Table[*override]                                // indexes partitions; nil without networks
	nextExpiry    uint64                                                // of the first override; 0 if none expires

	sortOnce sync.Once
	sorted   []*override // see list
}

// overridePartition is one partition of an overrideTable.
type overridePartition struct {
	byText     map[string]*override // by key, by network, or by pattern without the '*'
	nextExpiry uint64               // as in overrideTable
}

// prefixLength counts the patterns whose prefix has a given length.
type prefixLength struct{ bytes, patterns int }

var noOverrides = new(overrideTable)

// partitionOf returns the partition for the results of [kindOf].
func (t *overrideTable) partitionOf(kind overrideKind, text string) *overridePartition {
	return &t.partitions[int(kind)*overridePartitions+int(api.Hash(text)%overridePartitions)]
}

// match returns the override that applies to key, or nil.
func (t *overrideTable) match(key string) *override {
	if o := t.partitionOf(exactKey, key).byText[key]; o != nil {
		return o
	}
	if o := t.matchNetwork(key); o != nil {
		return o
	}
	for _, l := range t.prefixLengths {
		if l.bytes > len(key) {
			continue
		}
		prefix := key[:l.bytes]
		if o := t.partitionOf(keyPattern, prefix).byText[prefix]; o != nil {
			return o
		}
	}
	return nil
}

// matchNetwork returns the override with the smallest network that contains all of key's addresses, or nil.
func (t *overrideTable) matchNetwork(key string) (o *override) {
	if t.networks == nil {
		return nil
	}
	if addresses, ok := policy.NetworkOfKey(key); ok {
		o, _ = t.networks.LookupPrefix(addresses)
	}
	return o
}

// get returns the override with exactly this key, pattern or network, or nil.
func (t *overrideTable) get(id api.OverrideID) *override {
	kind, text := kindOf(id)
	return t.partitionOf(kind, text).byText[text]
}

// with returns a copy of t with these overrides, which replace any with the same ids.
func (t *overrideTable) with(list ...*override) *overrideTable {
	next := t.edit(list, func(m map[string]*override, text string, o *override) { m[text] = o })
	added := new(bart.Table[*override]) // one union copies far less than many persistent inserts
	for _, o := range list {
		if o.network.IsValid() {
			added.Insert(o.network, o)
		}
	}
	switch {
	case added.Size() == 0:
	case next.networks == nil:
		next.networks = added
	default:
		next.networks = next.networks.UnionPersist(added)
	}
	return next
}

// without returns a copy of t without these overrides, which it must have.
func (t *overrideTable) without(list ...*override) *overrideTable {
	next := t.edit(list, func(m map[string]*override, text string, _ *override) { delete(m, text) })
	for _, o := range list {
		if o.network.IsValid() {
			next.networks = next.networks.DeletePersist(o.network)
		}
	}
	if next.networks != nil && next.networks.Size() == 0 {
		next.networks = nil
	}
	return next
}

// edit returns a copy of t after calling change for each override in list. change gets the override's map and its key
// in that map.
func (t *overrideTable) edit(list []*override, change func(map[string]*override, string, *override)) *overrideTable {
	next := &overrideTable{
		count: t.count, partitions: t.partitions, prefixLengths: slices.Clone(t.prefixLengths), networks: t.networks,
	}
	copied := map[*overridePartition]bool{}
	for _, o := range list {
		kind, text := kindOf(o.doc.ID())
		p := next.partitionOf(kind, text)
		if !copied[p] {
			copied[p], p.byText = true, maps.Clone(p.byText)
		}
		if p.byText == nil {
			p.byText = map[string]*override{}
		}
		before := len(p.byText)
		change(p.byText, text, o)
		next.count += len(p.byText) - before
		if kind == keyPattern {
			next.countLength(len(text), len(p.byText)-before)
		}
	}
	addsExpiry := slices.ContainsFunc(list, func(o *override) bool { return o.expires != 0 })
	for p := range copied { // order-free: partitions are independent
		if p.nextExpiry == 0 && !addsExpiry {
			continue
		}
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

// list returns all overrides, sorted by [compareOverrides]. The caller must not change the slice.
func (t *overrideTable) list() []*override {
	t.sortOnce.Do(func() {
		t.sorted = make([]*override, 0, t.count)
		for i := range t.partitions {
			t.sorted = slices.AppendSeq(t.sorted, maps.Values(t.partitions[i].byText)) // order-free: sorted below
		}
		slices.SortFunc(t.sorted, compareOverrides)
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
