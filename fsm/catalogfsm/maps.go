package catalogfsm

import (
	"iter"
	"strings"

	"github.com/benbjohnson/immutable"

	"github.com/rlstore/rlstore/api"
)

// The maps in this file are persistent: an edit copies a few small nodes, and shares the rest with the old map. Their
// zero values are empty maps.
//
// Their fields and methods must not name the library's types. Every package that uses a [View] would compile those again.

// sortedMap is a persistent map that keeps its keys in order.
type sortedMap[V any] struct {
	tree interface { // a sortedTree, or nil if nothing was ever added
		Len() int
		Get(key string) (*V, bool)
		without(key string) sortedMap[V]
		walk(first string, yield func(string, *V) bool)
	}
}

func (m sortedMap[V]) len() int {
	if m.tree == nil {
		return 0
	}
	return m.tree.Len()
}

func (m sortedMap[V]) get(key string) (value *V) {
	if m.tree != nil {
		value, _ = m.tree.Get(key)
	}
	return value
}

func (m sortedMap[V]) without(key string) sortedMap[V] {
	if m.tree == nil {
		return m
	}
	return m.tree.without(key)
}

// from returns the entries whose keys are first or come after it.
func (m sortedMap[V]) from(first string) iter.Seq2[string, *V] {
	return func(yield func(string, *V) bool) {
		if m.tree != nil {
			m.tree.walk(first, yield)
		}
	}
}

// sortedWith returns a copy of m with these values, each under the key that keyOf returns.
func sortedWith[V any](m sortedMap[V], keyOf func(*V) string, values ...*V) sortedMap[V] {
	if len(values) == 0 {
		return m
	}
	if m.len() == 0 { // a builder copies nothing, which matters when a snapshot is loaded
		b := immutable.NewSortedMapBuilder[string, *V](textKeys{})
		for _, v := range values {
			b.Set(keyOf(v), v)
		}
		return sortedMap[V]{sortedTree[V]{b.Map()}}
	}
	t := m.tree.(sortedTree[V])
	for _, v := range values {
		t.SortedMap = t.Set(keyOf(v), v)
	}
	return sortedMap[V]{t}
}

type sortedTree[V any] struct {
	*immutable.SortedMap[string, *V]
}

func (t sortedTree[V]) without(key string) sortedMap[V] {
	return sortedMap[V]{sortedTree[V]{t.Delete(key)}}
}

func (t sortedTree[V]) walk(first string, yield func(string, *V) bool) {
	it := t.Iterator()
	for it.Seek(first); !it.Done(); {
		if key, value, _ := it.Next(); !yield(key, value) {
			return
		}
	}
}

// overrideMap has no order, and its lookups are several times as fast as those of a sortedMap.
type overrideMap struct{ trie any } // an *overrideTrie, or nil if nothing was ever added

type overrideTrie = immutable.Map[string, *override]

func (m overrideMap) get(key string) (o *override) {
	if trie, ok := m.trie.(*overrideTrie); ok {
		o, _ = trie.Get(key)
	}
	return o
}

func (m overrideMap) with(keyOf func(*override) string, list ...*override) overrideMap {
	if m.trie == nil && len(list) > 0 {
		b := immutable.NewMapBuilder[string, *override](textKeys{})
		for _, o := range list {
			b.Set(keyOf(o), o)
		}
		return overrideMap{b.Map()}
	}
	for _, o := range list {
		m.trie = m.trie.(*overrideTrie).Set(keyOf(o), o)
	}
	return m
}

func (m overrideMap) without(key string) overrideMap {
	if trie, ok := m.trie.(*overrideTrie); ok {
		m.trie = trie.Delete(key)
	}
	return m
}

// textKeys hashes and compares the keys of both maps.
type textKeys struct{}

func (textKeys) Hash(key string) uint32  { return uint32(api.Hash(key)) }
func (textKeys) Equal(a, b string) bool  { return a == b }
func (textKeys) Compare(a, b string) int { return strings.Compare(a, b) }
