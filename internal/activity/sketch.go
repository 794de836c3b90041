package activity

import (
	"container/heap"
	"strings"
)

const (
	// sketchKeys is how many keys a sketch counts. They take about 200 kB.
	sketchKeys = 1024
	// maxCount caps all counts. It is the largest integer that is exact in JSON.
	maxCount = 1<<53 - 1
)

// sketch finds the keys with the highest counts in bounded memory. It is the space-saving
// sketch of Metwally, Agrawal and El Abbadi: a new key replaces the one with the lowest
// count, and inherits that count. If all counts add up to n, every key with more than
// n/sketchKeys is in the sketch.
//
// Invariant: a key's true count is between count-maxError and count, or at most floor
// if the key has no counter.
type sketch[K comparable] struct {
	keys  map[K]*counter[K]
	heap  counterHeap[K]
	floor uint64 // the highest count of an evicted key
}

// counter holds the counts of one key.
type counter[K comparable] struct {
	key      K
	count    uint64 // decides the key's rank
	maxError uint64 // how much of count may belong to evicted keys
	details  Tally  // reported with the key, but without effect on its rank
	index    int    // in the heap
}

// Tally counts the outcomes of requests.
type Tally struct {
	Taken    uint64 // tokens for a bucket, takes for a caller
	Denied   uint64 // takes
	Rejected uint64 // requests
}

func newSketch[K comparable]() *sketch[K] { return &sketch[K]{keys: map[K]*counter[K]{}} }

// increase adds n, at most maxCount, to a key's count. It returns false if the key is not in the sketch.
func (s *sketch[K]) increase(key K, n uint64) bool {
	c := s.keys[key]
	if c != nil {
		c.count = min(c.count+n, maxCount)
		heap.Fix(&s.heap, c.index)
	}
	return c != nil
}

// insert adds a new key. If the sketch is full, it evicts the key with the lowest count.
func (s *sketch[K]) insert(key K, n uint64) {
	if len(s.heap) == sketchKeys {
		evicted := heap.Pop(&s.heap).(*counter[K])
		s.floor = evicted.count
		delete(s.keys, evicted.key)
	}
	c := &counter[K]{key: key, count: min(s.floor+n, maxCount), maxError: s.floor}
	s.keys[key] = c
	heap.Push(&s.heap, c)
}

// addDetails adds to a key's details, if the key is in the sketch.
func (s *sketch[K]) addDetails(key K, n Tally) {
	if c := s.keys[key]; c != nil {
		d := c.details
		c.details = Tally{min(d.Taken+n.Taken, maxCount), min(d.Denied+n.Denied, maxCount), min(d.Rejected+n.Rejected, maxCount)}
	}
}

// atLeast returns a lower bound for a key's true count.
func (s *sketch[K]) atLeast(key K) uint64 {
	if c := s.keys[key]; c != nil {
		return c.count - c.maxError
	}
	return 0
}

// bucketID identifies a bucket.
type bucketID struct{ policy, key string }

// countBucket adds n to a bucket's count, and reports whether the bucket is new to the sketch. It doesn't retain id.
func countBucket(s *sketch[bucketID], id bucketID, n uint64) (isNew bool) {
	if s.increase(id, n) {
		return false
	}
	s.insert(bucketID{strings.Clone(id.policy), strings.Clone(id.key)}, n)
	return true
}

// counterHeap is a min-heap by count. It implements [heap.Interface].
type counterHeap[K comparable] []*counter[K]

func (h counterHeap[K]) Len() int           { return len(h) }
func (h counterHeap[K]) Less(i, j int) bool { return h[i].count < h[j].count }
func (h counterHeap[K]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}
func (h *counterHeap[K]) Push(x any) {
	c := x.(*counter[K])
	c.index = len(*h)
	*h = append(*h, c)
}
func (h *counterHeap[K]) Pop() any {
	last := len(*h) - 1
	c := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return c
}
