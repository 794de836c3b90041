package batcher

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/wire"
)

// Request is one attempt to send a batch.
type Request struct {
	Body   []byte   // the encoded batch; only [wire.Batch.IsFirst] differs between attempts
	Traces []string // W3C traceparent values
	Tries  int      // the number of earlier attempts
	Shard  uint32
	// NeedsOwnPlace indicates that the batch can't be combined with others and overlaps with them, because the shard is
	// distant or has a slow disk. It should be sent without waiting for one of [Senders.Places].
	NeedsOwnPlace bool

	// Begin must be called just before the first byte of Body is sent, which is the moment from which the batch may
	// have been applied. It may be called several times, even after the attempt has ended. If it returns false, nothing
	// may be sent and the attempt must fail with [ErrStopped].
	Begin func() bool
}

var (
	// ErrStopped means that [Request.Begin] has returned false.
	ErrStopped = errors.New("a call in the batch was canceled")

	errMoved          = errors.New("the keys have moved to another shard, which would not recognize a repeated batch")
	errRetriedTooLong = errors.New("the batch was retried for too long")
)

// errResubmit is the outcome of a batch that is abandoned before its unanswered items were applied, so that their
// calls may submit them again in a new batch. It isn't a failure, and it never reaches a caller.
var errResubmit = errors.New("the items were not applied and may be submitted again")

// retryBounds selects the context that limits each phase of [Sender.send].
type retryBounds struct {
	callers  context.Context // canceled when all callers have left or the senders are closed
	deadline context.Context // callers plus the retry deadline; nil until the first attempt has failed
	fetches  int             // rounds spent fetching the saved reply for callers that have timed out
}

// context returns the context for the current phase. Only ordinary retries are subject to the retry deadline. The
// first attempt saves the cost of that timer because every attempt has a much shorter timeout, and fetching a saved
// reply is limited by maxSettleRounds and retryUsageFor instead.
func (r *retryBounds) context() context.Context {
	if r.deadline == nil || r.fetches > 0 {
		return r.callers
	}
	return r.deadline
}

// send sends a batch and retries it for up to retryFor, as long as a retry is safe and might succeed. ctx is canceled
// when all callers have left or the senders are closed.
//
// Results are delivered as they arrive, so the return values describe only the items that still have none:
//
//	nil, nil                every item has its result
//	nil, errResubmit        the items were not applied, and their calls may submit them again
//	problem, nil            the batch was permanently rejected
//	nil, errMoved           the keys now belong to a shard that wouldn't recognize a retry
//	nil, errRetriedTooLong  the retries ran out, or ctx was canceled
//
// In the last three cases, the batch's state says whether the items may have been applied; see [Sender.returnParts].
func (s *Sender) send(ctx context.Context, b *batch, retryFor time.Duration) (rejection *api.Problem, stopErr error) {
	var retries backoff.Backoff
	bounds := retryBounds{callers: ctx}
	start := time.Now()
	for tries := 0; bounds.context().Err() == nil; tries++ {
		state, err := s.attempt(bounds.context(), b, tries)
		switch {
		case err == nil:
			return nil, nil
		case errors.Is(err, ErrStopped):
			return nil, errResubmit
		case isPermanentRejection(err) && state == maybeApplied:
			// An earlier attempt may have been applied, so a new batch could apply the items twice.
			return api.AsProblem(err), nil
		case isPermanentRejection(err) && !needsNewBatch(b, api.AsProblem(err)):
			// A new batch would be rejected for the same reason.
			return api.AsProblem(err), nil
		case state == discarded:
			// The calls resubmit their items immediately, so back off before returning.
			s.prepareRetry(bounds.context(), b, &s.rejectionBackoff, err)
			return nil, errResubmit
		}
		if tries == 0 {
			var cancel context.CancelFunc
			bounds.deadline, cancel = context.WithDeadline(ctx, start.Add(retryFor))
			defer cancel()
		}
		s.prepareRetry(bounds.context(), b, &retries, err)
		followedSplit := state == maybeApplied && s.followSplit(b)
		if !followedSplit && s.hasMoved(b) {
			return nil, errMoved
		}
		if s.onlyLingers(b) {
			// Every caller has timed out and only needs to know what was applied. Use up the sequence number
			// first, so that the next attempt fetches the saved reply and can't charge anything.
			bounds.fetches++
			if bounds.fetches > maxSettleRounds || !s.useUpNumber(bounds.context(), b, start.Add(retryUsageFor)) {
				return nil, errRetriedTooLong
			}
		}
		if state == sendable && time.Since(start) > s.senders.RetryFor/2 {
			// This batch would have little time left to recover a lost reply, whereas a new one starts afresh.
			return nil, errResubmit
		}
	}
	return nil, errRetriedTooLong
}

// attempt sends a batch once, delivers the results and returns the batch's new state. If any item still has no result,
// the error gives the reason.
func (s *Sender) attempt(ctx context.Context, b *batch, tries int) (batchState, error) {
	s.mu.Lock()
	earlierUnknown := b.state == maybeApplied // an earlier attempt has an unknown outcome
	s.mu.Unlock()
	ended := false // net/http may read the body after the request has failed; guarded by s.mu
	begin := func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return !ended && b.beginAttempt()
	}
	body := b.body
	if earlierUnknown {
		body = wire.AsRetry(body)
	}
	start := time.Now()
	request := Request{Body: body, Traces: b.traces, Tries: tries, Shard: b.shard, Begin: begin}
	request.NeedsOwnPlace = b.needsOwnPlace
	reply, batchErr := s.senders.Cluster.Send(ctx, b.shard, request)
	fromShard := batchErr == nil && isFromShard(reply)
	// If a policy has gained or lost a pool, a node may route a retry to a shard that has no record of the earlier
	// attempts. A rejection from that shard doesn't prove that they weren't applied.
	knowsBatch := batchErr == nil && slices.Contains([]uint32{0, s.shard, b.shard}, reply.Commit.Shard)
	replayed := knowsBatch && reply.Replayed
	if fromShard {
		s.Breaker.RecordSuccess()
	}
	followsSplit := b.isProbe && b.session.MayRepeat() // the saved reply moved to the new shard with its slot
	if outcome := b.outcome.Load(); outcome != nil && fromShard && (knowsBatch || followsSplit) {
		if !earlierUnknown || VerdictOf(*reply) != NoRoom { // otherwise a retry or a probe queries again
			outcome.Finish(reply)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	ended = true
	if fromShard {
		s.meter.Record(time.Since(start))
	}
	var itemErr error
	if batchErr == nil {
		var delivered int
		if delivered, itemErr = b.deliver(reply, earlierUnknown, fromShard && knowsBatch); delivered > 0 {
			s.rejectionBackoff = backoff.Backoff{}
		}
	}
	err := cmp.Or(batchErr, itemErr)
	switch {
	case b.state == discarded:
		// A caller withdrew before the first byte was sent.
	case earlierUnknown && !replayed:
		// The outcome stays unknown, because only the shard's saved reply can show what happened to the earlier
		// attempt.
	case isRejection(batchErr) && !isPermanentRejection(batchErr):
		// Retry with the same sequence number, in case a proxy also sent the batch to another node.
		b.state = sendable
	case isRejection(err):
		b.state, b.rejectedByShard = discarded, fromShard
	}
	if err == nil {
		s.lastErr = nil
		s.lacksLeader = false
	} else if ctx.Err() == nil && !errors.Is(err, ErrStopped) {
		s.handleError(b, err)
	}
	return b.state, err
}

// isFromShard reports whether a reply proves that the shard is working. Not every reply does, because a node can reject
// an invalid operation, or allow a take whose policy is off, without contacting the shard.
func isFromShard(r *wire.Reply) bool {
	isCounted := func(s wire.LimitSet) bool { return s.Enforcement != wire.EnforceOff }
	return r.Commit.Index != 0 || slices.ContainsFunc(r.Sets, isCounted)
}

// handleError records a failed attempt. Parts that already have all their results are returned to their calls
// immediately, so that they don't wait while the others are retried. s.mu is held.
func (s *Sender) handleError(b *batch, err error) {
	for p := range b.waitingParts {
		p.failure.LastErr = err
		if !slices.ContainsFunc(p.items, isUnanswered) {
			b.remove(p)
			p.call.returned <- p
		}
	}
	s.lastErr = err
	if isPermanentRejection(err) { // it concerns only this batch, so don't report it as the cause of a later outage
		s.lastErr = nil
	}
	problem, ok := errors.AsType[*api.Problem](err)
	s.lacksLeader = ok && problem.Code == api.NoLeader && !isPermanentRejection(err)
	if isRejection(err) && problem.Code == api.SessionStale {
		s.numbers.drop(b.session.ID)
	}
	if b.partsLeft == 0 { // no caller is waiting for a retry
		s.closeNumber(b)
		b.cancel()
	}
	b.hasFailed = true
	b.isContextSpent = true
	b.mayBePassed = true
	s.schedule(false)
}

// prepareRetry backs off after an attempt has failed with err. If the node was only overloaded, it honors Retry-After.
// Otherwise it waits briefly and then looks up the leader again, because a new one is often elected within a second.
func (s *Sender) prepareRetry(ctx context.Context, b *batch, wait *backoff.Backoff, err error) {
	p := api.AsProblem(err)
	busy := isRejection(err) && p.Retryable && p.Code != api.NotLeader && p.Code != api.NoLeader && p.Code != api.Draining
	var atLeast time.Duration
	if busy {
		atLeast = p.RetryAfter
	}
	s.mu.Lock()
	d := wait.Next(atLeast)
	s.mu.Unlock()
	silence := s.silence()
	isLongOutage := b.isProbe && silence >= failoverTime
	if isLongOutage && atLeast == 0 {
		d = s.probePause(b, err)
	} else if p.Code == api.NoLeader { // each caller that gives up causes a new batch, which resets the backoff
		d = max(d, min(silence, failoverTime)/8)
	}
	backoff.Sleep(ctx, d)
	wasCanceled := ctx.Err() != nil && errors.Is(err, context.Canceled) // a cancellation doesn't implicate the leader
	if !busy && !wasCanceled {
		s.senders.Cluster.Reroute(ctx, b.shard, err, isLongOutage)
	}
}

// onlyLingers reports whether a batch still has callers and all of them have timed out; see [Call.Linger].
func (s *Sender) onlyLingers(b *batch) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for p := range b.waitingParts {
		if !p.lingers {
			return false
		}
	}
	return b.partsLeft > 0
}

// encode prepares a batch for its first attempt.
func (s *Sender) encode(b *batch, session wire.Session) {
	b.encode(session)
	if s.senders.MarksFirst {
		b.body = wire.AsFirst(b.body) // so that no node searches the keys' previous shard for a saved reply
	}
	first := b.parts[0].items[0]
	b.shard, b.home = s.shard, s.senders.Cluster.Home(first.Policy, &first.Op)
}

// followSplit redirects later attempts to the shard that now owns the batch's first key, provided that this shard would
// recognize the batch as a retry, and reports whether it did so. That is the case if the key has moved only through
// splits, which carry saved replies along.
func (s *Sender) followSplit(b *batch) bool {
	sent, err := wire.DecodeBatch(b.body) // the first item's caller may have left
	if err != nil {
		return false
	}
	first, _, _ := wire.CutOp(sent.Ops)
	policy := ""
	if !first.Kind.ActsOnHold() {
		policy = sent.Policies[first.PolicyIndex].Name
	}
	if s.senders.Cluster.Home(policy, &first) != b.home {
		return false
	}
	b.shard = s.senders.Cluster.Shard(policy, &first)
	return true
}

// hasMoved reports whether an unanswered item in the batch now belongs to another shard. This happens after a split,
// when the client discovers that a policy has a pool, or when the cluster is replaced by a restored one with different
// shards.
func (s *Sender) hasMoved(b *batch) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	moved := func(item *Item) bool {
		return !item.answered && s.senders.Cluster.Shard(item.Policy, &item.Op) != s.shard
	}
	for p := range b.waitingParts {
		if b.atomic && moved(p.items[0]) || !b.atomic && slices.ContainsFunc(p.items, moved) {
			return true
		}
	}
	return false
}

// returnParts returns a batch's remaining parts to their calls, along with the results of [Sender.send]. Unless they
// were permanently rejected, items that were not applied may be submitted again, so stopErr is passed on only if the
// batch may have been applied.
func (s *Sender) returnParts(b *batch, rejection *api.Problem, stopErr error) {
	s.mu.Lock()
	parts := slices.DeleteFunc(b.parts, isPlaceholder)
	b.parts = nil
	if stopErr == errResubmit || b.state != maybeApplied {
		stopErr = nil // nothing was applied, so the calls can submit their items again
	}
	for _, p := range parts {
		p.failure.Rejection, p.failure.StopErr = rejection, stopErr
		s.noteDoubts(b, p)
		b.detach(p)
	}
	s.closeNumber(b)
	s.mu.Unlock()
	for _, p := range parts { // without the lock, because their callers may submit again at once
		p.call.returned <- p
	}
}
