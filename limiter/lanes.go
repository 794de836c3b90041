package limiter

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
	// turnsPerCPU is the size of a lane, per processor. This many small requests keep a processor busy during disk
	// waits; more would delay other callers.
	turnsPerCPU = 32
	// A request takes one turn, and one more for each bytesPerTurn.
	bytesPerTurn = 1 << 10
	// aloneAfter is how long a node must have had a single caller before that caller needs no turns.
	aloneAfter = time.Minute
)

var errNoTurn = api.NewProblem(api.TooManyRequests,
	"your other requests kept this node busy for too long; send fewer at a time, or put several takes into a batch")

// lanes holds the lanes that are in use.
type lanes struct {
	size int64 // of each lane, in turns

	mu     sync.Mutex
	byID   map[laneID]*lane
	meters map[uint32]*pace.Meter // by shard; they outlast the lanes

	lastCaller  atomic.Uint64
	sharedUntil atomic.Pointer[time.Time] // until then, the node has several callers
}

// laneID identifies a lane. Only the caller is set for work that needs no shard.
type laneID struct {
	caller uint64
	destination
	leader string
}

type lane struct {
	id         laneID
	turns      *semaphore.Weighted
	answeredAt atomic.Pointer[time.Time] // when the shard last answered a part; nil if it has not

	// These are guarded by lanes.mu.
	users    int
	inFlight int // small parts, or groups of riders
	waiting  []rider
	meter    *pace.Meter
	gate     pace.Gate
}

func (ls *lanes) noteCaller(caller uint64) {
	if last := ls.lastCaller.Swap(caller); last != caller && last != 0 {
		ls.sharedUntil.Store(new(time.Now().Add(aloneAfter)))
	}
}

func (ls *lanes) hasSeveralCallers() bool {
	until := ls.sharedUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// enter returns a lane. It exists until all who have entered it leave.
func (ls *lanes) enter(id laneID) *lane {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ln := ls.byID[id]
	if ln == nil {
		if ls.meters[id.shard] == nil {
			ls.meters = with(ls.meters, id.shard, &pace.Meter{})
		}
		ln = &lane{id: id, turns: semaphore.NewWeighted(ls.size), meter: ls.meters[id.shard]}
		ls.byID = with(ls.byID, id, ln)
	}
	ln.users++
	return ln
}

func (ls *lanes) leave(ln *lane) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ln.users--; ln.users == 0 {
		delete(ls.byID, ln.id)
	}
}

// awaitTurns acquires the turns for a request of the given size, and returns their number. It waits for at most half
// of the time that ctx leaves. Otherwise, a caller could cause timeouts and bypass a limit whose failure rule is open.
func (ls *lanes) awaitTurns(ctx context.Context, ln *lane, bytes int) (turns int64, ok bool) {
	if !ls.hasSeveralCallers() {
		return 0, true
	}
	turns = min(1+int64(bytes/bytesPerTurn), ls.size)
	if ln.turns.TryAcquire(turns) {
		return turns, true
	}
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
	defer cancel()
	return turns, ln.turns.Acquire(ctx, turns) == nil
}

// attempts describes a part's way through the lanes so far.
type attempts struct {
	began  time.Time
	failed bool          // the next one is a retry
	queued time.Duration // spent without a turn, while the shard was answering the caller's other parts

	nextLeader context.Context // [Leader.Next] before the last one
}

// noTurn returns the problem of a part that has waited in ln since start, and got no turn. The caller is to blame only
// if its own requests took most of the part's time. Otherwise an outage did, and the failure rule must apply.
func (a *attempts) noTurn(ln *lane, start time.Time) *api.Problem {
	if answeredAt := ln.answeredAt.Load(); answeredAt != nil {
		a.queued += max(0, answeredAt.Sub(start))
	}
	if a.queued > time.Since(a.began)/2 {
		return errNoTurn
	}
	return tryLater(api.NoLeader, "shard %d has had no working leader for most of this request's time", ln.id.shard)
}

// sendInLane makes one attempt to send a part. A retry travels alone, because one of its
// neighbors may have been the reason for the failure.
func (l *Limiter) sendInLane(ctx context.Context, part *batchPart, opts Options, tried *attempts) (
	reply []byte, p *api.Problem) {
	leader := l.shards.Leader(part.shard)
	tried.nextLeader = leader.Next
	if !opts.origin.isCaller() {
		return l.sendOnce(ctx, part, opts)
	}
	if !leader.Known {
		return l.sendNumbered(ctx, part, opts)
	}
	ln := l.lanes.enter(laneID{part.batch.CallerID, part.destination, leader.MemberID})
	defer l.lanes.leave(ln)
	start := time.Now()
	turns, ok := l.lanes.awaitTurns(ctx, ln, len(part.batch.Ops))
	if !ok {
		return nil, tried.noTurn(ln, start)
	}
	defer ln.turns.Release(turns)
	if tried.failed || opts.NoForward || !part.canCombine() {
		reply, p = l.sendNumbered(ctx, part, opts)
	} else {
		reply, p = l.ride(ctx, ln, part)
	}
	if p == nil {
		ln.answeredAt.Store(new(time.Now()))
	}
	return reply, p
}
