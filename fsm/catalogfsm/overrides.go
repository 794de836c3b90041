package catalogfsm

import (
	"cmp"
	"iter"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// maxOverrides returns how many overrides all policies may have together. Each takes about 250 bytes on every node, if
// it shares its limits with others.
func maxOverrides(format uint8) int {
	if !formats.ManyOverrides.In(format) {
		return 200_000
	}
	return 2_000_000
}

// MaxPrefixes caps the number of distinct prefix lengths among a policy's patterns. A take needs a lookup for each
// length.
const MaxPrefixes = 64

// TooManyPrefixes returns the problem for an edit that exceeds [MaxPrefixes].
func TooManyPrefixes(policyName string) *api.Problem {
	return api.NewProblem(api.InvalidRequest, "policy %s would exceed the maximum of %d different prefix lengths; "+
		"use a pattern of the same length as an existing one", policyName, MaxPrefixes)
}

// overrideTable holds the overrides of one policy, or its bans. It is immutable: an edit returns a new table that shares nearly all
// its memory with the old one.
type overrideTable struct {
	all      sortedMap[override] // by sort key
	expiring sortedMap[override] // those that expire, by expiryKey
	planKeys map[string]int      // how many overrides have each plan; never 0

	// Listings use these, so that they don't read all plans to find a few.
	byAction sortedMap[override] // the allows and denies, by actionKey
	forFiles sortedMap[override] // those that [override.concernsFiles] accepts, by sort key
	ranges   sortedMap[keyRange] // of all keys and patterns, by their last sort key

	// Takes use these.
	keys          overrideMap
	patterns      overrideMap    // by prefix
	prefixLengths []prefixLength // of the patterns, the longest first
	networks      networkMap
}

// prefixLength counts the patterns whose prefix has a given length.
type prefixLength struct{ bytes, patterns int }

var noOverrides = new(overrideTable)

func (t *overrideTable) count() int { return t.all.len() }

// match returns the override that applies to key, or nil.
func (t *overrideTable) match(key string) *override { return t.matchIf(key, nil) }

// matchIf is like match, but skips the overrides that accepts rejects, unless that is nil. It tries the narrowest
// first.
func (t *overrideTable) matchIf(key string, accepts func(*override) bool) *override {
	if o := t.keys.get(key); o.isAcceptedBy(accepts) {
		return o
	}
	if len(t.prefixLengths) == 0 && t.networks.isEmpty() {
		return nil
	}
	return t.matchGroup(key, accepts)
}

func (o *override) isAcceptedBy(accepts func(*override) bool) bool {
	return o != nil && (accepts == nil || accepts(o))
}

// matchGroup is like matchIf, but only for patterns and networks.
func (t *overrideTable) matchGroup(key string, accepts func(*override) bool) *override {
	triedNetworks := t.networks.isEmpty()
	for _, l := range t.prefixLengths {
		if l.bytes > len(key) {
			continue
		}
		if !triedNetworks && !namesCaller(key[:l.bytes]) {
			triedNetworks = true
			if o := t.matchNetwork(key, accepts); o != nil {
				return o
			}
		}
		if o := t.patterns.get(key[:l.bytes]); o.isAcceptedBy(accepts) {
			return o
		}
	}
	if triedNetworks {
		return nil
	}
	return t.matchNetwork(key, accepts)
}

// namesCaller reports whether a prefix may name one caller of Flask-Limiter, and so be narrower than a network.
func namesCaller(prefix string) bool {
	return len(prefix) > len(policy.LimiterPrefix) && strings.HasPrefix(prefix, policy.LimiterPrefix)
}

// matching iterates over the stacks that match a key, the narrowest first.
func (t *overrideTable) matching(key string) iter.Seq[*override] {
	return func(yield func(*override) bool) {
		t.matchIf(key, func(o *override) bool { return !yield(o) })
	}
}

// covering iterates over the stacks that match all keys of a target, starting with its own.
func (t *overrideTable) covering(id api.OverrideID) iter.Seq[*override] {
	return func(yield func(*override) bool) {
		own := override{sortKey: sortKeyOf(id)}
		t.matchIf(cmp.Or(id.Network, own.prefix()), func(wider *override) bool {
			covers := own.kind() == exactKey || wider.kind() == own.kind() || wider.sortKey == "*"
			return covers && !yield(wider)
		})
	}
}

// matchNetwork returns the override with the smallest network that contains all of key's addresses, or nil. accepts is as for
// matchIf.
func (t *overrideTable) matchNetwork(key string, accepts func(*override) bool) *override {
	if t.networks.isEmpty() {
		return nil
	}
	addresses, ok := policy.NetworkOfKey(policy.CallerOf(key))
	for ok {
		network, o := t.networks.smallest(addresses)
		if o == nil || accepts == nil || accepts(o) {
			return o
		}
		addresses, ok = netip.PrefixFrom(network.Addr(), network.Bits()-1).Masked(), network.Bits() > 0
	}
	return nil
}

// get returns the override with exactly this key, pattern or network, or nil.
func (t *overrideTable) get(id api.OverrideID) *override { return t.all.get(sortKeyOf(id)) }

// with returns a copy of t with these overrides, which replace any with the same ids. Their own ids must differ.
func (t *overrideTable) with(list ...*override) *overrideTable {
	next := t.clone()
	var keys, patterns, networks, expiring, actions, forFiles []*override
	var added []string
	for _, o := range list {
		old := t.all.get(o.sortKey)
		next.countPlans(old, -1)
		next.countPlans(o, 1)
		if old.isAllowOrDeny() {
			next.byAction = next.byAction.without(old.actionKey())
		}
		if old.concernsFiles() {
			next.forFiles = next.forFiles.without(old.sortKey)
		}
		if o.concernsFiles() {
			forFiles = append(forFiles, o)
		}
		if old.nextExpiry() != 0 {
			next.expiring = next.expiring.without(old.expiryKey())
		}
		if o.nextExpiry() != 0 {
			expiring = append(expiring, o)
		}
		if old == nil && o.kind() != keyNetwork {
			added = append(added, o.sortKey)
		}
		if o.isAllowOrDeny() {
			actions = append(actions, o)
		}
		switch o.kind() {
		case exactKey:
			keys = append(keys, o)
		case keyPattern:
			if patterns = append(patterns, o); old == nil {
				next.countLength(len(o.prefix()), 1)
			}
		case keyNetwork:
			networks = append(networks, o)
		}
	}
	sortKey := func(o *override) string { return o.sortKey }
	next.all = sortedWith(next.all, sortKey, list...)
	next.expiring = sortedWith(next.expiring, (*override).expiryKey, expiring...)
	next.addToRanges(added)
	next.forFiles = sortedWith(next.forFiles, sortKey, forFiles...)
	next.byAction = sortedWith(next.byAction, (*override).actionKey, actions...)
	next.keys, next.patterns = next.keys.with(sortKey, keys...), next.patterns.with((*override).prefix, patterns...)
	next.networks = next.networks.with(networks...)
	return next
}

// without returns a copy of t without these overrides, which it must have.
func (t *overrideTable) without(list ...*override) *overrideTable {
	next := t.clone()
	for _, o := range list {
		next.all = next.all.without(o.sortKey)
		next.countPlans(o, -1)
		next.dropRangeIfEmpty(o.sortKey)
		if o.concernsFiles() {
			next.forFiles = next.forFiles.without(o.sortKey)
		}
		if o.isAllowOrDeny() {
			next.byAction = next.byAction.without(o.actionKey())
		}
		if o.nextExpiry() != 0 {
			next.expiring = next.expiring.without(o.expiryKey())
		}
		switch o.kind() {
		case exactKey:
			next.keys = next.keys.without(o.sortKey)
		case keyPattern:
			next.patterns = next.patterns.without(o.prefix())
			next.countLength(len(o.prefix()), -1)
		case keyNetwork:
			next.networks = next.networks.without(o.network())
		}
	}
	return next
}

func (t *overrideTable) clone() *overrideTable {
	next := *t
	next.prefixLengths, next.planKeys = slices.Clone(t.prefixLengths), maps.Clone(t.planKeys)
	return &next
}

// hasOutgrown reports whether an edit of old has added more prefix lengths than a table may have.
func (t *overrideTable) hasOutgrown(old *overrideTable) bool {
	return len(t.prefixLengths) > max(MaxPrefixes, len(old.prefixLengths))
}

// countLength adds delta to the number of patterns whose prefix has this length.
func (t *overrideTable) countLength(bytes, delta int) {
	i, found := slices.BinarySearchFunc(t.prefixLengths, bytes, func(l prefixLength, b int) int { return b - l.bytes })
	if !found {
		t.prefixLengths = slices.Insert(t.prefixLengths, i, prefixLength{bytes: bytes})
	}
	t.prefixLengths[i].patterns += delta
	if t.prefixLengths[i].patterns == 0 {
		t.prefixLengths = slices.Delete(t.prefixLengths, i, i+1)
	}
}

func (o *override) expiryKey() string { return expiryKey(o.nextExpiry(), o.sortKey) }

// nextExpiry returns when the first override expires, or 0 if none does.
func (t *overrideTable) nextExpiry() uint64 {
	for _, o := range t.expiring.from("") {
		return o.nextExpiry()
	}
	return 0
}

// expired returns the overrides of which a layer has expired.
func (t *overrideTable) expired(now uint64) (list []*override) {
	for _, o := range t.expiring.from("") {
		if o.nextExpiry() > now {
			break
		}
		list = append(list, o)
	}
	return list
}
