package ledger

import (
	"encoding/binary"
	"slices"
	"sort"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// MaxTurns is how many takes can wait for one key.
const MaxTurns = 1 << 16

// The memory that counts for a queue without its key, and for a turn without its costs.
const (
	queueBytes = 200
	turnBytes  = 64
)

// Turn is the time at which a take that waits goes ahead.
type Turn struct {
	At uint64 // cluster time

	// The limits are charged this for it.
	Cost  int64
	Costs wire.Costs

	Skipped wire.Costs // see algorithm.Limit.ChargeTurn
	IsFree  bool       // its take has abandoned it
	Receipt uint64     // 1 more than the serial of its take's receipt; 0 once that has refunded anything
}

// Queue has the turns of a key that haven't come yet. A restore leaves it out, because it has cluster times.
type Queue struct {
	objectHeader
	turns []Turn // sorted by time
	free  int    // how many of them
	texts int    // the length of all costs
}

// QueueBytes returns the most memory that one more turn of a key can need, apart from its costs.
func QueueBytes(key string) int { return queueBytes + len(key) + turnBytes }

// Queue returns a key's queue for reading, or nil. It may begin with turns that have passed.
func (l *Ledger) Queue(k Key) *Queue {
	if len(l.queues.places) == 0 {
		return nil
	}
	return l.queues.get(k)
}

// OpenQueue returns a key's queue as of a cluster time, for changes until [Ledger.CloseQueue].
func (l *Ledger) OpenQueue(k Key, now uint64) *Queue { return l.queues.open(l, k, nil, int64(now)) }

// CloseQueue ends the changes to q.
func (l *Ledger) CloseQueue(q *Queue) { l.queues.close(l, q) }

// DeleteQueue forgets the turns of a key.
func (l *Ledger) DeleteQueue(k Key) {
	if q := l.Queue(k); q != nil {
		l.queues.remove(l, q)
	}
}

// Turns returns the turns in order. The caller must not change them.
func (q *Queue) Turns() []Turn { return q.turns }

// HasFree reports whether any turn is free.
func (q *Queue) HasFree() bool { return q.free > 0 }

// After returns the index of the first turn after a cluster time.
func (q *Queue) After(at uint64) int {
	return sort.Search(len(q.turns), func(i int) bool { return q.turns[i].At > at })
}

// Add adds a turn after all that are not later.
func (q *Queue) Add(t Turn) { q.turns = slices.Insert(q.turns, q.After(t.At), q.adopt(t)) }

// Set replaces turn i by one with the same time.
func (q *Queue) Set(i int, t Turn) {
	q.count(&q.turns[i], -1)
	q.turns[i] = q.adopt(t)
}

// DropLast removes the last turn.
func (q *Queue) DropLast() {
	last := len(q.turns) - 1
	q.count(&q.turns[last], -1)
	q.turns = q.turns[:last]
}

func (q *Queue) adopt(t Turn) Turn {
	t.Costs, t.Skipped = wire.Costs(strings.Clone(string(t.Costs))), wire.Costs(strings.Clone(string(t.Skipped)))
	q.count(&t, 1)
	return t
}

func (q *Queue) count(t *Turn, delta int) {
	q.texts += delta * (len(t.Costs) + len(t.Skipped))
	if t.IsFree {
		q.free += delta
	}
}

func (q *Queue) clone() *Queue {
	c := *q
	c.turns = slices.Clone(q.turns)
	return &c
}

func (q *Queue) isEmpty() bool { return len(q.turns) == 0 }

func (q *Queue) size() int { return queueBytes + len(q.key.Name) + turnBytes*len(q.turns) + q.texts }

func (q *Queue) isBehind(now int64) bool { return len(q.turns) > 0 && int64(q.turns[0].At) <= now }

func (q *Queue) advance(now int64) {
	for q.isBehind(now) {
		q.count(&q.turns[0], -1)
		q.turns = q.turns[1:]
	}
}

// In a snapshot, a queue has an item for every 16 turns:
//
//	uvarint length, policy; u8 1 if pooled; uvarint length, key
//	u8       number of turns; each uvarint time, cost; uvarint length, costs; uvarint length, skipped; u8 1 if free; uvarint receipt
const turnsPerItem = 16

func (q *Queue) items(yield func([]byte) bool) {
	item := appendKey([]byte{itemQueue}, q.key)
	head := len(item)
	for part := range slices.Chunk(q.turns, turnsPerItem) {
		item = append(item[:head], byte(len(part)))
		for _, t := range part {
			item = binary.AppendUvarint(binary.AppendUvarint(item, t.At), uint64(t.Cost))
			item = codec.AppendString(codec.AppendString(item, string(t.Costs)), string(t.Skipped))
			item = binary.AppendUvarint(append(item, codec.FlagIf(t.IsFree, 1)), t.Receipt)
		}
		if !yield(item) {
			return
		}
	}
}

// readQueue reads an item after its type.
func (l *Ledger) readQueue(r *codec.Reader) {
	k := readKey(r)
	if r.Err() != nil {
		return
	}
	q := l.OpenQueue(k, 0)
	defer l.CloseQueue(q)
	for range r.Number(1, turnsPerItem) {
		at, cost := uint64(r.Number(1, 1<<63-1)), r.Number(0, api.MaxCost)
		q.Add(Turn{at, cost, wire.Costs(r.Text()), wire.Costs(r.Text()), r.Byte() != 0, r.Uvarint()})
	}
}
