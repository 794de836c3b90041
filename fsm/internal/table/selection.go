package table

import (
	"iter"
	"strings"
)

// Selection is a stripe, or some keys in it.
type Selection struct {
	Stripe int
	Keys   map[string]uint64 // with their hashes; nil stands for all
}

// Select iterates over the selected records, in any order.
func (t *Table) Select(s Selection) iter.Seq[Record] {
	if s.Keys == nil {
		return t.Stripe(s.Stripe).Records
	}
	return func(yield func(Record) bool) {
		stops := func(r Record) bool { return !yield(r) }
		for key, hash := range s.Keys { // order-free: only for listings
			if t.Find(hash, key, stops).Found {
				return
			}
		}
	}
}

// KeyCounts counts records by owner and key. It is for the few keys that must be found without reading all records.
type KeyCounts map[string]map[string]int

// Add counts a record that is added (delta 1) or removed (delta -1).
func (c *KeyCounts) Add(owner, key string, delta int) {
	if *c == nil {
		*c = KeyCounts{}
	}
	keys := (*c)[owner]
	if keys == nil {
		keys = map[string]int{}
		(*c)[strings.Clone(owner)] = keys
	}
	keys[strings.Clone(key)] += delta // key may be part of a page
	if keys[key] == 0 {
		delete(keys, key)
	}
	if len(keys) == 0 {
		delete(*c, owner)
	}
}
