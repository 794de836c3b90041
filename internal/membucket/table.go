package membucket

import (
	"container/heap"
	"context"
	"crypto/rand"
	"encoding/binary"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/internal/wire"
)

// Config configures a table. Clock and Send are required.
type Config struct {
	Clock Clock
	// Send sends a request to the store. It must not block. The table calls it without holding
	// a lock, so it may call back into the table.
	Send func(*StoreRequest)
	// Derive computes [StoreState.Derived]: something that all decisions based on the same
	// state share.
	Derive func(*StoreState) any
	// Random returns 64 random bits. Only simulations set it.
	Random func() uint64
}

// maxEntries limits the keys of a table. The store decides the takes of all others.
const maxEntries = 1 << 16

// Table holds the keys whose tokens are spent from memory. It is safe for concurrent use.
type Table struct {
	cfg      Config
	instance uint64 // identifies this process among those that spend from the same soft buckets
	entries  index
	stats    struct{ granted, spent, returned saturatingCounter }
	drained  atomic.Bool // set with mu held

	mu         sync.Mutex
	closed     bool
	checks     checkQueue // when to check each entry
	timerAt    int64      // when tick runs next; 0 if there is no timer
	stopTimer  func()
	requests   int           // created, but not ended
	noRequests chan struct{} // closed when requests drops to 0
}

// NewTable returns an empty table.
func NewTable(cfg Config) *Table {
	if cfg.Random == nil {
		cfg.Random = secureRandom
	}
	return &Table{cfg: cfg, instance: cfg.Random(), stopTimer: func() {}}
}

// secureRandom returns bits that nobody can predict. Anyone who could guess the id of a lease could end it.
func secureRandom() uint64 {
	var b [8]byte
	rand.Read(b[:]) // never fails
	return binary.LittleEndian.Uint64(b[:])
}

// now returns the clock's time in nanoseconds. It is never 0.
func (t *Table) now() int64 { return int64(t.cfg.Clock.Now()) + 1 }

// Len returns the number of keys.
func (t *Table) Len() int { return int(t.entries.count.Load()) }

// modeOf returns the mode of a policy's entries, or false if it needs none. A strict policy needs them only
// for the "local" failure rule.
func (t *Table) modeOf(set *wire.SetInfo) (mode wire.Mode, ok bool) {
	fromMemory := set.Mode == wire.ModeLeased && set.LeaseTTLMS > 0 || set.Mode == wire.ModeSoft && set.SyncIntervalMS > 0
	switch {
	case len(set.Limits) == 0 || set.Enforcement != wire.Enforce:
		return 0, false
	case fromMemory && !t.drained.Load():
		return set.Mode, true
	}
	return wire.ModeStrict, set.Unavailable == wire.FailLocal
}

// add returns the entry of a key, and creates it if needed. res is the store's last answer for the key. If it
// is nil, a new bucket counts as full until the store answers. add returns nil if the policy needs no entry,
// or if the table is full or closed.
func (t *Table) add(now int64, policy, key string, set *wire.SetInfo, res *wire.Result) *entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries.get(policy, key); e != nil {
		return e
	}
	mode, ok := t.modeOf(set)
	if !ok || t.closed || t.Len() >= maxEntries {
		return nil
	}
	e := &entry{
		table: t, policy: strings.Clone(policy), key: strings.Clone(key), mode: mode,
		usedAt: now, state: t.newState(set, res),
	}
	firstCheck := now + localInterval
	switch mode {
	case wire.ModeLeased:
		e.demand.add(now, e.quarterTTL(), 1)
		firstCheck = now + e.quarterTTL()
	case wire.ModeSoft:
		e.soft = newBucket(wire.FromSoft, &e.fastPath, e.state, now)
		if res != nil {
			e.soft.update(now, now, e.state)
		}
		// A random delay, so that entries created together do not sync together.
		firstCheck = now + 1 + int64(t.cfg.Random()%uint64(e.syncInterval()))
	}
	if res != nil {
		e.update(now, e.state)
	}
	t.entries.add(e)
	heap.Push(&t.checks, check{firstCheck, e})
	t.setTimer()
	return e
}

// remove removes an entry. e.mu is held.
func (t *Table) remove(e *entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.entries.remove(e)
}

// Drain returns every lease, and charges spent tokens that the store does not know about. From then on, the
// table treats all policies as strict. Their entries stay, because a new one would have a full local bucket.
//
// Drain waits until the store has answered. If ctx ends first, the remaining leases expire.
func (t *Table) Drain(ctx context.Context) {
	t.mu.Lock()
	t.drained.Store(true)
	closed := t.closed
	t.mu.Unlock()
	t.entries.each(func(e *entry) {
		e.mu.Lock()
		defer e.unlockAndSend()
		if closed || e.mode != wire.ModeStrict {
			e.end(t.now())
		}
	})
	t.AwaitRequests(ctx)
}

// Close is like Drain, but also stops the timer and removes all entries. The table stays empty.
func (t *Table) Close(ctx context.Context) {
	t.mu.Lock()
	t.closed, t.checks = true, nil
	t.stopTimer()
	t.mu.Unlock()
	t.Drain(ctx)
}

// schedule arranges a check of e at the given time. e.mu may be held.
func (t *Table) schedule(e *entry, at int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	heap.Push(&t.checks, check{at, e})
	t.setTimer()
}

// setTimer makes sure that tick runs when the next check is due. t.mu is held.
func (t *Table) setTimer() {
	if len(t.checks) == 0 || t.closed {
		return
	}
	if at := t.checks[0].at; t.timerAt == 0 || at < t.timerAt {
		t.stopTimer()
		t.timerAt = at
		t.stopTimer = t.cfg.Clock.AfterFunc(time.Duration(max(0, at-t.now())), t.tick)
	}
}

// tick runs the checks that are due: it renews and returns leases, syncs buckets, and removes idle entries.
func (t *Table) tick() {
	now := t.now()
	t.mu.Lock()
	var due []*entry
	for len(t.checks) > 0 && t.checks[0].at <= now {
		due = append(due, heap.Pop(&t.checks).(check).e)
	}
	t.mu.Unlock()
	for _, e := range due {
		if at := e.check(now); at != 0 {
			t.schedule(e, max(at, now+1))
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timerAt = 0
	t.setTimer()
}

// check says when to check an entry.
type check struct {
	at int64
	e  *entry
}

// checkQueue is a heap of checks, ordered by time.
type checkQueue []check

func (q checkQueue) Len() int           { return len(q) }
func (q checkQueue) Less(i, j int) bool { return q[i].at < q[j].at }
func (q checkQueue) Swap(i, j int)      { q[i], q[j] = q[j], q[i] }
func (q *checkQueue) Push(x any)        { *q = append(*q, x.(check)) }

func (q *checkQueue) Pop() any {
	last := (*q)[len(*q)-1]
	(*q)[len(*q)-1] = check{}
	*q = (*q)[:len(*q)-1]
	return last
}

// Stats holds the current number of entries, and running totals of leased tokens.
type Stats struct {
	Entries  int
	Granted  int64 // excludes leases whose reply was lost
	Spent    int64 // from leases that have ended
	Returned int64 // unspent
}

// Stats returns the table's statistics.
func (t *Table) Stats() Stats {
	return Stats{Entries: t.Len(), Granted: t.stats.granted.Load(), Spent: t.stats.spent.Load(), Returned: t.stats.returned.Load()}
}

// saturatingCounter stops at 2^63-1.
type saturatingCounter struct{ atomic.Int64 }

func (c *saturatingCounter) add(n int64) {
	for {
		sum := c.Load()
		if c.CompareAndSwap(sum, sum+min(n, math.MaxInt64-sum)) {
			return
		}
	}
}
