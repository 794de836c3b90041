package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
)

// Rule is a failure rule: it decides a take if the store does not respond. Policies set it with
// on_unavailable.
type Rule int

const (
	// Closed lets the take fail.
	Closed Rule = iota
	// Open allows the take without charging it.
	Open
	// Local decides by a bucket in this process, with the limits of the policy. The bucket
	// starts at the level that the store last reported, or full.
	Local
)

// WithUnavailable sets the failure rule for policies that the client does not know yet. The
// default is Closed. Known policies use their own on_unavailable. During an outage, the client asks
// all nodes for a policy that it does not know, so this option only matters if it gets no response.
// Local is the same as Closed here, because the client does not know the limits.
func WithUnavailable(r Rule) Option { return func(c *config) { c.defaultRule = r } }

// isUnavailable reports whether err means that the store did not answer or could not decide. It
// is false if the caller has canceled the call, or if the store has rejected the token.
func isUnavailable(err error) bool {
	return (errors.Is(err, ErrUnavailable) || errors.Is(err, ErrOutcomeUnknown)) &&
		!errors.Is(err, context.Canceled) && !errors.Is(err, ErrClosed) && !isAuthError(err)
}

// isAuthError reports whether the store has rejected the token. Failure rules must not hide this.
func isAuthError(err error) bool {
	var p *api.Problem
	return errors.As(err, &p) && (p.Code == api.Unauthorized || p.Code == api.Forbidden)
}

// applyRule applies the failure rule of a policy to a take that failed with err. It returns false
// if the take fails with that error.
func (m *memory) applyRule(ctx context.Context, policy, key string, cost int64, err error, d *Decision) bool {
	if !isUnavailable(err) || policy == "" {
		return false
	}
	set := m.policy(policy)
	if set == nil && errors.Is(err, errBreaker) && ctx.Err() == nil { // after other errors, the nodes were asked already
		m.askPolicy(ctx, policy, key)
		set = m.policy(policy)
	}
	open := Decision{Allowed: true, Cost: cost, State: State{Policy: policy, Key: key, Source: api.SourceOpen}}
	if set == nil {
		if m.c.defaultRule == Open {
			*d = open
		}
		return m.c.defaultRule == Open
	}
	if set.Mode == api.Soft && set.Enforcement == api.Enforce {
		// A soft bucket in this process can decide without the store.
		if m.Put(m.Now(), policy, key, set, nil); m.takeNow(policy, key, cost, d) {
			return true
		}
	}
	out, source := m.ApplyFailureRule(m.sinceLastAnswer(key), policy, key, cost, set)
	if source == api.FromOpen {
		*d = open
		d.Mode, d.PolicyRevision = set.ModeName(), set.Revision
		return true
	}
	if e := m.Get(policy, key); e == nil || !d.setOutcome(e, &out, cost) {
		return false
	}
	d.Source, d.Commit = api.SourceLocal, api.Commit{}
	return true
}

// askPolicy asks all nodes for a policy that the client does not know. A node that can't decide sends it
// with its error.
//
// In each outage, only the first takes of a policy wait for this. Later, the breaker's probes ask.
func (m *memory) askPolicy(ctx context.Context, policy, key string) {
	ctx, cancel := m.c.withTimeout(ctx)
	defer cancel()
	done := make(chan struct{})
	if first, asked := m.asked.LoadOrStore(policy, done); asked {
		select {
		case <-first.(chan struct{}):
		case <-ctx.Done():
		}
		return
	}
	defer close(done)
	it := item{policy: policy, Op: api.Op{Kind: api.Peek, Key: key}}
	b := &batch{sender: m.c.dir.routes.Load().sender(&it), items: []item{it}}
	body := b.encode()
	var asking sync.WaitGroup
	for _, e := range m.c.dir.all() {
		asking.Go(func() {
			r := (&attempt{batch: b, body: body}).post(ctx, m.c, target{node: e})
			defer r.free()
			if r.problem != nil && m.learnPolicies(r.problem.PolicySets()) || r.reply != nil && m.learnPolicies(r.reply.Sets) {
				cancel() // one answer is enough
			}
		})
	}
	asking.Wait()
}

// applyRules applies failure rules to the failed requests of a batch. If err is not nil, these are
// all that were not decided from memory.
func (m *memory) applyRules(ctx context.Context, requests []Request, cl *call, results []BatchResult, err error) ([]BatchResult, error) {
	decided := err == nil
	if err != nil {
		results = cl.out
		for i := range results {
			if cl.places[i].answered {
				decided = true
			} else {
				results[i].Err = err
			}
		}
	}
	for i := range results {
		r, res := &requests[i], &results[i]
		if res.Err == nil || r.Limits != nil || r.kind != api.Take && r.kind != api.Peek {
			continue
		}
		cost := max(1, r.Cost)
		if r.kind == api.Peek {
			cost = 0
		}
		if m.applyRule(ctx, r.policy(), r.Key, cost, res.Err, &res.Decision) {
			res.Err, decided = nil, true
		}
	}
	if !decided {
		return nil, err
	}
	return results, nil
}

// hasRule reports whether a failure rule may decide takes of a policy. Then the client's timeout
// applies even if the context has a later deadline.
func (m *memory) hasRule(policy string) bool {
	set := m.policy(policy)
	return set != nil && set.Unavailable != api.FailClosed || set == nil && m.c.defaultRule != Closed
}

// sinceLastAnswer returns how long ago the shard of key last answered.
func (m *memory) sinceLastAnswer(key string) time.Duration {
	r := m.c.dir.routes.Load()
	if r == nil {
		return 0
	}
	return time.Duration(m.Now() - r.bySlot[api.Slot(key)].lastAnswer.Load())
}
