package delivery

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pace"
)

// A lane is one caller's way to one shard's leader. It does two things:
//
//   - It combines the small parts that arrive while one is on its way, so that they share the costs of a hop and of a
//     log entry. If that one only waits for the network or a disk, they don't wait for it; see package pace.
//   - While the node has several callers, it limits how much one of them has in progress, so that the others get
//     processor time. Its units are called turns.
//
// Nothing waits in a lane for anything but that leader. So a stuck shard holds up only its own keys, and only until it
// has a new leader.

const (
	// A request takes one turn, and one more for each bytesPerTurn.
	bytesPerTurn = 1 << 10
	// aloneAfter is how long a node must have had a single caller before that caller needs no turns.
	aloneAfter = time.Minute
)

// ErrNoTurn is for a caller that has waited too long for its own requests.
var ErrNoTurn = api.NewProblem(api.TooManyRequests,
	"your other requests kept this node busy for too long; send fewer at a time, or put several takes into a batch")

// lanes holds the lanes that are in use.
type lanes struct {
	mu     sync.Mutex
	byID   map[laneID]*lane
	meters map[uint32]*pace.Meter // by shard; they outlast the lanes

	lastCaller  atomic.Uint64
	sharedUntil atomic.Pointer[time.Time] // until then, the node has several callers
}

// laneID identifies a lane. Only the caller is set for work that needs no shard.
type laneID struct {
	caller uint64
	Destination
	leader string
}

type lane struct {
	id    laneID
	turns *semaphore.Weighted

	// These are guarded by lanes.mu.
	users      int
	answeredAt time.Time // when the shard last answered a part
	inFlight   int       // small parts, or groups of riders
	waiting    []rider
	meter      *pace.Meter
	gate       pace.Gate
}

// NoteCaller records that a caller uses this node.
func (s *Sender) NoteCaller(caller uint64) {
	if last := s.lanes.lastCaller.Swap(caller); last != caller && last != 0 {
		s.lanes.sharedUntil.Store(new(time.Now().Add(aloneAfter)))
	}
}

// HasSeveralCallers reports whether callers have to take turns.
func (s *Sender) HasSeveralCallers() bool {
	until := s.lanes.sharedUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// enter returns a lane. It exists until all who have entered it leave.
func (s *Sender) enter(id laneID) *lane {
	s.lanes.mu.Lock()
	defer s.lanes.mu.Unlock()
	ln := s.lanes.byID[id]
	if ln == nil {
		if s.lanes.meters[id.Shard] == nil {
			s.lanes.meters[id.Shard] = &pace.Meter{}
		}
		ln = &lane{id: id, turns: semaphore.NewWeighted(s.LaneSize), meter: s.lanes.meters[id.Shard]}
		s.lanes.byID[id] = ln
	}
	ln.users++
	return ln
}

func (s *Sender) leave(ln *lane, wasAnswered bool) {
	s.lanes.mu.Lock()
	defer s.lanes.mu.Unlock()
	if wasAnswered {
		ln.answeredAt = time.Now()
	}
	if ln.users--; ln.users == 0 {
		delete(s.lanes.byID, ln.id)
	}
}

// awaitTurns acquires the turns for a request of the given size, and returns their number. It waits for at most half
// of the time that ctx leaves. Otherwise, a caller could cause timeouts and bypass a limit whose failure rule is open.
func (s *Sender) awaitTurns(ctx context.Context, ln *lane, bytes int) (turns int64, ok bool) {
	if !s.HasSeveralCallers() {
		return 0, true
	}
	turns = min(1+int64(bytes/bytesPerTurn), s.LaneSize)
	if ln.turns.TryAcquire(turns) {
		return turns, true
	}
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
	defer cancel()
	return turns, ln.turns.Acquire(ctx, turns) == nil
}

// noTurn returns the problem of a part that has waited in ln since start, and got no turn. The caller is to blame only
// if its own requests took most of the part's time. Otherwise an outage did, and the failure rule must apply.
func (s *Sender) noTurn(ln *lane, start time.Time, tried *attempts) *api.Problem {
	s.lanes.mu.Lock()
	tried.queued += max(0, ln.answeredAt.Sub(start))
	s.lanes.mu.Unlock()
	if tried.queued > time.Since(tried.began)/2 {
		return ErrNoTurn
	}
	return TryLater(api.NoLeader, "shard %d has had no working leader for most of this request's time", ln.id.Shard)
}

// InTurn runs work that keeps a processor busy without waiting for anything, such as decoding a body of the given
// size. If the caller has too much such work, it has to wait, and may get [ErrNoTurn].
func (s *Sender) InTurn(ctx context.Context, caller uint64, bytes int, work func() error) error {
	if bytes < bytesPerTurn {
		return work()
	}
	s.NoteCaller(caller) // one whose bodies are all invalid never sends a part
	ln := s.enter(laneID{caller: caller})
	defer s.leave(ln, false)
	turns, ok := s.awaitTurns(ctx, ln, bytes)
	if !ok {
		return ErrNoTurn
	}
	defer ln.turns.Release(turns)
	return work()
}
