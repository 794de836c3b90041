package client

import (
	"context"
	"crypto/rand"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/internal/breaker"
)

const (
	// largeQueue is the number of queued operations that justifies another batch in flight.
	largeQueue = 512
	// maxRetryTime is how long a batch is retried. It is far below the ten minutes for which the store
	// remembers batches.
	maxRetryTime = 60 * time.Second
)

// sender sends the operations of one shard. JSON requests use json_retry.go instead.
//
// A call has one item per operation. The sender groups items into batches, and queues them. A worker is a
// goroutine that sends each batch in one or more attempts, until the queue is empty.
//
// Lock order: sender.mu, then call.mu, then the locks of package membucket.
type sender struct {
	c       *Client
	shard   uint32
	breaker *breaker.Breaker

	mu       sync.Mutex
	closed   bool
	queue    []*batch // oldest first; callers may still add to the last one
	inFlight []*batch // workers are sending these
	workers  int      // at most Client.maxInFlight
	starting int      // workers that have not taken their first batch yet
	session  [16]byte
	seq      uint64  // last sequence number used in the session
	refusals backoff // grows only while the shard refuses everything, because the wait occupies a worker

	lastErr   error // of the last call without an answer
	probeItem item  // see setProbe
}

func newSender(c *Client, shard uint32) *sender {
	s := &sender{c: c, shard: shard}
	s.breaker = c.newBreaker("a shard", c.logger.With("shard", shard), s.probe)
	s.newSession()
	return s
}

// newSession starts a session with a random id. s.mu is held, or s is not shared yet.
func (s *sender) newSession() {
	rand.Read(s.session[:]) // never fails
	s.seq = 0
}

// push appends items to the queue, in order. It skips items whose call has already failed. items must not
// be empty.
func (s *sender) push(items []item) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		failAll(items, errClientClosed)
		return
	}
	if s.probeItem.Key == "" { // in case only operations on holds fail later
		s.setProbe(&items[0])
	}
	var b *batch
	exclusive := needsOwnBatch(items)
	if n := len(s.queue); n > 0 && !exclusive {
		b = s.queue[n-1]
	}
	if b == nil || !b.hasRoom(items) {
		b = &batch{sender: s, exclusive: exclusive, atomic: items[0].atomic, items: newItems()}
		s.queue = append(s.queue, b)
	}
	for i := 0; i < len(items); {
		cl := items[i].call
		cl.mu.Lock()
		for ; i < len(items) && items[i].call == cl; i++ {
			if cl.failed {
				continue
			}
			cl.states[items[i].index] = itemState{batch: b}
			b.items = append(b.items, items[i])
			b.bytes += items[i].size()
			b.waiting++
		}
		cl.startTimer(cl.timeout)
		cl.mu.Unlock()
	}
	if b.waiting == 0 { // it is new, and all its calls have failed
		s.queue = s.queue[:len(s.queue)-1]
		return
	}
	s.startWorker()
}

// startWorker starts a worker if one is needed. s.mu is held.
//
// While a small batch is in flight, it is better to let the next one grow than to send it at once:
// benchmarks with a busy store show this. So there is a second batch in flight only if it is large,
// or if all others have run into errors or lost their callers.
func (s *sender) startWorker() {
	if len(s.queue) <= s.starting || s.workers >= s.c.maxInFlight || s.closed {
		return
	}
	queued := 0
	for _, b := range s.queue {
		queued += len(b.items)
	}
	for _, b := range s.inFlight {
		if b.lastErr == nil && !b.abandoned() && queued < largeQueue {
			return
		}
	}
	s.workers++
	s.starting++
	s.c.running.Add(1)
	go s.work()
}

// work sends batches until the queue is empty.
func (s *sender) work() {
	defer s.c.running.Done()
	runtime.Gosched() // let concurrent callers join the first batch
	s.mu.Lock()
	s.starting--
	for len(s.queue) > 0 && !s.closed {
		b := s.queue[0]
		s.queue = slices.Delete(s.queue, 0, 1)
		ctx, cancel := context.WithTimeout(s.c.ctx, maxRetryTime)
		b.seal(cancel)
		s.inFlight = append(s.inFlight, b)
		s.startWorker() // for the rest of the queue
		s.mu.Unlock()

		s.sendBatch(ctx, b)

		cancel()
		// Let other goroutines run first, so that their takes get into the next batch. This matters most for
		// the callers that this batch has just answered.
		runtime.Gosched()
		s.mu.Lock()
		s.inFlight = slices.DeleteFunc(s.inFlight, func(f *batch) bool { return f == b })
		freeItems(b.items)
		b.items, b.body = nil, nil // a failed call may still refer to b
	}
	s.workers--
	s.mu.Unlock()
}

// close stops the sender, and returns the calls that are still waiting. A call may appear more than once.
func (s *sender) close() (waiting []*call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for _, b := range slices.Concat(s.inFlight, s.queue) {
		for i := range b.items {
			if cl := b.items[i].call; cl != nil && (len(waiting) == 0 || waiting[len(waiting)-1] != cl) {
				waiting = append(waiting, cl)
			}
		}
	}
	return waiting
}

// replaceSession starts a new session, unless another worker has already replaced b's session.
func (s *sender) replaceSession(b *batch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.session == b.session.ID {
		s.newSession()
	}
}
