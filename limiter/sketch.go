package limiter

import (
	"container/heap"
	"strings"
)

// sketchKeys is how many keys a sketch counts. They take about 200 kB.
const sketchKeys = 1024

// subject is what a sketch counts, usually a bucket.
type subject struct{ policy, key string }

// maxCount is the highest count of a sketch. JSON numbers are exact up to it.
const maxCount = 1<<53 - 1

// counter is one key of a sketch. Its counts stop at maxCount.
type counter struct {
	subject
	count    uint64    // at least the true number; the sketch keeps the keys with the most
	maxError uint64    // how much of count may belong to other keys
	other    [2]uint64 // further numbers, see note
	index    int       // index in the heap
}

// sketch finds the keys with the highest counts in bounded memory. It is the space-saving
// sketch of Metwally, Agrawal and El Abbadi: a new key replaces the one with the lowest
// count, and inherits that count. If all counts add up to n, every key with more than
// n/sketchKeys is in the sketch.
//
// Invariants: the true number of a key is between count-over and count, or at most floor
// if the key has no counter. Rounding in decay can be off by one.
type sketch struct {
	keys  map[subject]*counter
	heap  counters // a heap
	floor uint64   // the highest count that a key was replaced with
}

func newSketch() *sketch { return &sketch{keys: make(map[subject]*counter)} }

// add adds n, from 1 to maxCount, to the count of a key. It copies s if it keeps it.
func (h *sketch) add(s subject, n uint64) {
	if c := h.keys[s]; c != nil {
		c.count = min(c.count+n, maxCount)
		heap.Fix(&h.heap, c.index)
		return
	}
	if len(h.heap) == sketchKeys {
		c := h.heap[0]
		h.floor = c.count
		delete(h.keys, c.subject)
		heap.Pop(&h.heap)
	}
	c := &counter{
		subject: subject{strings.Clone(s.policy), strings.Clone(s.key)},
		count:   min(h.floor+n, maxCount), maxError: h.floor,
	}
	h.keys[c.subject] = c
	heap.Push(&h.heap, c)
}

// note adds to the further numbers of a key, if the sketch has it. For example, the sketch
// of the most denied keys also knows how many of their tokens were taken. Each number is at most
// maxCount.
func (h *sketch) note(s subject, numbers ...uint64) {
	if c := h.keys[s]; c != nil {
		for i, n := range numbers {
			c.other[i] = min(c.other[i]+n, maxCount)
		}
	}
}

func (h *sketch) empty() bool { return len(h.keys) == 0 && h.floor == 0 }

// decay halves all counts, and drops the keys that reach 0.
func (h *sketch) decay() {
	h.floor /= 2
	kept := h.heap[:0]
	for _, c := range h.heap {
		c.count, c.maxError, c.other = c.count/2, c.maxError/2, [...]uint64{c.other[0] / 2, c.other[1] / 2}
		if c.count == 0 {
			delete(h.keys, c.subject)
			continue
		}
		c.index = len(kept)
		kept = append(kept, c)
	}
	clear(h.heap[len(kept):])
	h.heap = kept
	heap.Init(&h.heap)
}

// counters implements heap.Interface; the lowest count comes first.
type counters []*counter

func (q counters) Len() int           { return len(q) }
func (q counters) Less(i, j int) bool { return q[i].count < q[j].count }
func (q counters) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].index, q[j].index = i, j
}
func (q *counters) Push(x any) {
	c := x.(*counter)
	c.index = len(*q)
	*q = append(*q, c)
}
func (q *counters) Pop() any {
	last := len(*q) - 1
	c := (*q)[last]
	(*q)[last] = nil
	*q = (*q)[:last]
	return c
}
