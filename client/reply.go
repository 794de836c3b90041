package client

import (
	"context"
	"errors"
	"time"
	"unique"

	"github.com/rlstore/rlstore/api"
)

// handleReply gives each caller its results.
func (s *sender) handleReply(ctx context.Context, a *attempt, r *api.Reply) (next step, atLeast time.Duration) {
	b := a.batch
	if r.N != len(b.items) {
		b.recordError(errors.New("the reply does not fit the batch"))
		return findLeader, 0
	}
	var (
		d            = newDecoder(s.c.memory, r.Sets)
		res          api.Result
		malformed    error
		open         []int                                         // items to send again
		lastErr      error                                         // why
		maybeApplied = b.progress == outcomeUnknown && !r.Replayed // a replayed reply is final
		sessionStale bool
		locked       *call // consecutive items often have the same call, so keep it locked
	)
	for i := range b.items {
		if malformed == nil {
			_, malformed = r.Next(&res)
		}
		it := &b.items[i]
		if it.call == nil {
			continue
		}
		if malformed != nil {
			open, lastErr, maybeApplied = append(open, i), malformed, true
			continue
		}
		var err error
		if res.Status == api.StatusError {
			p := api.NewProblem(res.Code, "%s", res.Detail)
			err = problemError(p)
			retry := p.Retryable || p.Outcome != api.NotApplied
			if p.Code == api.SessionStale {
				sessionStale = true
				err, retry = newError(ErrOutcomeUnknown, p, nil), b.progress != outcomeUnknown
			} else if p.Outcome != api.NotApplied {
				maybeApplied = true
			}
			if retry {
				open, lastErr = append(open, i), p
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
			locked.answer(it.at)
		}
	}
	if locked != nil {
		locked.mu.Unlock()
	}
	if sessionStale {
		s.replaceSession(b)
	}
	if len(open) == 0 {
		return done, 0
	}
	b.recordError(lastErr)
	if maybeApplied { // so the sequence number must stay the same
		b.keepOnly(open)
		return findLeader, 0
	}
	again := make([]item, len(open))
	for i, at := range open {
		again[i] = b.items[at]
	}
	s.requeue(ctx, again, true)
	return done, 0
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

// state sets the fields of s except Policy and Key.
func (d *decoder) state(r *api.Result, peek bool, s *State) {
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
	const most = uint64(1<<63-1) / uint64(time.Microsecond)
	return time.Duration(min(us, most)) * time.Microsecond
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
			cl.request.Result(it.at, set, r)
		}
	}
	cl.out[it.at].Err = err
	if err != nil || cl.request != nil {
		return
	}
	out := &cl.out[it.at].Decision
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
	d.state(r, it.Kind == api.Peek, &out.State)
	d.memory.learn(it, set, r)
	if it.Kind == api.Take {
		out.Source = set.SourceName()
		return
	}
	cl.refunded = r.Refunded
}

// answerAll gives all items without an answer the same error.
func answerAll(items []item, err error) {
	for i := range items {
		cl := items[i].call
		if cl == nil {
			continue
		}
		cl.mu.Lock()
		if !cl.failed {
			cl.out[items[i].at].Err = err
			cl.answer(items[i].at)
		}
		cl.mu.Unlock()
	}
}
