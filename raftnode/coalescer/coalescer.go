// Package coalescer appends a shard's operations to its Raft log and returns the results to their callers. Every log
// entry costs a disk write and a round of replication, so it combines queued proposals into large entries. It also
// gives each caller a fair share of the log (queue.go).
package coalescer

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/pipeline/pace"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// Proposal is one caller's operations on one shard.
type Proposal interface {
	// Batch returns the operations.
	Batch() *wire.Batch
	// Sets returns the limit set for each element of Batch().Policies.
	Sets() []*policy.Set
	// SlotMapVersion returns the version of the slot map that the caller used to choose the shard.
	SlotMapVersion() uint64
	// Claim is called once, just before the proposal is added to an entry or rejected. It returns false if the caller
	// has given up, in which case the proposal is dropped and Done is not called.
	Claim() bool
	// Done is called once, with the encoded reply or an *api.Problem. It must not block.
	Done(reply []byte, err error)
}

const (
	// maxInFlight is the maximum number of entries in flight, unless they are mostly waiting for the network. The next
	// entry fills while one is being written and replicated, so a higher limit would only make entries smaller.
	maxInFlight = 2
	// overlapBytes is how many bytes must be queued before a second entry starts while the first is in flight. A small
	// second entry isn't worth the extra write on every replica's disk.
	overlapBytes = 64 << 10
	// outcomeTimeout is how long Close waits for the outcome of an entry after Raft has shut down. The wait must be
	// bounded because Raft may never report that outcome.
	outcomeTimeout = 100 * time.Millisecond
)

// Coalescer combines proposals into log entries. One goroutine moves the queued proposals into an entry as soon as the
// log can accept one, so entries grow automatically when the disk slows down. A second goroutine returns the results in
// log order.
type Coalescer struct {
	// Admit, if not nil, can reject a proposal by returning an error. It must be set before the first proposal is
	// submitted. No [Coalescer.Pause] succeeds between the call to Admit and the proposal's outcome.
	Admit func(Proposal) error

	shard       uint32
	log         Log
	clusterTime *clustertime.Timekeeper
	metrics     *metrics

	mu       sync.Mutex // guards the fields in this block
	leading  bool       // this node is the leader and is serving
	paused   bool       // see Pause; a pause can begin before leading is set
	diskLow  bool       // reject all proposals
	queue    fairQueue
	sets     map[*policy.Set]bool // the limit sets in the entry that dequeue is filling
	inFlight int                  // entries in flight
	meter    pace.Meter
	gate     pace.Gate

	wake     chan struct{}      // capacity 1: an entry may be due
	proposed chan proposedEntry // capacity pace.Max
	stop     context.CancelCauseFunc
	loops    sync.WaitGroup
}

// Log appends entries to a shard's log. [replica.Replica] implements it.
type Log interface {
	Propose(entry []byte) raft.ApplyFuture
	// IsPipelined reports whether an entry can be sent to a follower that hasn't yet acknowledged the previous one.
	IsPipelined() bool
}

// proposedEntry is an entry in flight: it has been proposed to Raft, but its callers have no results yet.
type proposedEntry struct {
	future    raft.ApplyFuture
	proposals []Proposal
	start     time.Time
}

// New returns the coalescer of a shard. It rejects proposals until SetLeading is called.
func New(shard uint32, log Log, t *clustertime.Timekeeper) *Coalescer {
	ctx, stop := context.WithCancelCause(context.Background())
	c := &Coalescer{
		shard: shard, log: log, clusterTime: t, metrics: newMetrics(shard),
		sets: map[*policy.Set]bool{}, queue: newQueue(),
		wake:     make(chan struct{}, 1),
		proposed: make(chan proposedEntry, pace.Max),
		stop:     stop,
	}
	c.loops.Go(func() { c.proposeLoop(ctx) })
	c.loops.Go(func() { c.completeLoop(ctx) })
	return c
}

// Submit queues p for a log entry. It rejects p immediately if this node isn't serving as the leader, if disk space is
// low, or if the caller has used up its share of the queue.
func (c *Coalescer) Submit(p Proposal) {
	c.mu.Lock()
	var refused *api.Problem
	switch {
	case !c.accepting():
		refused = replica.NotLeader(c.shard)
	case c.diskLow:
		refused = api.NewProblem(api.DiskFull,
			"too many of shard %d's nodes have almost full disks; free some space", c.shard)
	case !c.queue.push(p):
		refused = api.NewProblem(api.TooManyRequests,
			"your requests have used up your share of shard %d's queue; wait for some responses", c.shard)
	}
	isDue := refused == nil && c.isDue() // otherwise, a finished entry or the gate wakes proposeLoop
	c.mu.Unlock()
	switch {
	case isDue:
		c.signal()
	case refused != nil && p.Claim():
		p.Done(nil, refused)
	}
}

func (c *Coalescer) signal() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// accepting reports whether proposals may go into the log. c.mu is held.
func (c *Coalescer) accepting() bool { return c.leading && !c.paused }

// SetLeading starts or stops accepting proposals. It does not end a pause.
func (c *Coalescer) SetLeading(leading bool) {
	c.mu.Lock()
	c.leading = leading
	c.mu.Unlock()
	if !leading {
		c.rejectQueued()
	}
}

// SetDiskLow starts or stops rejecting proposals because they could fill the disk.
func (c *Coalescer) SetDiskLow(low bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.diskLow = low
}

// rejectQueued rejects the proposals in the queue.
func (c *Coalescer) rejectQueued() {
	c.mu.Lock()
	refused := c.queue.waiting
	c.queue = newQueue()
	c.mu.Unlock()
	for _, p := range refused {
		if p.Claim() {
			p.Done(nil, replica.NotLeader(c.shard))
		}
	}
}

// Pause stops accepting proposals, rejects the queued ones and waits until no entry is in flight. Call it before
// transferring leadership, which could otherwise leave the outcome of those entries unknown. If Pause fails, the
// coalescer is no longer paused and resume is nil.
func (c *Coalescer) Pause(ctx context.Context) (resume func(), err error) {
	c.mu.Lock()
	c.paused = true
	c.mu.Unlock()
	c.rejectQueued()
	err = poll.Until(ctx, time.Millisecond, func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.inFlight == 0
	})
	if err != nil {
		c.resume()
		return nil, err
	}
	return c.resume, nil
}

// resume ends a pause.
func (c *Coalescer) resume() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.paused = false
}

// QueueSize returns how many proposals, operations and bytes are queued.
func (c *Coalescer) QueueSize() (proposals, ops, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.queue.waiting), c.queue.ops, c.queue.bytes
}

// Close rejects the queued proposals and returns once every entry in flight has an outcome. The replica must be closed
// first.
//
// Workaround "lost answers": Raft never responds to an entry that was committed but not yet applied when it shut down,
// so Close reports an unknown outcome after outcomeTimeout.
func (c *Coalescer) Close() {
	c.SetLeading(false)
	ctx, cancel := context.WithTimeout(context.Background(), outcomeTimeout)
	defer cancel()
	_, _ = c.Pause(ctx)
	c.stop(raft.ErrRaftShutdown)
	c.loops.Wait()
}

// proposeLoop is the goroutine that proposes entries.
func (c *Coalescer) proposeLoop(ctx context.Context) {
	defer close(c.proposed)
	var w fsm.EntryWriter
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wake:
			for c.proposeNext(&w) {
			}
		}
	}
}

// dequeue removes the next entry's proposals from the queue, and counts the entry as in flight. It
// returns nil if it isn't time for another entry yet.
func (c *Coalescer) dequeue() []Proposal {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.accepting() || len(c.queue.waiting) == 0 || !c.isDue() {
		return nil
	}
	size := wire.EntryOverhead // more than enough for the entry's own header
	var taken []Proposal
	clear(c.sets)
	for len(c.queue.waiting) > 0 {
		p := c.queue.waiting[0].Proposal
		size += wire.BatchOverhead + len(p.Batch().Ops) + wire.SetOverhead*len(p.Sets())
		for _, s := range p.Sets() {
			if !c.sets[s] { // the entry stores each limit set once
				c.sets[s] = true
				size += len(s.Encoded)
			}
		}
		if len(taken) > 0 && size > wire.MaxEntry {
			break
		}
		taken = append(taken, p)
		c.queue.pop()
	}
	c.inFlight++
	c.gate.Start()
	return taken
}

// isDue reports whether another entry may start. c.mu is held.
//
// Without pipelining, a new entry would wait for the one in flight anyway, so it may as well keep growing. Waiting also
// gives the lowest latency on slow disks, because the leader and its followers then sync at the same time.
func (c *Coalescer) isDue() bool {
	isLarge := c.queue.bytes >= overlapBytes
	if c.inFlight == 0 || isLarge && c.inFlight < maxInFlight {
		return true
	}
	trip := c.meter.Trip()
	return trip > 0 && c.log.IsPipelined() && c.gate.IsDue(trip, c.inFlight, c.signal)
}

// recordCommit records the time from proposing an entry to applying it.
func (c *Coalescer) recordCommit(took time.Duration) {
	c.metrics.commit.Observe(took.Seconds())
	c.mu.Lock()
	defer c.mu.Unlock()
	c.meter.Record(took)
}

// entryDone makes room for another entry.
func (c *Coalescer) entryDone() {
	c.mu.Lock()
	c.inFlight--
	c.mu.Unlock()
	c.signal()
}

// proposeNext combines queued proposals into one entry, timestamps it with cluster time and proposes it to Raft. It
// returns false if no entry is due, because too little is queued or too much is in flight.
func (c *Coalescer) proposeNext(w *fsm.EntryWriter) bool {
	taken := c.dequeue()
	if taken == nil {
		return false
	}
	w.Reset()
	claimed := taken[:0]
	for _, p := range taken {
		if p.Claim() && c.admits(p) {
			w.Add(p.Batch(), p.Sets())
			claimed = append(claimed, p)
		}
	}
	if len(claimed) == 0 {
		c.entryDone()
		return true
	}
	ops := w.Ops()
	entry := w.Seal(c.clusterTime.Now())
	c.metrics.entryBytes.Observe(float64(len(entry)))
	c.metrics.entryOps.Observe(float64(ops))
	start := time.Now()
	c.proposed <- proposedEntry{c.log.Propose(entry), claimed, start}
	return true
}

// admits reports whether a claimed proposal may go into the log. If it may not, admits completes it with Admit's error.
func (c *Coalescer) admits(p Proposal) bool {
	if c.Admit == nil {
		return true
	}
	err := c.Admit(p)
	if err != nil {
		p.Done(nil, err)
	}
	return err == nil
}

// completeLoop is the goroutine that waits for each entry, in log order, and passes the results to its proposals.
func (c *Coalescer) completeLoop(ctx context.Context) {
	for e := range c.proposed {
		if err := replica.Await(ctx, e.future); err != nil {
			c.metrics.failures.Inc()
			problem := replica.ProblemFor(c.shard, err)
			for _, p := range e.proposals {
				p.Done(nil, problem)
			}
		} else {
			c.recordCommit(time.Since(e.start))
			applied := e.future.Response().(*fsm.Applied)
			for i, p := range e.proposals {
				p.Done(applied.Answer(i), nil)
			}
		}
		c.entryDone()
	}
}
