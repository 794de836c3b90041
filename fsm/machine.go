package fsm

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/wire"
)

// Machine is the state machine of one shard. The package comment describes its contract.
type Machine struct {
	shard   uint32
	options Options

	mu sync.RWMutex // held by Apply for a whole entry; guards everything below except stats
	state
	broken   error // the first error from Apply; nothing is applied after it
	counters Counters

	statsMu   sync.Mutex // so that nobody has to wait for mu
	stats     Stats
	published ownedSlots // a copy of owned

	effects effects
	buffers buffers
}

// effects collects the side effects of an entry's operations. Apply resets it, and reads it after the last one.
type effects struct {
	newBuckets int         // including those that found no room; the sweep checks more buckets for each
	ledgerLen  int         // the number of records in the ledger before the entry
	events     []api.Event // warnings, for [Applied]
}

// buffers is memory that Apply reuses, to save allocations. Each field's comment names the only function that
// accesses it directly; others get it as an argument.
type buffers struct {
	entry   opsEntry                     // applyOps
	reply   replyWriter                  // applyBatch
	ops     [table.MaxPrefetch]operation // applyEach, decodeAhead
	takes   [table.MaxPrefetch]plainTake // applyEach, decodeAhead
	hashes  [table.MaxPrefetch]uint64    // applyEach, decodeAhead
	budgets transaction                  // applyRequest
	bucket  bucket                       // applyRequest
	swept   bucket                       // sweep
	result  result                       // applyRequest
	tally   bucket                       // putTally
	draws   []wire.Draw                  // payCredits
	marks   []wire.Mark                  // recordServed
}

// Applied is the result of an entry.
type Applied struct {
	// Replies holds the encoded reply of each batch, in order.
	Replies [][]byte
	// Events are the same on all replicas.
	Events []api.Event
	// Forked is set if the entry has created a shard.
	Forked *Forked
}

// Options are for tests. The zero value is right for production.
type Options struct {
	// CallerMemory, if not 0, replaces [retries.MaxMemory]. It must be the same on all replicas.
	CallerMemory int
	Observer     Observer // may be nil

	noShortcut bool // see shortcut.go
}

// Observer receives reports from Apply on how a shard manages its memory and its ledger. The replies don't show this.
type Observer interface {
	// Swept reports that the sweep has deleted a bucket. set is encoded. Both arguments are valid only during the call.
	Swept(set []byte, key string)
	// SweptParked is the same for a parked level. Its limit is the first one in set.
	SweptParked(set []byte, key string)
	// Erased reports that the refund with this number in the entry is for a take that a reset or a restore has erased.
	Erased(offset uint32)
	// Overflowed reports that the operation with this number in the entry found no room for a new bucket.
	Overflowed(offset uint32)
}

// New returns the machine of a new shard. It owns no slots until it applies an entry made by [EncodeSlots].
func New(shard uint32, o Options) *Machine {
	m := &Machine{shard: shard, options: o}
	m.state = m.newState()
	m.publishStats()
	return m
}

// SetObserver replaces [Options.Observer].
func (m *Machine) SetObserver(o Observer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.options.Observer = o
}

// Apply applies one committed entry. index is its index in the log. After an error, the
// replica must stop; see the package comment.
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
	if index <= m.index {
		return nil, fmt.Errorf("fsm: the entries up to index %d have been applied already", m.index)
	}
	kind, stamp, body, err := header.Open(entry)
	if err != nil {
		return nil, err
	}
	previous := m.moment().Wall
	m.index = index
	m.stamp = max(m.stamp, stamp)
	if format := header.Format(entry); format > m.format {
		m.format = format
		m.upgrade()
	}
	m.effects = effects{ledgerLen: m.ledger.Len()}
	applied := &Applied{}
	switch kind {
	case kindOps, kindSyncedOps:
		applied.Replies, err = m.applyOps(body)
	case kindSlots:
		m.owned, err = decodeSlots(body, m.shard)
	case kindTick:
		err = m.applyTick(body)
	case kindClock:
		m.wallOffset, err = decodeClock(body)
	case kindGap:
		m.wallOffset, err = decodeClock(body)
		m.erased = m.erasedBetween(previous, m.moment().Wall)
	case kindMemoryLimit:
		m.memoryLimit, err = decodeMemoryLimit(body)
	case kindRestoreChunk:
		err = m.restore.addChunk(body)
	case kindRestoreEnd:
		err = m.applyRestoreEnd(body)
	case kindFork:
		applied.Forked, err = m.applyFork(body)
	case kindPurge:
		err = m.applyPurge(body)
	case kindWebhook:
		err = m.applyWebhook(body)
	case kindAcks:
		err = m.applyAcks(body)
	default:
		return nil, fmt.Errorf("fsm: unknown entry kind %d: a newer rlstore wrote the entry", kind)
	}
	if err != nil {
		return nil, fmt.Errorf("fsm: the entry is malformed: %w", err)
	}
	applied.Events = m.effects.events
	m.sets.removeUnused()
	return applied, nil
}

// upgrade brings the state to the rules of its format. Buckets and holds follow when they are next used.
func (st *state) upgrade() {
	if st.format >= 4 {
		isOlder := func(s *limitSet) bool { return s != nil && s.format < 4 } // those formats don't record it
		st.tagsOverflowed = st.tagsOverflowed || st.overflowBuckets > 0 && slices.ContainsFunc(st.sets.byID, isOlder)
		st.moveToLedger()
	}
	st.sets.upgrade(st.format)
}

func (m *Machine) applyOps(body []byte) (replies [][]byte, err error) {
	entry := &m.buffers.entry
	if err := entry.decode(body, &m.sets, m.format); err != nil {
		return nil, err
	}
	for _, e := range entry.sets {
		for i := 0; i < len(e.set.limits) && !e.set.err.failed(); i++ {
			e.set.limits[i].Prepare(m.moment().Wall)
		}
	}
	m.expire(expirePerEntry + expirePerOp*entry.ops)
	if replies, err = m.applyBatches(entry.batches); err != nil {
		return nil, err
	}
	clear(entry.batches) // so that body can be freed
	m.sweep(sweepPerEntry + entry.ops/opsPerSweep + m.effects.newBuckets*sweepPerNewBucket)
	m.ledger.Sweep(m.moment(), sweepPerEntry+max(0, m.ledger.Len()-m.effects.ledgerLen)*sweepPerNewBucket)
	return replies, nil
}

func (m *Machine) applyTick(body []byte) error {
	if len(body) != 0 {
		return errors.New("a tick must have no body")
	}
	m.expire(expirePerTick)
	m.sweep(sweepPerTick)
	m.ledger.Sweep(m.moment(), sweepPerTick)
	return nil
}

// applyBatches returns the reply of every batch. They share one buffer, but a caller may append
// to each.
func (m *Machine) applyBatches(batches []batch) ([][]byte, error) {
	buf := make([]byte, 0, estimateReplyBytes(batches))
	replies := make([][]byte, len(batches))
	for i := range batches {
		start := len(buf)
		var err error
		if buf, err = m.applyBatch(buf, &batches[i]); err != nil {
			return nil, fmt.Errorf("batch %d: %w", i, err)
		}
		replies[i] = slices.Clip(buf[start:])
	}
	return replies, nil
}

// applyBatch appends a batch's reply to dst.
func (m *Machine) applyBatch(dst []byte, in *batch) (_ []byte, err error) {
	start := len(dst)
	session, stored, rejection := m.sessions.Begin(&in.Session, in.CallerID, m.stamp)
	if stored != nil {
		dst = append(dst, stored...)
		wire.MarkReplayed(dst[start:])
		return dst, nil
	}
	reply := &m.buffers.reply
	reply.begin(dst, in.N, m.position(in.offset))
	switch {
	case rejection.Code != "":
		reply.addErrors(refused(rejection), in.N)
	case in.Atomic:
		err = m.applyAtomic(in, reply)
	default:
		err = m.applyEach(in, reply)
	}
	dst = reply.finish()
	if session != nil && err == nil {
		m.sessions.SaveReply(session, in.Session.Seq, dst[start:])
	}
	return dst, err
}

// Last returns the stamp and the index of the last applied entry.
func (m *Machine) Last() (stamp, index uint64) {
	s := m.Stats()
	return s.Stamp, s.Index
}

// NewestCatalogRevision returns the newest catalog revision that the shard still refers to, through a policy, a
// restore or the webhook setting.
func (m *Machine) NewestCatalogRevision() uint64 {
	stats := m.Stats()
	newest := max(stats.LastRestoreID, stats.PendingRestoreID, stats.Webhook.Revision)
	for _, revision := range m.PolicyRevisions() { // order-free: a maximum
		newest = max(newest, revision)
	}
	return newest
}

// PolicyRevisions returns the newest revision of each policy that the shard still refers to. It reads all buckets.
func (m *Machine) PolicyRevisions() map[string]uint64 {
	m.mu.RLock()
	defer m.mu.RUnlock()
	bySet := make([]uint64, len(m.sets.byID))
	for _, h := range m.holds.All() {
		bySet[h.set.id] = max(bySet[h.set.id], h.revision)
	}
	for stripe := range table.Stripes {
		for rec := range m.table.Stripe(stripe).Records {
			if s := m.sets.get(rec.SetID()); s != nil {
				bySet[s.id] = max(bySet[s.id], s.revisionIn(rec.Words()))
			}
		}
	}
	newest := map[string]uint64{}
	for id, s := range m.sets.byID {
		if s != nil {
			name := policyOf(s.keyspace)
			newest[name] = max(newest[name], s.ownRevision, bySet[id])
		}
	}
	return newest
}

// newestRevision returns the newest revision among the buckets whose sets match. It reads all buckets.
func (st *state) newestRevision(matches func(*limitSet) bool) (newest uint64) {
	for stripe := range table.Stripes {
		for rec := range st.table.Stripe(stripe).Records {
			if s := st.sets.get(rec.SetID()); s != nil && matches(s) {
				newest = max(newest, s.revisionIn(rec.Words()))
			}
		}
	}
	return newest
}

// position returns where an operation is in the log. offset is its number in the entry.
func (m *Machine) position(offset uint32) api.Commit {
	return api.Commit{Shard: m.shard, Index: m.index, Offset: offset, TimeNS: m.stamp}
}
