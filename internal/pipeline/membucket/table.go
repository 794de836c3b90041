package membucket

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"hash/maphash"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/internal/cluster/fair"
	"github.com/rlstore/rlstore/internal/wire"
)

// Config configures a table. Clock and Send are required.
type Config struct {
	Clock Clock
	// Send sends a request to the cluster. It must not block. The table calls it without holding
	// a lock, so it may call back into the table.
	Send func(*Request)
	// Policy returns the limits that the caller would pass to [Table.AfterOutage], or nil. Set it if the caller doesn't
	// know which keys have overrides.
	Policy func(name string) *wire.LimitSet
	// OnTally is called for the first take since the last [Table.Tallies]. It must not block. If it is nil, the table
	// counts no takes.
	OnTally func()
	// TimeOfDay returns the nanoseconds since 1970. It is used until the cluster has told its own time. The default is
	// the machine's clock.
	TimeOfDay func() int64
	// Random returns 64 random bits. Only simulations set it.
	Random func() uint64
}

// Table holds the keys whose tokens are spent from memory. It is safe for concurrent use.
type Table struct {
	cfg      Config
	instance uint64       // identifies this process among those that spend from the same soft buckets
	entries  sync.Map     // entryID to *entry; changed with mu held
	nEntries atomic.Int64 // their number
	locals   sync.Map     // entryID to *localBucket; changed with mu held
	nLocals  atomic.Int64 // their number
	recent   recentTakes
	attempts attempts
	tallied  tallyList
	trip     roundTrip
	stopped  atomic.Bool // StopSpending was called; set with mu held
	gaveUp   atomic.Bool // Close has stopped waiting, so failed reports are not repeated

	meters       policyMeters // only with cfg.Policy
	clusterClock clusterClock
	restore      atomic.Uint64 // see [wire.Windows]; from the last answer

	mu         sync.Mutex
	closed     bool
	room       room
	stats      Stats
	unreported map[string]int64 // tokens by policy; see giveUpOn
	requests   int              // created, but not finished
	noRequests chan struct{}    // closed when requests drops to 0
}

// NewTable returns an empty table.
func NewTable(cfg Config) *Table {
	if cfg.Random == nil {
		cfg.Random = secureRandom
	}
	if cfg.TimeOfDay == nil {
		cfg.TimeOfDay = func() int64 { return time.Now().UnixNano() }
	}
	return &Table{
		cfg: cfg, instance: cfg.Random(), clusterClock: clusterClock{own: cfg.TimeOfDay},
		recent: recentTakes{seed: maphash.MakeSeed()}, unreported: map[string]int64{},
		room: room{share: fair.Share{Total: maxKeys}, refusedAt: map[string]instant{}},
	}
}

// secureRandom returns bits that nobody can predict. Anyone who could guess the id of a lease could end it.
func secureRandom() uint64 {
	var b [8]byte
	rand.Read(b[:]) // never fails
	return binary.LittleEndian.Uint64(b[:])
}

// now returns the clock's time. It is never 0.
func (t *Table) now() instant { return instant(t.cfg.Clock.Now()) + 1 }

// Holds reports whether the table has any keys of a policy.
func (t *Table) Holds(policy string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.room.held(policy) > 0
}

// spendsFromMemory reports whether hot keys with these limits get an entry.
func (t *Table) spendsFromMemory(set *wire.LimitSet) bool {
	return set.Mode != wire.ModeStrict && reportInterval(set) > 0 && set.Enforcement == wire.EnforceFully &&
		len(set.Limits) > 0 && !t.stopped.Load()
}

// find returns the entry of a key, or nil.
func (t *Table) find(policy, key string) *entry {
	if t.nEntries.Load() == 0 { // saves two lookups for each strict take
		return nil
	}
	stored, _ := t.entries.Load(entryID{policy, key})
	e, _ := stored.(*entry)
	return e
}

// add returns the entry of a key, and creates it if needed. It returns nil if the policy has no room, or the table has
// stopped. state.Set must be leased or soft.
func (t *Table) add(now instant, policy, key string, state *BucketState) *entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.find(policy, key); e != nil {
		return e
	}
	if t.stopped.Load() || !t.room.take(now, policy) {
		return nil
	}
	e := &entry{table: t, entryID: newEntryID(policy, key), mode: state.Set.Mode, stopTimer: func() {}}
	e.usedAt, e.countedSince = now, now
	if t.cfg.OnTally != nil {
		e.tally = new(tally)
	}
	e.mu.Lock() // it is not shared yet, so the lock order doesn't matter
	defer e.mu.Unlock()
	e.setState(state)
	var firstMaintenance instant
	if e.mode == wire.ModeLeased {
		e.spender, firstMaintenance = newLeased(e, now)
	} else {
		e.spender, firstMaintenance = newSoft(e, now)
	}
	e.scheduleMaintenance(now, firstMaintenance)
	t.nEntries.Add(1)
	t.entries.Store(e.entryID, e)
	return e
}

func (t *Table) remove(e *entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.entries.Delete(e.entryID)
	t.nEntries.Add(-1)
	t.room.release(e.policy)
}

// StopSpending returns every lease, and charges spent tokens that the cluster does not know about. From then on, the
// table treats all policies as strict. Local buckets stay, because a new one would start full.
//
// StopSpending waits until the cluster has answered. If ctx ends first, the table keeps trying in the background.
func (t *Table) StopSpending(ctx context.Context) {
	t.mu.Lock()
	t.stopped.Store(true)
	t.mu.Unlock()
	for range stopAttempts {
		for _, e := range t.entries.Range {
			e.(*entry).flushKey(t.now())
		}
		if t.AwaitRequests(ctx); ctx.Err() != nil || !t.SpendsUsage() {
			return
		}
	}
}

// stopAttempts is how often StopSpending reports usage. A request from before may be just about to fail.
const stopAttempts = 3

// SpendsUsage reports whether the table may have spent tokens that the cluster has yet to record as usage.
func (t *Table) SpendsUsage() bool {
	for _, stored := range t.entries.Range {
		e := stored.(*entry)
		e.mu.Lock()
		metered := e.spender.hasMeters()
		e.mu.Unlock()
		if metered {
			return true
		}
	}
	return false
}

// Close is like StopSpending, but also removes the local buckets, and gives up when ctx ends. The table stays empty.
func (t *Table) Close(ctx context.Context) {
	t.mu.Lock()
	t.closed = true
	for _, l := range t.locals.Range {
		t.removeLocal(l.(*localBucket))
	}
	t.mu.Unlock()
	t.StopSpending(ctx)
	t.gaveUp.Store(true)
	for _, stored := range t.entries.Range {
		e := stored.(*entry)
		e.mu.Lock()
		e.unlockAndSend()
	}
}

// Stats describes how full a table is, and has running totals of leased tokens. The totals stop at 2^63-1.
type Stats struct {
	Keys         int      // leases, soft buckets and local buckets
	FullPolicies []string // sorted; they had no room for a key within the last minute

	Granted  int64 // excludes leases whose reply was lost
	Spent    int64 // from leases that have ended
	Returned int64 // unspent
}

// Stats returns the table's statistics.
func (t *Table) Stats() Stats {
	t.mu.Lock()
	defer t.mu.Unlock()
	stats := t.stats
	stats.Keys, stats.FullPolicies = t.room.share.Used(), t.room.fullPolicies(t.now())
	return stats
}

// addToStats adds tokens to one of the totals in t.stats.
func (t *Table) addToStats(total *int64, tokens int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	*total += min(tokens, math.MaxInt64-*total)
}
