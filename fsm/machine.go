package fsm

import (
	"fmt"
	"slices"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/decide"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// Machine is the state machine of one shard. The package comment describes its contract.
type Machine struct {
	shard   uint32
	options Options

	mu sync.RWMutex // held by Apply for a whole entry; guards everything below except stats
	state
	broken  error // the first error from Apply; nothing is applied after it
	reports store.Reports
	events  []api.Event // the warnings of the current entry
	entry   opsEntry    // reused by applyOps to avoid allocations

	statsMu   sync.Mutex // separate from mu, so that readers don't wait for Apply
	stats     Stats
	published store.Slots // a copy of the owned slots
}

// Applied is the result of an entry.
type Applied struct {
	// Replies holds the encoded reply of each batch, in order.
	Replies [][]byte
	// Events holds the events that the entry raised, which are the same on all replicas.
	Events []api.Event
	// Forked is set if the entry has created a shard.
	Forked *Forked
	// SoonerRetries is [decide.Decider.SoonerRetries]. Unlike the other fields, it is not part of the format.
	SoonerRetries map[uint32]uint64
}

// Answer returns the reply to send to the caller of a batch. It is Replies[batch], except that a denial reports a
// shorter wait if outstanding leases may return their tokens sooner. A replayed reply is returned unchanged.
func (a *Applied) Answer(batch int) []byte {
	if a.SoonerRetries == nil || wire.IsReplayed(a.Replies[batch]) {
		return a.Replies[batch]
	}
	return wire.WithWaitsAtMost(a.Replies[batch], a.SoonerRetries)
}

// Options configure a machine for tests. Production code uses the zero value.
type Options struct {
	// CallerMemory, if not 0, replaces [retries.MaxMemory] and is the upper bound for every shard. It must be the same
	// on all replicas.
	CallerMemory int
	Observer     Observer // may be nil

	noShortcut bool // see shortcut.go in package decide
}

// Observer receives reports from Apply on how a shard manages its memory and its ledger.
type Observer = store.Observer

// New returns the machine of a new shard. It owns no slots until it applies an entry made by [EncodeSlots].
func New(shard uint32, o Options) *Machine {
	m := &Machine{shard: shard, options: o, reports: store.Reports{Observer: o.Observer}}
	m.state = m.newState()
	m.publishStats()
	return m
}

// SetObserver replaces [Options.Observer].
func (m *Machine) SetObserver(o Observer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reports.Observer = o
}

// Apply applies the committed entry at the given log index. If it returns an error, the replica must stop, because
// skipping an entry would make it diverge from the others. Every later call returns the same error. See the package
// comment for the full contract.
func (m *Machine) Apply(index uint64, entry []byte) (*Applied, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.broken != nil {
		return nil, m.broken
	}
	applied, err := m.apply(index, entry)
	if err != nil {
		m.broken = fmt.Errorf("shard %d, log index %d: %w", m.shard, index, err)
		return nil, m.broken
	}
	m.publishStats()
	return applied, nil
}

func (m *Machine) apply(index uint64, entry []byte) (*Applied, error) {
	facts := &m.store.Facts
	if index <= facts.Index {
		return nil, fmt.Errorf("fsm: the entries up to index %d have been applied already", facts.Index)
	}
	kind, timestamp, body, err := header.Open(entry)
	if err != nil {
		return nil, err
	}
	previous := facts.Now().Wall
	facts.Index, facts.Timestamp = index, max(facts.Timestamp, timestamp)
	if format := header.Format(entry); format > facts.Format {
		facts.Format = format
		m.upgrade()
	}
	m.callerMemory.Total = m.maxCallerMemory()
	m.events = nil
	applied := &Applied{}
	switch kind {
	case kindOps, kindSyncedOps:
		applied.Replies, err = m.applyOps(body)
		applied.SoonerRetries, m.decider.SoonerRetries = m.decider.SoonerRetries, nil
	case kindSlots:
		facts.Owned, err = decodeSlots(body, m.shard)
	case kindTick:
		err = m.applyTick(body)
	case kindClock:
		facts.WallOffset, err = decodeClock(body)
	case kindGap:
		facts.WallOffset, err = decodeClock(body)
		m.accounting.Erased = m.accounting.ErasedBetween(previous, facts.Now().Wall)
	case kindMemoryLimit:
		facts.MemoryLimit, err = decodeMemoryLimit(body)
	case kindRestoreChunk:
		err = m.restore.addChunk(body, facts.LastRestore)
	case kindRestoreEnd:
		err = m.applyRestoreEnd(body)
	case kindFork:
		applied.Forked, err = m.applyFork(body)
	case kindPurge:
		err = m.applyPurge(body)
	case kindWebhook:
		err = m.applyWebhook(body)
	case kindSecret:
		err = m.applySecret(body)
	case kindAcks:
		err = m.applyAcks(body)
	default:
		return nil, fmt.Errorf("fsm: unknown entry kind %d: a newer rlstore wrote the entry", kind)
	}
	if err != nil {
		return nil, fmt.Errorf("fsm: the entry is malformed: %w", err)
	}
	applied.Events = m.events
	m.store.Sets.RemoveUnused()
	return applied, nil
}

func (m *Machine) applyOps(body []byte) (replies [][]byte, err error) {
	entry, st := &m.entry, m.store
	if err := entry.decode(body, &st.Sets, st.Format); err != nil {
		return nil, err
	}
	for _, e := range entry.sets {
		if e.Set.Problem != nil {
			continue
		}
		for i := range e.Set.Limits {
			e.Set.Limits[i].Prepare(st.Now().Wall)
		}
	}
	st.NewBuckets = 0
	recordsBefore := m.ledger.Len()
	m.decider.Expire(expirePerEntry + expirePerOp*entry.ops)

	// The replies share one buffer. Each is clipped, so that a caller can append to it without overwriting the next.
	buf := make([]byte, 0, decide.ReplyBytes(entry.batches))
	replies = make([][]byte, len(entry.batches))
	for i := range entry.batches {
		start := len(buf)
		buf, err = m.decider.ApplyBatch(buf, &entry.batches[i])
		if err != nil {
			return nil, fmt.Errorf("batch %d: %w", i, err)
		}
		replies[i] = slices.Clip(buf[start:])
	}
	clear(entry.batches) // so that body can be freed

	m.sweepAfter(entry.ops, max(0, m.ledger.Len()-recordsBefore))
	return replies, nil
}

// Last returns the timestamp and the index of the last applied entry.
func (m *Machine) Last() (timestamp, index uint64) {
	s := m.Stats()
	return s.Timestamp, s.Index
}

// StalePeek answers a peek without going through the log, so the result reflects only the entries that this replica has
// applied. ps is the caller's version of the limit set. The reply has one result, which ignores op.Cost and reports the
// wait for one token. StalePeek may be called from any goroutine.
func (m *Machine) StalePeek(op wire.Op, ps *policy.Set) []byte {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.decider.StalePeek(op, ps.Encoded)
}
