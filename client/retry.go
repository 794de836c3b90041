package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// maxRedirects is how many redirects in a row are followed without backing off.
const maxRedirects = 3

// step is what to do after an attempt.
type step int

const (
	stepDone       step = iota // all callers have their answers
	stepRedirect               // try again at once, at the leader that the node has named
	stepFindLeader             // refresh the directory, then try again
	stepRetryLater             // wait, then try again
)

// sendBatch sends a batch until every caller has an answer or has left.
func (s *sender) sendBatch(ctx context.Context, b *batch) {
	var wait backoff
	redirects := 0
	for {
		if ctx.Err() != nil {
			s.giveUp(b)
			return
		}
		a := b.nextAttempt()
		if a == nil {
			return
		}
		to := s.c.dir.target(s.shard)
		r := a.send(ctx, s.c, to)
		next, minWait := s.handle(ctx, to, a, r)
		r.free()
		if next == stepDone {
			return
		}
		if ctx.Err() != nil {
			continue
		}
		if next == stepRedirect && redirects == maxRedirects {
			next = stepFindLeader
		}
		if next == stepFindLeader {
			s.c.dir.refresh(ctx)
			if s.hasMoved(b) {
				s.reroute(ctx, b)
				return
			}
			if better := s.c.dir.target(s.shard); redirects < maxRedirects && better != to && !better.guess {
				next = stepRedirect
			}
		}
		if next == stepRedirect {
			redirects++
			continue
		}
		redirects = 0
		if sleep(ctx, wait.next(minWait)) == nil {
			s.c.logger.Debug("rlstore: retrying a batch", "shard", s.shard, "node", to.node.String(), "error", b.lastErr)
		}
	}
}

var (
	errMoved          = errors.New("the keys have moved to another shard, which would not recognize a repeated batch")
	errRetriedTooLong = errors.New("the client has been retrying for too long")
)

// reroute sends the items of a batch to the shards that now own their keys. If the old shard may
// have applied them, they fail instead: the new one would charge them again.
func (s *sender) reroute(ctx context.Context, b *batch) {
	if b.progress >= sent {
		failAll(b.items, newError(ErrOutcomeUnknown, b.lastErr, errMoved))
		return
	}
	s.requeue(ctx, b.unanswered(), nil)
}

// giveUp ends a batch whose context has ended: all callers have left, the client is closed, or
// maxRetryTime has elapsed.
func (s *sender) giveUp(b *batch) {
	s.mu.Lock()
	nobodyWaits := b.waiting == 0 || s.closed
	s.mu.Unlock()
	switch {
	case nobodyWaits:
	case b.progress >= sent:
		failAll(b.items, newError(ErrOutcomeUnknown, b.lastErr, errRetriedTooLong))
	default:
		s.requeue(s.c.ctx, b.unanswered(), nil)
	}
}

// hasMoved reports whether an item of the batch now belongs to another shard. That happens when the client learns
// that a policy has a pool, or when a restored cluster with other shards has replaced the old one.
func (s *sender) hasMoved(b *batch) bool {
	r := s.c.dir.routes.Load()
	if b.atomic { // it goes to the shard of its first item
		return r.sender(&b.items[0]) != s
	}
	return slices.ContainsFunc(b.items, func(it item) bool { return r.sender(&it) != s })
}

// requeue queues items again, in the shards that now own their keys. None of them was applied. If
// refusal is not nil, it backs off first.
func (s *sender) requeue(ctx context.Context, items []item, refusal *api.Problem) {
	for i := range items {
		items[i].call.detach(items[i].index, refusal)
	}
	if refusal != nil {
		if refusal.Code != api.Overloaded { // the routes may be outdated
			s.c.dir.refresh(ctx)
		}
		s.mu.Lock()
		wait := s.refusals.next(0)
		s.mu.Unlock()
		sleep(ctx, wait)
	}
	s.c.dir.routes.Load().split(items, (*sender).push)
}

// handle processes the response to an attempt. It answers the callers whose result is final, and
// returns what to do for the others.
func (s *sender) handle(ctx context.Context, to target, a *attempt, r *response) (next step, minWait time.Duration) {
	switch {
	case errors.Is(r.err, errStopped) || r.err != nil && ctx.Err() != nil:
		a.end(false, nil)
		return stepFindLeader, 0
	case r.err != nil:
		err := r.err
		if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
			// Callers must not mistake this for the end of their own context.
			err = &noResponseError{[]string{to.node.String()}, fmt.Errorf("no response within %v", attemptTimeout)}
		}
		a.end(false, err)
		s.c.dir.markUnhealthy(to.node, r.err)
		return stepFindLeader, 0
	case r.problem != nil:
		return s.handleProblem(ctx, to, a, r.problem)
	}
	a.end(false, nil)
	if isFromShard(r.reply) {
		s.breaker.RecordSuccess()
	}
	return s.handleReply(ctx, a.batch, r.reply), 0
}

// handleProblem handles an error that concerns the whole batch.
func (s *sender) handleProblem(ctx context.Context, to target, a *attempt, p *api.Problem) (next step, minWait time.Duration) {
	b := a.batch
	if s.c.policies.learn(wire.SetsOf(p)) {
		s.applyTimeout(b)
	}
	notApplied := p.Outcome == api.NotApplied
	a.end(notApplied, p)
	switch {
	case !notApplied:
		return stepFindLeader, 0
	case p.Code == api.NotLeader:
		sameShard := p.Shard == nil || *p.Shard == s.shard
		if sameShard && s.c.dir.setLeader(s.shard, p.Leader) && s.c.dir.target(s.shard) != to {
			return stepRedirect, 0
		}
		return stepFindLeader, 0
	case p.Code == api.NoLeader, p.Code == api.Draining:
		// Ignore Retry-After. It is rounded up to whole seconds, and there is often a new leader sooner.
		s.c.dir.clearLeader(s.shard)
		return stepFindLeader, 0
	case p.Retryable:
		return stepRetryLater, p.RetryAfter
	}
	if p.Code == api.SessionStale {
		s.replaceSession(b)
	}
	switch {
	case b.progress == outcomeUnknown: // this answer does not say what became of an earlier attempt
		failAll(b.items, newError(ErrOutcomeUnknown, p, nil))
	case p.Code == api.SessionStale:
		s.requeue(ctx, b.unanswered(), nil)
	case p.Code == api.CrossShard && !b.atomic: // the client's slot map is outdated
		s.requeue(ctx, b.unanswered(), p)
	default:
		failAll(b.items, problemError(p))
	}
	return stepDone, 0
}

// applyTimeout applies the client's timeout to waiting takes whose policy has turned out to have a failure
// rule.
func (s *sender) applyTimeout(b *batch) {
	for i := range b.items {
		if it := &b.items[i]; it.call != nil && s.c.hasFailureRule(it) {
			it.call.mu.Lock()
			it.call.startTimer(s.c.timeout)
			it.call.mu.Unlock()
		}
	}
}
