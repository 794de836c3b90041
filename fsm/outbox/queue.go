// Package outbox keeps a shard's warnings until its leader has delivered them; see docs/decisions/0037.
package outbox

import (
	"cmp"
	"slices"
	"sync"
)

// MaxMessages is how many messages a queue holds. Each needs about 150 bytes besides its key.
const MaxMessages = 250_000

// Queue holds messages in the order of their arrival. The zero value is empty.
//
// Only the state machine may change it. It has its own lock, so that the sender needn't wait for a whole entry.
type Queue struct {
	mu      sync.Mutex
	items   []Item // sorted by number. Up to half have been removed and have no message, but never the first
	numbers map[ID]uint64
	last    uint64 // the highest number so far
	bytes   int
}

// Item is a message in a queue.
type Item struct {
	Number uint64 // from 1 on, and never reused. It differs between replicas
	Message
}

func (it Item) isRemoved() bool { return it.Message == "" }

// Add appends a message, unless the queue has its id. It returns false if there is no room.
func (q *Queue) Add(m Message) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if _, known := q.numbers[m.ID()]; known || len(q.numbers) >= MaxMessages {
		return known
	}
	if q.numbers == nil {
		q.numbers = map[ID]uint64{}
	}
	q.last++
	q.items, q.numbers[m.ID()] = append(q.items, Item{q.last, m}), q.last
	q.bytes += len(m)
	return true
}

// Remove removes a message, and reports whether the queue had it.
func (q *Queue) Remove(id ID) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	i, found := q.search(q.numbers[id])
	if !found {
		return false
	}
	delete(q.numbers, id)
	q.bytes -= len(q.items[i].Message)
	q.items[i].Message = ""
	for len(q.items) > 0 && q.items[0].isRemoved() {
		q.items = q.items[1:]
	}
	if len(q.items) == 0 {
		q.items, q.numbers = nil, nil // frees the memory of a backlog
	} else if len(q.items) > 2*len(q.numbers) {
		q.items = slices.DeleteFunc(q.items, Item.isRemoved)
	}
	return true
}

// Clear removes all messages.
func (q *Queue) Clear() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.items, q.numbers, q.bytes = nil, nil, 0
}

func (q *Queue) search(number uint64) (i int, found bool) {
	return slices.BinarySearchFunc(q.items, number, func(it Item, n uint64) int { return cmp.Compare(it.Number, n) })
}

// Has reports whether an item is still in the queue.
func (q *Queue) Has(it Item) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.numbers[it.ID()] == it.Number
}

// After returns a copy of the items whose number is higher.
func (q *Queue) After(number uint64) []Item {
	q.mu.Lock()
	i, _ := q.search(number + 1)
	items := slices.Clone(q.items[i:])
	q.mu.Unlock()
	return slices.DeleteFunc(items, Item.isRemoved)
}

// All returns a copy of all items.
func (q *Queue) All() []Item { return q.After(0) }

// Backlog sums up a queue.
type Backlog struct {
	Len   int
	Bytes int   // of the encoded messages
	Since int64 // [Message.Wall] of the first one
}

// Backlog returns what is waiting.
func (q *Queue) Backlog() Backlog {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.items) == 0 {
		return Backlog{}
	}
	return Backlog{len(q.numbers), q.bytes, q.items[0].Wall()}
}
