package catalogfsm

import (
	"iter"
	"strings"

	"github.com/benbjohnson/immutable"

	"github.com/rlstore/rlstore/api"
)

// The maps in this file are persistent: an edit copies a few small nodes, and shares the rest with the old map. Their
// zero values are empty maps.

// sortedMap is a persistent map that keeps its keys in order.
type sortedMap[V any] struct {
	tree *immutable.SortedMap[string, *V] // nil if nothing was ever added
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

// with returns a copy of m with these values, each under the key that keyOf returns.
func (m sortedMap[V]) with(keyOf func(*V) string, values ...*V) sortedMap[V] {
	if m.len() == 0 && len(values) > 0 { // a builder copies nothing, which matters when a snapshot is loaded
		b := immutable.NewSortedMapBuilder[string, *V](textKeys{})
		for _, v := range values {
			b.Set(keyOf(v), v)
		}
		return sortedMap[V]{b.Map()}
	}
	for _, v := range values {
		m.tree = m.tree.Set(keyOf(v), v)
	}
	return m
}

func (m sortedMap[V]) without(key string) sortedMap[V] {
	if m.tree != nil {
		m.tree = m.tree.Delete(key)
	}
	return m
}

// from returns the entries whose keys are first or come after it.
func (m sortedMap[V]) from(first string) iter.Seq2[string, *V] {
	return func(yield func(string, *V) bool) {
		if m.tree == nil {
			return
		}
		it := m.tree.Iterator()
		for it.Seek(first); !it.Done(); {
			if key, value, _ := it.Next(); !yield(key, value) {
				return
			}
		}
	}
}

// hashMap is like sortedMap, but has no order. Its lookups are several times as fast.
type hashMap[V any] struct {
	trie *immutable.Map[string, *V] // nil if nothing was ever added
}

func (m hashMap[V]) get(key string) (value *V) {
	if m.trie != nil {
		value, _ = m.trie.Get(key)
	}
	return value
}

func (m hashMap[V]) with(keyOf func(*V) string, values ...*V) hashMap[V] {
	if m.trie == nil && len(values) > 0 {
		b := immutable.NewMapBuilder[string, *V](textKeys{})
		for _, v := range values {
			b.Set(keyOf(v), v)
		}
		return hashMap[V]{b.Map()}
	}
	for _, v := range values {
		m.trie = m.trie.Set(keyOf(v), v)
	}
	return m
}

func (m hashMap[V]) without(key string) hashMap[V] {
	if m.trie != nil {
		m.trie = m.trie.Delete(key)
	}
	return m
}

// textKeys hashes and compares the keys of both maps.
type textKeys struct{}

func (textKeys) Hash(key string) uint32  { return uint32(api.Hash(key)) }
func (textKeys) Equal(a, b string) bool  { return a == b }
func (textKeys) Compare(a, b string) int { return strings.Compare(a, b) }
