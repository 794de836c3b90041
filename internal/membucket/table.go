package membucket

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"math"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/rlstore/rlstore/internal/wire"
)

// Config configures a table. Clock and Send are required.
type Config struct {
	Clock Clock
	// Send sends a request to the store. It must not block. The table calls it without holding
	// a lock, so it may call back into the table.
	Send func(*Request)
	// Random returns 64 random bits. Only simulations set it.
	Random func() uint64
}

const (
	// maxEntries limits the number of keys in a table. The store decides takes for any other keys. In an outage they
	// fail, even with the "local" failure rule.
	maxEntries = 1 << 16
	// maxEntriesBeforeOutage is the size at which a table stops adding keys as a precaution against outages. That
	// leaves room for the keys that are actually used during an outage.
	maxEntriesBeforeOutage = maxEntries / 2
)

// Table holds the keys whose tokens are spent from memory. It is safe for concurrent use.
type Table struct {
	cfg      Config
	instance uint64       // identifies this process among those that spend from the same soft buckets
	entries  sync.Map     // entryID to *entry; entries are added with mu held
	size     atomic.Int64 // number of entries
	stopped  atomic.Bool  // StopSpending was called; set with mu held

	mu         sync.Mutex
	closed     bool
	stats      Stats
	requests   int           // created, but not finished
	noRequests chan struct{} // closed when requests drops to 0
}

// NewTable returns an empty table.
func NewTable(cfg Config) *Table {
	if cfg.Random == nil {
		cfg.Random = secureRandom
	}
	return &Table{cfg: cfg, instance: cfg.Random()}
}

// secureRandom returns bits that nobody can predict. Anyone who could guess the id of a lease could end it.
func secureRandom() uint64 {
	var b [8]byte
	rand.Read(b[:]) // never fails
	return binary.LittleEndian.Uint64(b[:])
}

// now returns the clock's time. It is never 0.
func (t *Table) now() instant { return instant(t.cfg.Clock.Now()) + 1 }

// Len returns the number of keys.
func (t *Table) Len() int { return int(t.size.Load()) }

// entryMode returns the mode of a policy's entries, or false if it needs none. A strict policy needs them only
// for the "local" failure rule.
func (t *Table) entryMode(set *wire.LimitSet) (mode wire.Mode, ok bool) {
	fromMemory := set.Mode == wire.ModeLeased && set.LeaseTTLMS > 0 ||
		set.Mode == wire.ModeSoft && set.SyncIntervalMS > 0
	switch {
	case len(set.Limits) == 0 || set.Enforcement != wire.EnforceFully:
		return 0, false
	case fromMemory && !t.stopped.Load():
		return set.Mode, true
	}
	return wire.ModeStrict, set.OnUnavailable == wire.FailLocal
}

// find returns the entry of a key, or nil.
func (t *Table) find(policy, key string) *entry {
	stored, _ := t.entries.Load(entryID{policy, key})
	e, _ := stored.(*entry)
	return e
}

// add returns the entry of a key, and creates it if needed. res is the store's last answer for the key. If it
// is nil, a new bucket counts as full until the store answers. add returns nil if the policy needs no entry,
// or if the table is full or closed.
func (t *Table) add(now instant, policy, key string, set *wire.LimitSet, res *wire.Result) *entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.find(policy, key); e != nil {
		return e
	}
	mode, ok := t.entryMode(set)
	if !ok || t.closed || t.Len() >= maxEntries {
		return nil
	}
	e := &entry{
		table: t, entryID: entryID{strings.Clone(policy), strings.Clone(key)}, mode: mode,
		usedAt: now, state: newBucketState(set, res), stopTimer: func() {},
	}
	var firstMaintenance instant
	switch mode {
	case wire.ModeLeased:
		e.decider, firstMaintenance = newLeased(e, now)
	case wire.ModeSoft:
		e.decider, firstMaintenance = newSoft(e, now, res != nil)
	default:
		e.decider, firstMaintenance = strict{e}, now.add(strictMaintenanceInterval)
	}
	if res != nil {
		e.update(now, e.state)
	}
	e.mu.Lock() // it is not shared yet, so the lock order doesn't matter
	defer e.mu.Unlock()
	e.scheduleMaintenance(now, firstMaintenance)
	t.entries.Store(e.entryID, e)
	t.size.Add(1)
	return e
}

// StopSpending returns every lease, charges spent tokens that the store does not know about, and removes the leased
// and soft entries. From then on, the table treats all policies as strict. Entries that are already strict stay,
// because a new one would start with a full local bucket.
//
// StopSpending waits until the store has answered. If ctx ends first, the remaining leases expire.
func (t *Table) StopSpending(ctx context.Context) {
	t.mu.Lock()
	t.stopped.Store(true)
	closed := t.closed
	t.mu.Unlock()
	for _, stored := range t.entries.Range {
		if e := stored.(*entry); closed || e.mode != wire.ModeStrict {
			e.mu.Lock()
			e.remove(t.now())
			e.unlockAndSend()
		}
	}
	t.AwaitRequests(ctx)
}

// Close is like StopSpending, but also removes all entries. The table stays empty.
func (t *Table) Close(ctx context.Context) {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.StopSpending(ctx)
}

// Stats holds the current number of entries, and running totals of leased tokens. The totals stop at 2^63-1.
type Stats struct {
	Entries  int
	Granted  int64 // excludes leases whose reply was lost
	Spent    int64 // from leases that have ended
	Returned int64 // unspent
}

// Stats returns the table's statistics.
func (t *Table) Stats() Stats {
	t.mu.Lock()
	defer t.mu.Unlock()
	stats := t.stats
	stats.Entries = t.Len()
	return stats
}

// addToStats adds tokens to one of the totals in t.stats.
func (t *Table) addToStats(total *int64, tokens int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	*total += min(tokens, math.MaxInt64-*total)
}
