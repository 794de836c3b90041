package client

import (
	"cmp"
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
	// Closed fails the take.
	Closed Rule = iota
	// Open allows the take without charging it.
	Open
	// Local uses a bucket in this process, with the policy's limits. The bucket
	// starts at the level that the store last reported, or full. It ignores [Costs], [Overdraw] and
	// [RequestID], and charges the take's cost to every limit.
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

// applyRule applies the failure rule of a policy to a take or peek that failed with err. It returns
// false if the error stands.
func (m *memoryBuckets) applyRule(ctx context.Context, it *item, err error, d *Decision) bool {
	if !isUnavailable(err) || it.inline || it.policy == "" || it.Kind != api.Take && it.Kind != api.Peek {
		return false
	}
	if m.c.policies.get(it.policy) == nil && errors.Is(err, errBreakerOpen) && ctx.Err() == nil {
		m.fetchPolicy(ctx, it.policy, it.Key) // after other errors, the nodes were asked already
	}
	if it.Kind == api.Take {
		return m.takeByRule(it, it.Cost, d)
	}
	ok := m.takeByRule(it, 0, d)
	d.Allowed = ok && (d.Source == api.SourceOpen || d.Remaining >= it.Cost)
	return ok
}

// takeByRule decides a take of cost tokens without the store. It returns false if the take must fail.
func (m *memoryBuckets) takeByRule(it *item, cost int64, d *Decision) bool {
	policy, key, set := it.policy, it.Key, m.c.policies.get(it.policy)
	open := Decision{Allowed: true, Cost: cost, State: State{Policy: policy, Key: key, Source: api.SourceOpen}}
	if set == nil {
		if m.c.defaultRule == Open {
			*d = open
		}
		return m.c.defaultRule == Open
	}
	if set.Mode == api.Soft && set.Enforcement == api.Enforce && it.isPlain() {
		// A soft bucket in this process can decide without the store.
		m.Put(m.Now(), policy, key, set, nil)
		if m.takeNow(policy, key, cost, d) {
			return true
		}
	}
	out, source := m.ApplyFailureRule(m.recordOutage(it), policy, key, cost, set)
	if source == api.FromOpen {
		*d = open
		d.Mode, d.PolicyRevision = set.ModeName(), set.Revision
		return true
	}
	if e := m.Get(policy, key); e == nil || !d.setFromMemory(e, &out, cost) {
		return false
	}
	d.Source, d.Commit = api.SourceLocal, api.Commit{}
	return true
}

// applyRules applies failure rules to the failed requests of a batch. If err is not nil, every request
// that was not decided from memory has failed.
func (m *memoryBuckets) applyRules(ctx context.Context, requests []Request, cl *call,
	results []BatchResult, err error) ([]BatchResult, error) {
	decided := err == nil
	if err != nil {
		results = cl.results
		for i := range results {
			if cl.states[i].answered {
				decided = true
			} else {
				results[i].Err = err
			}
		}
	}
	for i := range results {
		if res := &results[i]; res.Err != nil && m.applyRule(ctx, new(requests[i].item()), res.Err, &res.Decision) {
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
func (m *memoryBuckets) hasRule(policy string) bool {
	if set := m.c.policies.get(policy); set != nil {
		return set.Unavailable != api.FailClosed
	}
	return m.c.defaultRule == Open
}

// recordOutage records that a take has failed, and returns how long its shard has been failing.
func (m *memoryBuckets) recordOutage(it *item) time.Duration {
	r, now := m.c.dir.routes.Load(), m.Now()
	if r == nil {
		return 0
	}
	start := &r.sender(it).outageStart
	start.CompareAndSwap(0, now)
	return time.Duration(now - cmp.Or(start.Load(), now)) // an answer may have just cleared it
}

// fetchPolicy asks all nodes for a policy that the client does not know. A node that can't decide sends it
// with its error.
//
// In each outage, only the first takes of a policy wait for this. After that, the breaker's probes fetch the policy.
func (m *memoryBuckets) fetchPolicy(ctx context.Context, policy, key string) {
	ctx, cancel := m.c.withTimeout(ctx)
	defer cancel()
	done := make(chan struct{})
	if first, asked := m.fetches.LoadOrStore(policy, done); asked {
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
			if r.problem != nil && m.c.policies.learn(r.problem.PolicySets()) || r.reply != nil && m.c.policies.learn(r.reply.Sets) {
				cancel() // one answer is enough
			}
		})
	}
	asking.Wait()
}
