package delivery

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/pace"
)

// A forwarding queue is one caller's path to one shard's leader. It does two things:
//
//   - It combines the small parts that arrive while one is on its way, so that they share the costs of a hop and of a
//     log entry. If that one only waits for the network or a disk, they don't wait for it; see package pace.
//   - While the node has several callers, it limits how much one of them has in progress, so that the others get
//     CPU time. It counts the work in units.
//
// Nothing waits in a forwarding queue for anything but that leader. So a stuck shard holds up only its own keys, and
// only until it has a new leader.

const (
	// A request takes one unit, and one more for each bytesPerUnit.
	bytesPerUnit = 1 << 10
	// aloneAfter is how long a node must have had a single caller before that caller needs no units.
	aloneAfter = time.Minute
)

// ErrQueueTimeout is for a caller that has waited too long for its own requests.
var ErrQueueTimeout = api.NewProblem(api.TooManyRequests,
	"your other requests kept this node busy for too long; send fewer at a time, or put several takes into a batch")

// forwardQueues holds the forwarding queues that are in use.
type forwardQueues struct {
	mu     sync.Mutex
	byID   map[queueID]*forwardQueue
	meters map[uint32]*pace.Meter // by shard; they outlast the queues

	lastCaller  atomic.Uint64
	sharedUntil atomic.Pointer[time.Time] // until then, the node has several callers
}

// queueID identifies a forwarding queue. Only the caller is set for work that needs no shard.
type queueID struct {
	caller uint64
	Destination
	leader string
}

type forwardQueue struct {
	id    queueID
	units *semaphore.Weighted

	// These are guarded by forwardQueues.mu.
	users      int
	answeredAt time.Time // when the shard last answered a part
	inFlight   int       // small parts, or groups of riders
	waiting    []rider
	meter      *pace.Meter
	gate       pace.Gate
}

// NoteCaller records that a caller uses this node.
func (s *Sender) NoteCaller(caller uint64) {
	if last := s.forwardQueues.lastCaller.Swap(caller); last != caller && last != 0 {
		s.forwardQueues.sharedUntil.Store(new(time.Now().Add(aloneAfter)))
	}
}

// HasSeveralCallers reports whether callers have to acquire units.
func (s *Sender) HasSeveralCallers() bool {
	until := s.forwardQueues.sharedUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// enter returns a forwarding queue. It exists until all who have entered it leave.
func (s *Sender) enter(id queueID) *forwardQueue {
	s.forwardQueues.mu.Lock()
	defer s.forwardQueues.mu.Unlock()
	fq := s.forwardQueues.byID[id]
	if fq == nil {
		if s.forwardQueues.meters[id.Shard] == nil {
			s.forwardQueues.meters[id.Shard] = &pace.Meter{}
		}
		fq = &forwardQueue{id: id, units: semaphore.NewWeighted(s.QueueUnits), meter: s.forwardQueues.meters[id.Shard]}
		s.forwardQueues.byID[id] = fq
	}
	fq.users++
	return fq
}

func (s *Sender) leave(fq *forwardQueue, wasAnswered bool) {
	s.forwardQueues.mu.Lock()
	defer s.forwardQueues.mu.Unlock()
	if wasAnswered {
		fq.answeredAt = time.Now()
	}
	if fq.users--; fq.users == 0 {
		delete(s.forwardQueues.byID, fq.id)
	}
}

// acquireUnits acquires the units for a request of the given size, and returns their number. It waits for at most half
// of the time that ctx leaves. Otherwise, a caller could cause timeouts and bypass a limit whose on_unavailable setting
// is open.
func (s *Sender) acquireUnits(ctx context.Context, fq *forwardQueue, bytes int) (units int64, ok bool) {
	if !s.HasSeveralCallers() {
		return 0, true
	}
	units = min(1+int64(bytes/bytesPerUnit), s.QueueUnits)
	if fq.units.TryAcquire(units) {
		return units, true
	}
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
	defer cancel()
	return units, fq.units.Acquire(ctx, units) == nil
}

// queueTimeout returns the problem of a part that has waited in fq since start, and got no units. The caller is to
// blame only if its own requests took most of the part's time. Otherwise an outage did, and the outage fallback
// must apply.
func (s *Sender) queueTimeout(fq *forwardQueue, start time.Time, tried *attempts) *api.Problem {
	s.forwardQueues.mu.Lock()
	tried.queued += max(0, fq.answeredAt.Sub(start))
	s.forwardQueues.mu.Unlock()
	if tried.queued > time.Since(tried.began)/2 {
		return ErrQueueTimeout
	}
	return TryLater(api.NoLeader, "shard %d has had no working leader for most of this request's time", fq.id.Shard)
}

// RunQueued runs work that keeps a CPU busy without waiting for anything, such as decoding a body of the given
// size. If the caller has too much such work, it has to wait, and may get [ErrQueueTimeout].
func (s *Sender) RunQueued(ctx context.Context, caller uint64, bytes int, work func() error) error {
	if bytes < bytesPerUnit {
		return work()
	}
	s.NoteCaller(caller) // one whose bodies are all invalid never sends a part
	fq := s.enter(queueID{caller: caller})
	defer s.leave(fq, false)
	units, ok := s.acquireUnits(ctx, fq, bytes)
	if !ok {
		return ErrQueueTimeout
	}
	defer fq.units.Release(units)
	return work()
}
