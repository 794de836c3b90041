package sender

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/backoff"
	"github.com/rlstore/rlstore/client/internal/directory"
	"github.com/rlstore/rlstore/client/internal/transport"
)

// This file implements the table in doc.go.

// maxRedirects is how many redirects in a row are followed without backing off.
const maxRedirects = 3

// step is what to do after an attempt.
type step int

const (
	stepDone       step = iota // all parts have been returned
	stepRedirect               // try again at once, at the leader that the node has named
	stepFindLeader             // refresh the directory, then try again
	stepRetryLater             // wait, then try again
)

var (
	errMoved          = errors.New("the keys have moved to another shard, which would not recognize a repeated batch")
	errRetriedTooLong = errors.New("the client has been retrying for too long")
)

// send sends a batch until all its parts have been returned. ctx ends if all are withdrawn, the client is
// closed, or MaxRetryTime has passed.
func (s *Sender) send(ctx context.Context, b *batch) {
	var wait backoff.Backoff
	for redirects := 0; ctx.Err() == nil; {
		to := s.dir.Target(s.shard)
		next, minWait := s.attempt(ctx, b, to)
		if next == stepDone {
			return
		}
		if ctx.Err() != nil {
			break
		}
		if next == stepFindLeader || next == stepRedirect && redirects == maxRedirects {
			s.dir.Refresh(ctx)
			if s.hasMoved(b) {
				s.release(b, Failure{Reason: errMoved})
				return
			}
			if better := s.dir.Target(s.shard); better != to && !better.Guess {
				next = stepRedirect
			}
		}
		if next == stepRedirect && redirects < maxRedirects {
			redirects++
			continue
		}
		redirects = 0
		if backoff.Sleep(ctx, wait.Next(minWait)) == nil {
			s.all.Logger.Debug("rlstore: retrying a batch", "shard", s.shard, "node", to.Node.String(), "error", s.LastError())
		}
	}
	s.release(b, Failure{Reason: errRetriedTooLong})
}

// attempt sends a batch once, and handles the response.
func (s *Sender) attempt(ctx context.Context, b *batch, to directory.Target) (next step, minWait time.Duration) {
	request, ok := s.prepare(b)
	if !ok {
		return stepDone, 0
	}
	request.Forward = to.Forward
	r := to.Node.Send(ctx, request)
	defer r.Free()
	s.dir.Policies.Learn(r.Policies())
	switch {
	case r.Reply != nil:
		return s.handleReply(ctx, b, r.Reply), 0
	case r.Problem != nil:
		if next = s.handleProblem(ctx, b, to, r.Problem); next == stepRetryLater {
			return next, r.Problem.RetryAfter
		}
		return next, 0 // Retry-After is rounded up to whole seconds, and there is often a new leader sooner
	}
	err := r.Err
	if errors.Is(err, transport.ErrStopped) || ctx.Err() != nil {
		err = nil // the node is not at fault
	} else {
		to.Node.MarkUnhealthy(err)
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		// Callers must not mistake this for the end of their own context.
		err = &transport.NoResponseError{Nodes: []string{to.Node.String()}, Err: errAttemptTimeout}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endAttempt(b, unknown, err)
	return stepFindLeader, 0
}

var errAttemptTimeout = fmt.Errorf("no response within %v", transport.AttemptTimeout)

// prepare returns the request for the next attempt, or false if all parts were withdrawn.
func (s *Sender) prepare(b *batch) (_ transport.BatchRequest, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(b.parts) == 0 {
		return transport.BatchRequest{}, false
	}
	if b.needsEncoding() {
		b.encode(s.nextInSession())
	}
	attempt := b.attempt
	begin := func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return b.begin(attempt)
	}
	return transport.BatchRequest{Body: b.body, Traces: b.traces(), Begin: begin}, true
}

// endAttempt records the end of an attempt. ifSent is the batch's new progress if only this attempt may have
// reached the store. err may be nil. s.mu is held.
func (s *Sender) endAttempt(b *batch, ifSent progress, err error) {
	b.attempt++ // net/http may read the body even after the request has failed
	if b.progress == sent {
		b.progress = ifSent
	}
	if err != nil {
		b.lastErr, s.lastErr, b.stalled = err, err, true
		s.startWorker()
	}
}

// handleProblem handles an error that concerns the whole batch.
func (s *Sender) handleProblem(ctx context.Context, b *batch, to directory.Target, p *api.Problem) step {
	progress := unsent
	if p.Outcome != api.NotApplied {
		progress = unknown
	}
	s.mu.Lock()
	s.endAttempt(b, progress, p)
	s.mu.Unlock()
	switch {
	case progress == unknown:
		return stepFindLeader
	case p.Code == api.NotLeader:
		sameShard := p.Shard == nil || *p.Shard == s.shard
		if sameShard && s.dir.SetLeader(s.shard, p.Leader) && s.dir.Target(s.shard) != to {
			return stepRedirect
		}
		return stepFindLeader
	case p.Code == api.NoLeader, p.Code == api.Draining:
		s.dir.ClearLeader(s.shard)
		return stepFindLeader
	case p.Retryable:
		return stepRetryLater
	case p.Code == api.SessionStale, p.Code == api.CrossShard && !b.atomic: // the latter means outdated routes
		s.releaseRefused(ctx, b, p)
	default:
		s.release(b, Failure{Rejection: p})
	}
	return stepDone
}

// hasMoved reports whether an item of the batch now belongs to another shard. That happens when the client learns
// that a policy has a pool, or when a restored cluster with other shards has replaced the old one.
func (s *Sender) hasMoved(b *batch) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	moved := func(it *Item) bool { return !it.Answered && s.dir.Shard(it.Policy, &it.Op) != s.shard }
	return slices.ContainsFunc(b.parts, func(p *Part) bool {
		if p.Atomic { // it goes to the shard of its first item
			return moved(p.Items[0])
		}
		return slices.ContainsFunc(p.Items, moved)
	})
}

// releaseRefused returns the parts of a batch whose items need a new sequence number. Their callers submit
// them again at once, so it first removes the cause of the refusal, and backs off.
func (s *Sender) releaseRefused(ctx context.Context, b *batch, p *api.Problem) {
	s.mu.Lock()
	if p.Code == api.SessionStale && s.session == b.session.ID { // else another worker has replaced it
		s.newSession()
	}
	willResubmit, wait := !b.maybeApplied(), s.refusals.Next(0)
	if willResubmit {
		b.progress = refused
	}
	s.mu.Unlock()
	if willResubmit {
		if p.Code != api.Overloaded { // the routes may be outdated
			s.dir.Refresh(ctx)
		}
		backoff.Sleep(ctx, wait)
	}
	s.release(b, Failure{})
}

// release returns all parts of a batch.
func (s *Sender) release(b *batch, f Failure) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range b.parts {
		b.detach(p, f)
		p.Return <- p
	}
	b.parts = nil
	if f.Rejection != nil { // it concerns only this batch, so it must not explain a later outage
		s.lastErr = nil
	}
}
