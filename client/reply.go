package client

import (
	"context"
	"errors"
	"time"
	"unique"

	"github.com/rlstore/rlstore/api"
)

// handleReply gives callers their final results, and arranges for the other items to be retried.
func (s *sender) handleReply(ctx context.Context, b *batch, r *api.Reply) step {
	if r.N != len(b.items) {
		b.recordError(errors.New("the reply does not fit the batch"))
		return findLeader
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
		return done
	}
	b.recordError(retry.lastErr)
	if retry.maybeApplied { // the store must see the same sequence number again
		b.keepOnly(retry.indexes)
		return findLeader
	}
	items := make([]item, len(retry.indexes))
	for i, index := range retry.indexes {
		items[i] = b.items[index]
	}
	s.requeue(ctx, items, api.AsProblem(retry.lastErr))
	return done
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
func (s *sender) deliverResults(b *batch, r *api.Reply) (retry retryList) {
	retry.maybeApplied = b.progress == outcomeUnknown && !r.Replayed // a replayed reply is final
	var (
		d         = newDecoder(s.c.memory, r.Sets)
		res       api.Result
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
		case res.Status == api.StatusError:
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
			d.setResult(it, &res, err)
			locked.markAnswered(it.index)
		}
	}
	if locked != nil {
		locked.mu.Unlock()
	}
	return retry
}

// decoder converts the results of a reply.
type decoder struct {
	sets   []api.SetInfo
	memory *memory
}

func newDecoder(m *memory, sets []api.SetInfo) decoder {
	m.learnPolicies(sets)
	for _, set := range sets {
		for i := range set.Limits {
			l := &set.Limits[i]
			l.Name, l.Unit = unique.Make(l.Name).Value(), unique.Make(l.Unit).Value() // because the reply's buffer is reused
		}
	}
	return decoder{sets: sets, memory: m}
}

// fillState sets all fields of s that describe the policy's limits and mode.
func (d *decoder) fillState(r *api.Result, peek bool, s *State) {
	set := &d.sets[r.Set]
	s.setLimit(limitState(&set.Limits[r.Binding], r.Limits[r.Binding]))
	s.Mode, s.Source = set.ModeName(), api.SourceStore
	if set.Source == api.FromOverflow {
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

// setLimit sets the fields that describe the tightest limit.
func (s *State) setLimit(l LimitState) {
	s.LimitName, s.Limit, s.Remaining = l.Name, l.Limit, l.Remaining
	s.RetryAfter, s.ResetAfter, s.Window = l.RetryAfter, l.ResetAfter, l.Window
}

func limitState(l *api.LimitInfo, v api.LimitValues) LimitState {
	return LimitState{
		Name: l.Name, Unit: l.Unit, Limit: l.Burst, Remaining: v.Remaining,
		RetryAfter: micros(v.RetryAfter), ResetAfter: micros(v.ResetAfter), Window: l.Window(),
	}
}

func micros(us uint64) time.Duration {
	const longest = uint64(1<<63-1) / uint64(time.Microsecond)
	return time.Duration(min(us, longest)) * time.Microsecond
}

// setResult sets the result of an item, or its error. The lock of the item's call is held.
func (d *decoder) setResult(it *item, r *api.Result, err error) {
	cl := it.call
	if cl.request != nil {
		var set *api.SetInfo
		if !r.Status.Bare() {
			set = &d.sets[r.Set]
		}
		if r.Code != api.SessionStale {
			cl.request.Result(it.index, set, r)
		}
	}
	cl.results[it.index].Err = err
	if err != nil || cl.request != nil {
		return
	}
	out := &cl.results[it.index].Decision
	out.Key, out.Commit, out.Cost, out.Duplicate = it.Key, r.Commit, it.Cost, r.Duplicate
	out.costs = it.Costs
	if it.inline {
		out.inline = it.policy
	} else {
		out.Policy = it.policy
	}
	if r.Hold != nil {
		cl.hold = *r.Hold
	}
	if it.Kind == api.Refund || it.Kind == api.Reset {
		d.memory.forgetDenial(it)
	}
	if r.Status.Bare() {
		return
	}
	set := &d.sets[r.Set]
	out.Allowed = r.Allowed(set) && (r.Status != api.StatusState || it.Kind == api.Peek)
	out.Wait, out.Shadowed = micros(r.Wait), r.Shadowed
	d.fillState(r, it.Kind == api.Peek, &out.State)
	d.memory.learn(it, set, r)
	if it.Kind == api.Take {
		out.Source = set.SourceName()
		return
	}
	cl.refunded = r.Refunded
}
