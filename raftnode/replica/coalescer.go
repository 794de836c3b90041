package replica

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/policy"
	"github.com/rlstore/rlstore/raftnode/clustertime"
)

// Proposal is one caller's operations on one shard.
type Proposal interface {
	// Batch returns the operations.
	Batch() *api.Batch
	// Sets returns the limits of each of Batch().Policies.
	Sets() []*policy.Set
	// Claim is called once, right before the proposal goes into an entry. It returns false if
	// the caller has given up. Then the proposal is dropped, and Done is not called.
	Claim() bool
	// Done is called once, with the encoded reply or an *api.Problem. It must not block.
	Done(reply []byte, err error)
}

const (
	// The most bytes that an entry has for each proposal and each of its sets, beside the
	// operations and the encoded limits.
	proposalHead = 56
	setHead      = 6
	// maxInFlight is how many entries may be in progress. While one is written and replicated,
	// the next one fills. With more, entries would only be smaller.
	maxInFlight = 2
	// overlapBytes is how much must wait before a second entry starts while the first is in
	// progress. A small second entry would cost each disk another write.
	overlapBytes = 64 << 10
	// tickAfter is how long a shard may be idle before the leader proposes an entry with only
	// the time. With it, replicas delete full buckets, old request ids and idle sessions.
	tickAfter = 5 * time.Second
	// settleTimeout is how long a closing coalescer waits for the outcome of an entry after Raft
	// has shut down. Raft may never answer it.
	settleTimeout = 100 * time.Millisecond
)

// Coalescer combines proposals into log entries. One goroutine puts everything that waits into
// an entry as soon as there is a free slot, so entries get larger if the disk gets slower.
// Another goroutine returns the results in order.
type Coalescer struct {
	group       uint32
	raft        proposer
	clusterTime *clustertime.Timekeeper
	stats       func() fsm.Stats // of the shard
	overlap     int              // overlapBytes, except in tests
	metrics     *groupMetrics

	mu       sync.Mutex // guards the next seven
	leading  bool       // this node is the leader and serves
	open     bool       // leading, and not paused
	diskFull bool       // reject what the shard would have to write
	queue    queue
	sets     map[*policy.Set]bool // in the entry that take is filling
	inFlight int                  // entries in progress
	idle     chan struct{}        // if not nil, closed when inFlight becomes 0

	wake  chan struct{}      // capacity 1: the queue is not empty, or a slot is free
	calls chan proposedEntry // capacity maxInFlight
	stop  chan struct{}
	done  sync.WaitGroup
}

// proposer is the part of *raft.Raft that a coalescer uses.
type proposer interface {
	Apply(entry []byte, enqueue time.Duration) raft.ApplyFuture
}

// proposedEntry is an entry in progress.
type proposedEntry struct {
	future    raft.ApplyFuture
	proposals []Proposal
	start     time.Time
}

// NewCoalescer returns the coalescer of a shard whose Raft is r. It rejects proposals until SetLeading.
func NewCoalescer(group uint32, r proposer, t *clustertime.Timekeeper, stats func() fsm.Stats, m *Metrics) *Coalescer {
	c := &Coalescer{
		group: group, raft: r, clusterTime: t, stats: stats, overlap: overlapBytes, metrics: m.of(group),
		sets: map[*policy.Set]bool{}, queue: newQueue(),
		wake:  make(chan struct{}, 1),
		calls: make(chan proposedEntry, maxInFlight),
		stop:  make(chan struct{}),
	}
	c.done.Add(2)
	go c.run()
	go c.complete()
	return c
}

// Submit queues p. If that is not possible, it completes p at once.
func (c *Coalescer) Submit(p Proposal) {
	c.mu.Lock()
	var refused *api.Problem
	switch {
	case !c.open:
		refused = NotLeader(c.group)
	case c.diskFull:
		refused = api.NewProblem(api.DiskFull, "the disks of all nodes that could lead shard %d are almost full; free some space", c.group)
	case !c.queue.add(p):
		refused = api.NewProblem(api.TooManyRequests, "your requests have used up your share of the queue of shard %d; wait for some responses", c.group)
	}
	c.mu.Unlock()
	if refused != nil {
		if p.Claim() {
			p.Done(nil, refused)
		}
		return
	}
	c.signal()
}

func (c *Coalescer) signal() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// SetLeading starts or stops accepting proposals.
func (c *Coalescer) SetLeading(leading bool) {
	c.mu.Lock()
	c.leading, c.open = leading, leading
	c.mu.Unlock()
	if !leading {
		c.reject()
	}
}

// SetDiskFull starts or stops rejecting proposals because they could fill the disk.
func (c *Coalescer) SetDiskFull(full bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.diskFull = full
}

// reject stops accepting proposals, and rejects those that wait.
func (c *Coalescer) reject() {
	c.mu.Lock()
	c.open = false
	refused := c.queue.heap
	c.queue = newQueue()
	c.mu.Unlock()
	for _, p := range refused {
		if p.Claim() {
			p.Done(nil, NotLeader(c.group))
		}
	}
}

// Pause stops accepting proposals and waits until no entry is in progress. Otherwise, a
// transfer of the leadership could leave outcomes unknown. resume is nil if Pause fails.
func (c *Coalescer) Pause(ctx context.Context) (resume func(), err error) {
	c.reject()
	c.mu.Lock()
	if c.inFlight == 0 {
		c.mu.Unlock()
		return c.resume, nil
	}
	if c.idle == nil {
		c.idle = make(chan struct{})
	}
	idle := c.idle
	c.mu.Unlock()
	select {
	case <-idle:
		return c.resume, nil
	case <-ctx.Done():
		c.resume()
		return nil, ctx.Err()
	}
}

// resume accepts proposals again after Pause, if this node is still the leader.
func (c *Coalescer) resume() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open = c.leading
}

// Depth returns how many proposals and bytes wait.
func (c *Coalescer) Depth() (proposals, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.queue.heap), c.queue.bytes
}

// Finish rejects what waits, and returns when all entries in progress have an outcome. Shut Raft
// down before. If Raft has not answered an entry by then, its outcome is unknown.
func (c *Coalescer) Finish() {
	c.SetLeading(false)
	close(c.stop)
	c.done.Wait()
}

// run is the goroutine that proposes entries.
func (c *Coalescer) run() {
	defer c.done.Done()
	defer close(c.calls)
	var w fsm.EntryWriter
	tick := time.NewTimer(tickAfter)
	defer tick.Stop()
	for {
		select {
		case <-c.stop:
			return
		case <-c.wake:
			for c.proposeNext(&w) {
			}
			tick.Reset(tickAfter)
		case <-tick.C:
			if s := c.stats(); s.Buckets > 0 || s.DedupIDs > 0 || s.Sessions > 0 || s.Holds > 0 || s.Settled > 0 {
				c.proposeTick()
			}
			tick.Reset(tickAfter)
		}
	}
}

// take removes the proposals of the next entry from the queue and takes a slot. It returns nil
// if nothing waits or no slot is free.
func (c *Coalescer) take() []Proposal {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.open || len(c.queue.heap) == 0 || c.inFlight == maxInFlight ||
		c.inFlight > 0 && c.queue.bytes < c.overlap {
		return nil
	}
	size := proposalHead // the entry itself has a head, too
	var taken []Proposal
	clear(c.sets)
	for len(c.queue.heap) > 0 {
		p := c.queue.heap[0].Proposal
		size += proposalHead + len(p.Batch().Ops) + setHead*len(p.Sets())
		for _, s := range p.Sets() {
			if !c.sets[s] { // the entry stores each set once
				c.sets[s] = true
				size += len(s.Encoded)
			}
		}
		if len(taken) > 0 && size > api.MaxEntry {
			break
		}
		taken = append(taken, p)
		c.queue.take()
	}
	c.inFlight++
	return taken
}

// release frees a slot.
func (c *Coalescer) release() {
	c.mu.Lock()
	c.inFlight--
	if c.inFlight == 0 && c.idle != nil {
		close(c.idle)
		c.idle = nil
	}
	c.mu.Unlock()
	c.signal()
}

// proposeNext proposes one entry. It returns false if nothing waits or no slot is free.
func (c *Coalescer) proposeNext(w *fsm.EntryWriter) bool {
	taken := c.take()
	if taken == nil {
		return false
	}
	w.Reset()
	claimed := taken[:0]
	for _, p := range taken {
		if p.Claim() {
			w.Add(p.Batch(), p.Sets())
			claimed = append(claimed, p)
		}
	}
	if len(claimed) == 0 {
		c.release()
		return true
	}
	ops := w.Ops()
	entry := w.Seal(c.clusterTime.Now())
	c.metrics.entry(len(entry), ops)
	start := time.Now()
	c.calls <- proposedEntry{c.raft.Apply(entry, EnqueueTimeout), claimed, start}
	return true
}

// proposeTick proposes an entry with only the time, if a slot is free.
func (c *Coalescer) proposeTick() {
	c.mu.Lock()
	ok := c.open && c.inFlight < maxInFlight
	if ok {
		c.inFlight++
	}
	c.mu.Unlock()
	if ok {
		c.calls <- proposedEntry{c.raft.Apply(fsm.EncodeTick(c.clusterTime.Now()), EnqueueTimeout), nil, time.Now()}
	}
}

// complete is the goroutine that returns results, in the order of entries.
func (c *Coalescer) complete() {
	defer c.done.Done()
	for e := range c.calls {
		err := c.settle(e.future)
		c.metrics.committed(time.Since(e.start), err)
		if err != nil {
			problem := Outcome(c.group, err)
			for _, p := range e.proposals {
				p.Done(nil, problem)
			}
		} else if e.proposals != nil {
			applied := e.future.Response().(*fsm.Applied)
			for i, p := range e.proposals {
				p.Done(applied.Replies[i], nil)
			}
		}
		c.release()
	}
}

// settle waits for an entry's outcome.
//
// Workaround "lost answers": Raft never answers an entry that was committed but not applied
// when it shut down. So a closing coalescer stops waiting.
func (c *Coalescer) settle(f raft.ApplyFuture) error {
	settled := errorChan(f)
	select {
	case err := <-settled:
		return err
	case <-c.stop:
	}
	select {
	case err := <-settled:
		return err
	case <-time.After(settleTimeout):
		return raft.ErrRaftShutdown
	}
}
