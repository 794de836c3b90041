package client

import (
	"context"
	"errors"
	"time"
	"unique"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// handleReply gives callers their final results, and arranges for the other items to be retried.
func (s *sender) handleReply(ctx context.Context, b *batch, r *wire.Reply) step {
	if r.N != len(b.items) {
		b.recordError(errors.New("the reply does not match the batch"))
		return stepFindLeader
	}
	s.c.policies.learn(r.Sets)
	for _, set := range r.Sets {
		for i := range set.Limits {
			l := &set.Limits[i]
			l.Name, l.Unit = unique.Make(l.Name).Value(), unique.Make(l.Unit).Value() // because the reply's buffer is reused
		}
	}
	retry := s.deliverResults(b, r)
	if len(retry.indexes) < len(b.items) {
		s.mu.Lock()
		s.refusals = backoff{}
		s.mu.Unlock()
	}
	if retry.sessionStale {
		s.replaceSession(b)
	}
	if len(retry.indexes) == 0 {
		return stepDone
	}
	b.recordError(retry.lastErr)
	if retry.maybeApplied { // the store must see the same sequence number again
		b.keepOnly(retry.indexes)
		return stepFindLeader
	}
	items := make([]item, len(retry.indexes))
	for i, index := range retry.indexes {
		items[i] = b.items[index]
	}
	s.requeue(ctx, items, api.AsProblem(retry.lastErr))
	return stepDone
}

// retryList holds the items of a batch that got no final result.
type retryList struct {
	indexes      []int // into batch.items
	lastErr      error
	maybeApplied bool
	sessionStale bool
}

// triage returns the error for item i if its problem is final. Otherwise, it lists the item and returns nil.
func (l *retryList) triage(b *batch, i int, p *api.Problem) error {
	switch {
	case p.Code == api.SessionStale:
		l.sessionStale = true
		if b.progress == outcomeUnknown { // a new session could charge the item twice
			return newError(ErrOutcomeUnknown, p, nil)
		}
	case p.Outcome != api.NotApplied:
		l.maybeApplied = true
	case !p.Retryable:
		return problemError(p)
	}
	l.indexes, l.lastErr = append(l.indexes, i), p
	return nil
}

// deliverResults passes each final result of a reply to its caller, and returns the remaining items.
func (s *sender) deliverResults(b *batch, r *wire.Reply) (retry retryList) {
	retry.maybeApplied = b.progress == outcomeUnknown && !r.Replayed // a replayed reply is final
	var (
		res       wire.Result
		malformed error
		locked    *call // consecutive items often share a call, so keep it locked
	)
	for i := range b.items {
		if malformed == nil {
			_, malformed = r.Next(&res)
		}
		it := &b.items[i]
		var err error
		switch {
		case it.call == nil:
			continue
		case malformed != nil:
			retry.indexes, retry.lastErr, retry.maybeApplied = append(retry.indexes, i), malformed, true
			continue
		case res.Status == wire.StatusError:
			if err = retry.triage(b, i, api.NewProblem(res.Code, "%s", res.Detail)); err == nil {
				continue
			}
		}
		if it.call != locked {
			if locked != nil {
				locked.mu.Unlock()
			}
			locked = it.call
			locked.mu.Lock()
		}
		if !locked.failed {
			s.c.setResult(it, r.Sets, &res, err)
			locked.markAnswered(it.index)
		}
	}
	if locked != nil {
		locked.mu.Unlock()
	}
	return retry
}

// setResult sets the result of an item, or its error. The lock of the item's call is held.
func (c *Client) setResult(it *item, sets []wire.SetInfo, r *wire.Result, err error) {
	cl := it.call
	var set *wire.SetInfo
	if r.Status.HasLimits() {
		set = &sets[r.Set]
	}
	if cl.request != nil && r.Code != api.SessionStale {
		cl.request.Result(it.index, set, r)
	}
	cl.results[it.index].Err = err
	if err != nil || cl.request != nil {
		return
	}
	d := &cl.results[it.index].Decision
	d.Key, d.Commit, d.Cost, d.Duplicate = it.Key, r.Commit, it.Cost, r.Duplicate
	d.costs = it.Costs
	if it.inline {
		d.inline = it.policy
	} else {
		d.Policy = it.policy
	}
	if r.Hold != nil {
		cl.extra.hold = *r.Hold
	}
	if it.Kind == wire.Refund || it.Kind == wire.Reset {
		c.memory.ForgetDenial(it.policy, it.Key)
	}
	if set == nil {
		return
	}
	c.memory.Learn(it.policy, &it.Op, set, r)
	d.Allowed = r.Allowed(set) && (r.Status != wire.StatusState || it.Kind == wire.Peek)
	d.Wait, d.Shadowed = micros(r.WaitUS), r.Shadowed
	d.State.fill(set, r, it.Kind == wire.Peek)
	if it.Kind == wire.Take {
		d.Source = set.SourceName()
		return
	}
	cl.extra.refunded = r.Refunded
}

// fill sets all fields of s that describe the policy's limits and mode.
func (s *State) fill(set *wire.SetInfo, r *wire.Result, peek bool) {
	tightest := limitState(&set.Limits[r.Binding], r.Limits[r.Binding])
	s.LimitName, s.Limit, s.Remaining = tightest.Name, tightest.Limit, tightest.Remaining
	s.RetryAfter, s.ResetAfter, s.Window = tightest.RetryAfter, tightest.ResetAfter, tightest.Window
	s.Mode, s.Source = set.ModeName(), api.SourceStore
	if set.Source == wire.FromOverflow {
		s.Source = api.SourceOverflow
	}
	s.PolicyRevision = set.Revision
	if len(r.Limits) == 1 && !peek {
		return
	}
	s.Limits = make([]LimitState, len(r.Limits))
	for i, v := range r.Limits {
		s.Limits[i] = limitState(&set.Limits[i], v)
	}
}

func limitState(l *wire.LimitInfo, v wire.LimitValues) LimitState {
	return LimitState{
		Name: l.Name, Unit: l.Unit, Limit: l.Burst, Remaining: v.Remaining,
		RetryAfter: micros(v.RetryAfterUS), ResetAfter: micros(v.ResetAfterUS), Window: l.Window(),
	}
}

func micros(us uint64) time.Duration {
	const longest = uint64(1<<63-1) / uint64(time.Microsecond)
	return time.Duration(min(us, longest)) * time.Microsecond
}
