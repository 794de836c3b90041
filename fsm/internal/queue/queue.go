// Package queue holds items that expire in the order in which they were added.
package queue

import "slices"

// Queue numbers its items. It never moves or
// overwrites an item, so a capture can share its memory, and no push takes long.
type Queue[T any] struct {
	chunks     []*[chunkLen]T // the first one contains head
	head, tail uint64         // numbers of the oldest item and of the next new one
}

const chunkLen = 256

// Head returns the number of the oldest item.
func (q *Queue[T]) Head() uint64 { return q.head }

// Len returns the number of items.
func (q *Queue[T]) Len() int { return int(q.tail - q.head) }

// Get returns the item with a number from head to tail-1.
func (q *Queue[T]) Get(n uint64) *T {
	return &q.chunks[n/chunkLen-q.head/chunkLen][n%chunkLen]
}

// Oldest returns the item at the head.
func (q *Queue[T]) Oldest() *T { return q.Get(q.head) }

// Push adds an item and returns its number.
func (q *Queue[T]) Push(item T) uint64 {
	if q.tail%chunkLen == 0 {
		q.chunks = append(q.chunks, new([chunkLen]T))
	}
	*q.Get(q.tail) = item
	q.tail++
	return q.tail - 1
}

// Pop removes the oldest item.
func (q *Queue[T]) Pop() {
	q.head++
	if q.head%chunkLen == 0 {
		q.chunks[0] = nil
		q.chunks = q.chunks[1:]
	}
}

// Capture returns a read-only copy that later pushes and pops don't affect.
func (q *Queue[T]) Capture() Queue[T] {
	return Queue[T]{slices.Clone(q.chunks), q.head, q.tail}
}

// All iterates over the items, oldest first.
func (q *Queue[T]) All(yield func(*T) bool) {
	for n := q.head; n < q.tail; n++ {
		if !yield(q.Get(n)) {
			return
		}
	}
}
