package delivery

import (
	"context"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/membucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// Origin identifies where a part's operations come from. It determines whether they must pass through a forwarding
// queue and whether they need a sequence number.
type Origin uint8

const (
	FromCaller Origin = iota // queued, and then numbered
	FromPeer                 // already queued and numbered by the forwarding node
	FromSelf                 // lease requests and probes, which need neither step
	fromRiders               // combined parts that were queued separately and share one number
)

// Options control how a part is sent.
type Options struct {
	Origin    Origin
	NoForward bool // fail with [api.NotLeader] if another node leads the shard
}

// Send delivers a part to its shard's leader and returns the reply. It retries until ctx's deadline, as long as a retry
// is safe. Once an attempt has an unknown outcome, a later rejection is reported as an unknown outcome too, because the
// earlier attempt may have been applied.
//
// Every error is an [*api.Problem]. After [ErrRerouted] or [ErrPoolChanged], the caller must assign the operations to
// new parts.
func (s *Sender) Send(ctx context.Context, part *Part, opts Options) ([]byte, error) {
	tried := attempts{began: time.Now()}
	for wait := MinRetryWait; ; wait = min(2*wait, MaxRetryWait) {
		if p := s.checkRoute(part, opts, tried.failed); p != nil {
			return nil, p
		}
		tried.doubt = membucket.LostOp{}
		reply, p := s.attempt(ctx, part, opts, &tried)
		if p != nil && p.Code == api.OutcomeUnknown {
			if part.Unknown != nil { // a LostOp can track only one attempt, and there are now two
				tried.doubt = membucket.LostOp{}
			}
			part.Unknown, part.LostOp = p, tried.doubt
		}
		switch {
		case p == nil && (part.Unknown == nil || !refusesRetry(part.Batch, reply)):
			return reply, nil
		case p != nil && s.shouldRetry(part, p, opts) && SleepBeforeRetry(ctx, wait, tried.nextLeader):
			tried.failed = true
			s.retried.WithLabelValues(string(p.Code)).Inc()
		case part.Unknown != nil:
			return nil, part.Unknown
		default:
			return nil, s.finalProblem(part.Shard, p, opts)
		}
	}
}

// attempt makes one attempt to deliver a part: it finds the leader, waits in the forwarding queue, numbers the part and
// sends it.
func (s *Sender) attempt(
	ctx context.Context, part *Part, opts Options, tried *attempts,
) (reply []byte, p *api.Problem) {
	// Find the leader.
	leader := s.Shards.Leader(part.Shard)
	tried.nextLeader = leader.Next

	if opts.Origin == FromCaller && leader.Known {
		// Wait for capacity in the caller's forwarding queue, so that no caller crowds out the others (forward_queues.go).
		fq := s.enter(queueID{part.Batch.CallerID, part.Destination, leader.MemberID})
		defer func() { s.leave(fq, reply != nil) }()
		start := time.Now()
		units, ok := s.acquireUnits(ctx, fq, len(part.Batch.Ops))
		if !ok {
			return nil, s.queueTimeout(fq, start, tried)
		}
		defer fq.units.Release(units)

		// If the queue is busy, combine the part with others (riders.go). A retry is sent alone, because another part
		// in the combined batch may have caused the failure.
		if !tried.failed && !opts.NoForward && part.canCombine() {
			if rider := s.startOrRide(ctx, fq, part); rider != nil {
				reply, p = rider.await(ctx, nil, part.Shard)
				if p != nil && p.Code == api.OutcomeUnknown { // so it has been combined
					tried.doubt = rider.doubt
				}
				return reply, p
			}
			started := time.Now()
			defer func() { s.finish(fq, started, reply != nil) }()
		}
	}

	// Give the part a sequence number so that the shard can detect a retry, unless it is safe to repeat without one
	// (numbered.go). Then send it (leader.go).
	isSafe := isRepeatable(part.Batch) && !part.hasSoftTakes() // a sync wouldn't repeat a request ID
	if opts.Origin == FromPeer || opts.Origin == FromSelf || isSafe {
		return s.toLeader(ctx, part, opts)
	}
	numbers := s.sessions.of(part)
	numbered := part.withNumber(numbers.Next())
	isNumbered := true
	defer func() {
		if isNumbered && p != nil && p.Code == api.OutcomeUnknown && part.hasSoftTakes() {
			s.settleLater(numbered, numbers, &tried.doubt)
			return
		}
		numbers.Close(numbered.Batch.Session)
		finishOutcome(tried.doubt.Outcome, reply, p)
	}()
	reply, p = s.toLeader(ctx, numbered, opts)

	switch {
	case p == nil && refusesSession(reply): // the caller has no memory left for sessions, but takes need none
		isNumbered = false
		return s.toLeader(ctx, part, opts)
	case p == nil:
	case p.Code == api.CrossShard && !part.Batch.Atomic: // the leader has seen a split or a new pool before this node
		p = s.NotLeader(part.Shard)
	case p.Code == api.OutcomeUnknown && p.Retryable && ctx.Err() == nil:
		// The leader failed, so query its successor for the outcome.
		reply, p = s.settle(ctx, numbered, p)
	}
	if p != nil {
		return nil, p
	}
	wire.UnmarkReplayed(reply) // the callers haven't seen this reply before
	return reply, nil
}

// attempts records what has happened in the attempts to deliver a part so far.
type attempts struct {
	began  time.Time
	failed bool          // the next attempt is a retry
	queued time.Duration // time in the forwarding queue while the shard was answering the caller's other parts

	nextLeader context.Context  // canceled if the leader has changed since the last attempt began
	doubt      membucket.LostOp // tracks the last attempt if its outcome is unknown
}
