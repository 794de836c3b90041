package activity

import (
	"maps"
	"slices"
	"strings"
)

const (
	// topKeys is how many keys a sketch keeps for each kind of count during an eviction.
	topKeys = 1024
	// sketchKeys is how many keys a sketch can hold. With short keys, they take about 550 kB.
	sketchKeys = (kinds + 1) * topKeys
	// maxCount caps all counts. It is the largest integer that is exact in JSON.
	maxCount = 1<<53 - 1
)

// The kinds of counts.
const (
	taken    = iota // tokens of a key, or takes of a caller
	denied          // takes
	rejected        // requests of a caller that had exceeded its share
	kinds
)

// shadowed counts the part of denied that was allowed anyway. It isn't one of the kinds, because nothing ranks by it.
const shadowed = kinds

type counts [kinds + 1]uint64

// sketchKey is a bucket's key, or a caller's token and address.
type sketchKey [2]string

// sketch finds the keys with the highest counts in bounded memory, like the algorithm of Misra and Gries. It counts
// exactly until it is full, and then evicts the keys that are not among the highest of any kind. If the counts of one
// kind add up to n, every key with more than n/topKeys is in the sketch. The zero value is empty.
//
// Invariant: a key's true count is between seen and seen+missed, or at most floor if the key has no counter.
type sketch struct {
	counters map[sketchKey]*counter
	floor    counts
}

type counter struct {
	seen   counts // since the key got this counter
	missed counts // the floor at that time
}

func (c *counter) atMost(kind int) uint64 { return min(c.seen[kind]+c.missed[kind], maxCount) }

// add adds to a key's counts. It doesn't retain the key's strings.
func (s *sketch) add(key sketchKey, n counts) {
	c := s.counters[key]
	if c == nil {
		switch len(s.counters) {
		case 0:
			s.counters = map[sketchKey]*counter{}
		case sketchKeys:
			s.evict(topKeys)
		}
		c = &counter{missed: s.floor}
		s.counters[sketchKey{strings.Clone(key[0]), strings.Clone(key[1])}] = c
	}
	for kind := range n {
		c.seen[kind] = min(c.seen[kind]+n[kind], maxCount)
	}
}

// evict keeps the n highest keys of each kind, and raises the floor to cover the others. The sketch must have more than
// n keys.
func (s *sketch) evict(n int) {
	var ties [kinds]int // how many keys at the floor may stay, so that equal counts don't empty the sketch
	counters := slices.AppendSeq(make([]*counter, 0, len(s.counters)), maps.Values(s.counters))
	bounds := make([]uint64, len(counters))
	for kind := range kinds {
		for i, c := range counters {
			bounds[i] = c.atMost(kind)
		}
		slices.Sort(bounds)
		s.floor[kind] = max(s.floor[kind], bounds[len(bounds)-n-1])
		firstAbove, _ := slices.BinarySearch(bounds, s.floor[kind]+1)
		ties[kind] = n - (len(bounds) - firstAbove)
	}
	maps.DeleteFunc(s.counters, func(_ sketchKey, c *counter) bool {
		for kind := range kinds {
			if c.atMost(kind) > s.floor[kind] {
				return false
			}
		}
		for kind := range kinds {
			if c.atMost(kind) == s.floor[kind] && c.seen[kind] > 0 && ties[kind] > 0 {
				ties[kind]--
				return false
			}
		}
		return true
	})
}
