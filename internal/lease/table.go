package lease

import (
	"cmp"
	"container/heap"
	"encoding/binary"
	"hash/maphash"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
)

// Config configures a table. Send, Wake and Random are required.
type Config struct {
	// Send sends a request to the store. It must not block. The table calls it without holding
	// a lock, so it may call back into the table.
	Send func(*Request)
	// Wake arranges for [Table.Tick] to be called at the given time or soon after. A later call
	// with an earlier time replaces it. It must neither block nor call back.
	Wake func(at int64)
	// Random returns 64 random bits.
	Random func() uint64
	// Instance identifies this process among those that spend from the same soft buckets.
	Instance uint64
	// Derive computes [StoreState.Derived]: something that all decisions based on the same
	// state share. It may be nil.
	Derive func(*StoreState) any

	maxEntries   int    // 0 means 65,536
	onRequestEnd func() // called after each [Request.End] if not nil
}

// Table holds the keys whose tokens are spent from memory. It is safe for concurrent use.
type Table struct {
	cfg Config
	// chains is a hash table of the entries by key, linked by Entry.next. Get reads it without a
	// lock. It changes with mu held.
	chains [8192]atomic.Pointer[Entry]
	seed   maphash.Seed
	count  atomic.Int64 // of entries

	mu     sync.Mutex
	queue  checkQueue // when to check each entry
	wakeAt int64      // the last time passed to Wake; 0 if there was none since the last Tick
	closed bool

	stats struct{ granted, spent, returned saturatingCounter }
}

// NewTable returns an empty table.
func NewTable(cfg Config) *Table {
	cfg.maxEntries = cmp.Or(cfg.maxEntries, 1<<16)
	return &Table{cfg: cfg, seed: maphash.MakeSeed()}
}

// NeedsEntry reports whether a policy's keys have entries: those of leased and soft policies,
// and those with the "local" failure rule. If the policy is not enforced, the store decides
// every take.
func NeedsEntry(set *api.SetInfo) bool {
	return len(set.Limits) > 0 && set.Enforcement == api.Enforce &&
		(set.Mode == api.Leased && set.LeaseTTL > 0 || set.Mode == api.Soft && set.SyncInterval > 0 ||
			set.Mode == api.Strict && set.Unavailable == api.FailLocal)
}

// Get returns the entry of a key, or nil.
func (t *Table) Get(policy, key string) *Entry {
	if t.Len() == 0 {
		return nil
	}
	for e := t.chain(key).Load(); e != nil; e = e.next.Load() {
		if e.key == key && e.policy == policy {
			return e
		}
	}
	return nil
}

func (t *Table) chain(key string) *atomic.Pointer[Entry] {
	return &t.chains[maphash.String(t.seed, key)%uint64(len(t.chains))]
}

// Put returns the entry of a key, and creates it if needed. It returns nil if the policy
// needs no entry, if the table is full or closed, or if the entry has a different mode, in which case the
// entry ends soon. set describes the policy; the table copies it. res is the store's last answer for the key.
// If it is nil, the bucket counts as full until the store answers.
func (t *Table) Put(now int64, policy, key string, set *api.SetInfo, res *api.Result) *Entry {
	if !NeedsEntry(set) {
		return nil
	}
	if e := t.Get(policy, key); e != nil && e.mode != set.Mode {
		e.Learn(now, set, &api.Result{})
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.Get(policy, key); e != nil {
		return e
	}
	if t.closed || t.Len() >= t.cfg.maxEntries {
		return nil
	}
	t.count.Add(1)
	e := &Entry{
		table: t, policy: strings.Clone(policy), key: strings.Clone(key), mode: set.Mode,
		usedAt: now, state: t.newState(set, res),
	}
	var firstCheck int64
	switch e.mode {
	case api.Leased:
		e.demand.add(now, e.quarterTTL(), 1)
		firstCheck = now + e.quarterTTL()
	case api.Soft:
		e.soft = newBucket(&e.fastPath, e.state, now)
		if res != nil {
			e.soft.update(now, now, e.state)
		}
		// A random delay, so that entries created together do not sync together.
		firstCheck = now + 1 + int64(t.cfg.Random()%uint64(e.syncInterval()))
	default:
		firstCheck = now + localInterval
	}
	if res != nil {
		e.update(now, e.state)
	}
	chain := t.chain(key)
	e.next.Store(chain.Load())
	chain.Store(e)
	t.scheduleLocked(e, firstCheck)
	return e
}

// remove removes an entry. e.mu is held.
func (t *Table) remove(e *Entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.count.Add(-1)
	link := t.chain(e.key)
	for link.Load() != e {
		link = &link.Load().next
	}
	link.Store(e.next.Load())
}

// localInterval is how often the table checks an entry that exists only for the "local" failure rule.
const localInterval = int64(10 * time.Second)

// Tick runs the checks that are due: it renews and returns leases, syncs buckets, and removes idle entries.
func (t *Table) Tick(now int64) {
	t.mu.Lock()
	t.wakeAt = 0
	var due []*Entry
	for len(t.queue) > 0 && t.queue[0].at <= now {
		due = append(due, heap.Pop(&t.queue).(check).e)
	}
	t.mu.Unlock()
	for _, e := range due {
		if at := e.check(now); at != 0 {
			t.schedule(e, max(at, now+1))
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.wake()
}

// scheduleLocked schedules a check of e. t.mu is held.
func (t *Table) scheduleLocked(e *Entry, at int64) {
	heap.Push(&t.queue, check{at, e})
	t.wake()
}

// schedule is like scheduleLocked, but locks t.mu itself. e.mu may be held.
func (t *Table) schedule(e *Entry, at int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.scheduleLocked(e, at)
}

// wake makes sure that Tick is called when the next check is due. t.mu is held.
func (t *Table) wake() {
	if len(t.queue) == 0 || t.closed {
		return
	}
	if at := t.queue[0].at; t.wakeAt == 0 || at < t.wakeAt {
		t.wakeAt = at
		t.cfg.Wake(at)
	}
}

// Close returns every lease, and charges spent tokens that the store does not know about. Afterwards, nothing
// is spent from memory. It does not wait for the requests that it sends.
func (t *Table) Close(now int64) {
	t.mu.Lock()
	t.closed = true
	t.queue = nil
	t.mu.Unlock()
	for i := range t.chains {
		for e := t.chains[i].Load(); e != nil; e = e.next.Load() {
			e.mu.Lock()
			e.end(now)
			e.unlockAndSend()
		}
	}
}

// Len returns the number of entries.
func (t *Table) Len() int { return int(t.count.Load()) }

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

// newID returns a new id for a lease on key.
func (t *Table) newID(key string) api.HoldID {
	var random [14]byte
	binary.LittleEndian.PutUint64(random[:], t.cfg.Random())
	binary.LittleEndian.PutUint64(random[6:], t.cfg.Random())
	return api.NewHoldID(key, random)
}

// newState copies a response from the store. If res is nil, the bucket is full.
func (t *Table) newState(set *api.SetInfo, res *api.Result) *StoreState {
	s := &StoreState{Set: set.Clone(), minBurst: api.MaxCost}
	for _, l := range set.Limits {
		s.minBurst = min(s.minBurst, l.Burst)
		s.Values = append(s.Values, api.LimitValues{Remaining: l.Burst})
	}
	if res != nil {
		s.Values, s.Binding, s.Commit = slices.Clone(res.Limits), res.Binding, res.Commit
	}
	if t.cfg.Derive != nil {
		s.Derived = t.cfg.Derive(s)
	}
	return s
}

// check says when to check an entry.
type check struct {
	at int64
	e  *Entry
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
