package fsm

import "slices"

// expiryQueue holds items that expire in the order in which they were added, and numbers them. It never moves or
// overwrites an item, so a capture can share its memory, and no push takes long.
type expiryQueue[T any] struct {
	chunks     []*[queueChunk]T // the first one contains head
	head, tail uint64           // numbers of the oldest item and of the next new one
}

const queueChunk = 256

func (q *expiryQueue[T]) len() int { return int(q.tail - q.head) }

// get returns the item with a number from head to tail-1.
func (q *expiryQueue[T]) get(n uint64) *T {
	return &q.chunks[n/queueChunk-q.head/queueChunk][n%queueChunk]
}

func (q *expiryQueue[T]) oldest() *T { return q.get(q.head) }

// push adds an item and returns its number.
func (q *expiryQueue[T]) push(item T) uint64 {
	if q.tail%queueChunk == 0 {
		q.chunks = append(q.chunks, new([queueChunk]T))
	}
	*q.get(q.tail) = item
	q.tail++
	return q.tail - 1
}

// pop removes the oldest item.
func (q *expiryQueue[T]) pop() {
	q.head++
	if q.head%queueChunk == 0 {
		q.chunks[0] = nil
		q.chunks = q.chunks[1:]
	}
}

// capture returns a read-only copy that later pushes and pops don't affect.
func (q *expiryQueue[T]) capture() expiryQueue[T] {
	return expiryQueue[T]{slices.Clone(q.chunks), q.head, q.tail}
}

// all iterates over the items, oldest first.
func (q *expiryQueue[T]) all(yield func(*T) bool) {
	for n := q.head; n < q.tail; n++ {
		if !yield(q.get(n)) {
			return
		}
	}
}
