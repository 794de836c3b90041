package sender

import (
	"context"
	"crypto/rand"
	"log/slog"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/client/internal/background"
	"github.com/rlstore/rlstore/client/internal/backoff"
	"github.com/rlstore/rlstore/client/internal/directory"
	"github.com/rlstore/rlstore/internal/breaker"
	"github.com/rlstore/rlstore/internal/wire"
)

const (
	// largeQueue is the number of queued items that justifies another batch in flight.
	largeQueue = 512
	// MaxRetryTime is how long a batch is retried. It is far below the ten minutes for which the store
	// remembers batches.
	MaxRetryTime = 60 * time.Second
	// abandonDelay is how long a request may continue without callers. Canceling it closes its connection.
	abandonDelay = 100 * time.Millisecond
)

// Senders holds a client's sender for each shard. All exported fields are required.
type Senders struct {
	Directory   *directory.Directory // must be connected before a part is submitted
	Tasks       *background.Group    // when it is closed, the senders return all parts
	Logger      *slog.Logger
	MaxInFlight int // batches per shard

	byShard atomic.Pointer[map[uint32]*Sender] // replaced, never changed
}

// ForShard returns the sender of a shard.
func (all *Senders) ForShard(shard uint32) *Sender {
	old, byShard := all.byShard.Load(), map[uint32]*Sender(nil)
	if old != nil {
		byShard = *old
	}
	if s := byShard[shard]; s != nil {
		return s
	}
	s := &Sender{all: all, dir: all.Directory, shard: shard}
	s.Breaker = s.dir.NewBreaker("a shard", all.Logger.With("shard", shard), s.probe)
	s.newSession()
	bigger := map[uint32]*Sender{shard: s}
	maps.Copy(bigger, byShard)
	all.byShard.CompareAndSwap(old, &bigger) // if another goroutine was faster, start over
	return all.ForShard(shard)
}

// Sender sends the operations of one shard. It is safe for concurrent use.
//
// It queues batches. A worker is a goroutine that sends each batch in one or more attempts, until the queue
// is empty.
type Sender struct {
	// Breaker says whether the shard responds. The sender keeps it up to date, but accepts parts even
	// if it is open.
	Breaker *breaker.Breaker

	all   *Senders
	dir   *directory.Directory
	shard uint32

	mu       sync.Mutex
	queue    []*batch // oldest first; callers may still add to the last one
	inFlight []*batch // workers are sending these
	workers  int      // at most Senders.MaxInFlight
	starting int      // workers that have not taken their first batch yet
	session  [16]byte
	seq      uint64          // last sequence number used in the session
	refusals backoff.Backoff // grows only while the shard refuses everything, because the wait occupies a worker
	lastErr  error           // of the last attempt that has ended
	results  resultReader    // here, so that each reply reuses its memory
	peek     Item            // for probes; its key is empty if there is none
}

// Submit queues a part.
func (s *Sender) Submit(p *Part) {
	p.sender, p.bytes = s, Size(p.Items)
	exclusive := p.needsOwnBatch()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.peek.Key == "" {
		s.probeWith(p.Items[0])
	}
	if n := len(s.queue); n == 0 || exclusive || !s.queue[n-1].hasRoom(p) {
		s.queue = append(s.queue, &batch{parts: make([]*Part, 0, 16), exclusive: exclusive, atomic: p.Atomic})
	}
	s.queue[len(s.queue)-1].add(p)
	s.startWorker()
}

// LastError returns the error of the last attempt, or nil.
func (s *Sender) LastError() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastErr
}

// startWorker starts a worker if one is needed. s.mu is held.
//
// While a small batch is in flight, it is better to let the next one grow than to send it at once:
// benchmarks with a busy store show this. So there is a second batch in flight only if it is large,
// or if all others have stalled.
func (s *Sender) startWorker() {
	if len(s.queue) <= s.starting || s.workers >= s.all.MaxInFlight {
		return
	}
	queued := 0
	for _, b := range s.queue {
		queued += b.items
	}
	if queued < largeQueue && slices.ContainsFunc(s.inFlight, func(b *batch) bool { return !b.stalled }) {
		return
	}
	s.workers++
	s.starting++
	s.all.Tasks.Go(s.work)
}

// work sends batches until the queue is empty.
func (s *Sender) work() {
	runtime.Gosched() // let concurrent callers join the first batch
	s.mu.Lock()
	s.starting--
	for len(s.queue) > 0 {
		b := s.queue[0]
		s.queue = slices.Delete(s.queue, 0, 1)
		ctx, cancel := context.WithTimeout(s.all.Tasks.Context(), MaxRetryTime)
		b.progress, b.cancel = unsent, cancel
		s.inFlight = append(s.inFlight, b)
		s.startWorker() // for the rest of the queue
		s.mu.Unlock()

		s.send(ctx, b)

		cancel()
		// Let other goroutines run first, so that their takes get into the next batch. This matters most for
		// the callers that this batch has just answered.
		runtime.Gosched()
		s.mu.Lock()
		s.inFlight = slices.DeleteFunc(s.inFlight, func(f *batch) bool { return f == b })
	}
	s.workers--
	s.mu.Unlock()
}

// abandon ends a batch whose last part was withdrawn. s.mu is held.
func (s *Sender) abandon(b *batch) {
	switch b.progress {
	case queued:
		s.queue = slices.DeleteFunc(s.queue, func(q *batch) bool { return q == b })
	case sent:
		time.AfterFunc(abandonDelay, b.cancel)
	default:
		b.cancel()
	}
	b.stalled = true
	s.startWorker()
}

// newSession starts a session with a random id. s.mu is held, or s is not shared yet.
func (s *Sender) newSession() {
	rand.Read(s.session[:]) // never fails
	s.seq = 0
}

// nextInSession returns the next sequence number, for a batch in flight. s.mu is held.
func (s *Sender) nextInSession() wire.Session {
	s.seq++
	// Acked lets the store forget the answers up to that number. It will never apply those batches
	// again, even if a copy arrives late. Acked must therefore be below every batch that still has callers.
	acked := s.seq - 1
	for _, b := range s.inFlight {
		if b.session.ID == s.session && len(b.parts) > 0 {
			acked = min(acked, b.session.Seq-1)
		}
	}
	return wire.Session{ID: s.session, Seq: s.seq, Acked: acked}
}
