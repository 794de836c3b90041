package sender

import (
	"context"
	"errors"
	"slices"
	"unique"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/backoff"
	"github.com/rlstore/rlstore/internal/wire"
)

var errWrongReply = errors.New("the reply does not match the batch")

// handleReply passes on the final results of a reply, and returns what to do for the other items.
func (s *Sender) handleReply(ctx context.Context, b *batch, r *wire.Reply) step {
	if isFromShard(r) {
		s.Breaker.RecordSuccess()
	}
	for _, set := range r.Sets {
		for i := range set.Limits {
			l := &set.Limits[i]
			l.Name, l.Unit = unique.Make(l.Name).Value(), unique.Make(l.Unit).Value() // because the reply's buffer is reused
		}
	}
	finished, rest := s.deliver(b, r)
	for _, p := range finished { // without the lock, because their callers may submit again at once
		p.Return <- p
	}
	switch {
	case rest.err == nil:
	case rest.deadEnd != nil:
		s.releaseRefused(ctx, b, rest.deadEnd)
	case rest.maybeApplied: // the store must see the same sequence number again
		return stepFindLeader
	default:
		s.releaseRefused(ctx, b, api.AsProblem(rest.err))
	}
	return stepDone
}

// isFromShard reports whether a reply shows that the shard works. A node needs no shard to reject an invalid
// operation, or to allow a take whose policy is off.
func isFromShard(r *wire.Reply) bool {
	return r.Commit.Index != 0 || slices.ContainsFunc(r.Sets, func(s wire.SetInfo) bool { return s.Enforcement != wire.Off })
}

// unanswered describes the items of a batch that got no final result.
type unanswered struct {
	err          error // of the last one; nil if there are none
	maybeApplied bool
	deadEnd      *api.Problem // if not nil, sending the same batch again won't help
}

// add records an item's problem and returns true. If the problem is the item's final result, it returns false.
//
// inDoubt means that an earlier attempt may have been applied, and that this problem comes from a node instead of
// the shard. The node doesn't know about that attempt, so its "not applied" isn't final.
func (u *unanswered) add(p *api.Problem, inDoubt bool) bool {
	switch {
	case p.Outcome != api.NotApplied:
		u.maybeApplied = true
	case p.Code == api.SessionStale, !p.Retryable && inDoubt:
		u.deadEnd = p
	case !p.Retryable:
		return false
	}
	u.err = p
	return true
}

// deliver ends an attempt, and passes each final result to its receiver. It detaches the parts that need no more.
func (s *Sender) deliver(b *batch, r *wire.Reply) (finished []*Part, rest unanswered) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.results = resultReader{reply: r, res: s.results.res}
	if r.N != b.encodedItems {
		s.results.err = errWrongReply
	}
	// The usual case is that all parts are finished, so that list gets the memory.
	finished, parts := b.parts[:0], b.parts
	b.parts = nil
	for _, p := range parts {
		if s.deliverPart(p, &rest) {
			b.detach(p, Failure{})
			finished = append(finished, p)
		} else {
			b.parts = append(b.parts, p)
		}
	}
	// An earlier attempt with an unknown outcome stays unknown, unless the shard has replayed its reply.
	rest.maybeApplied = rest.maybeApplied || b.progress == unknown && !r.Replayed
	b.progress, s.lastErr = refused, nil // any parts that are left were refused
	if rest.maybeApplied {
		b.progress = unknown
	}
	s.endAttempt(b, b.progress, rest.err)
	return finished, rest
}

// deliverPart is like deliver, for one part. It reports whether all items have an answer. s.mu is held.
func (s *Sender) deliverPart(p *Part, rest *unanswered) (finished bool) {
	finished = true
	for i, it := range p.Items {
		if it.Answered {
			continue
		}
		res, err := s.results.at(p.offset + i)
		if err != nil {
			rest.err, rest.maybeApplied = err, true
			return false
		}
		if res.Status == wire.StatusError && rest.add(res.Problem(), p.batch.progress == unknown && !isFromShard(s.results.reply)) {
			finished = false
			continue
		}
		var set *wire.SetInfo
		if res.Status.HasLimits() {
			set = &s.results.reply.Sets[res.Set]
			if set.Enforcement != wire.Off && it.Policy != s.peek.Policy {
				s.probeWith(it)
			}
		}
		it.Answered, s.refusals = true, backoff.Backoff{}
		p.Receiver.Receive(it, set, res)
	}
	return finished
}

// resultReader decodes the results of a reply, and skips those of parts that are gone.
type resultReader struct {
	reply *wire.Reply
	res   wire.Result
	read  int // number of results so far
	err   error
}

// at returns result i. Each call must have a higher i.
func (r *resultReader) at(i int) (*wire.Result, error) {
	for ; r.read <= i && r.err == nil; r.read++ {
		_, r.err = r.reply.Next(&r.res)
	}
	return &r.res, r.err
}
