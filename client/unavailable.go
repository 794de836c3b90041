package client

import (
	"context"
	"errors"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/membucket"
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

// hasFailureRule reports whether a failure rule may decide a take. Then the client's timeout applies even if the
// context has a later deadline.
func (c *Client) hasFailureRule(it *item) bool {
	if it.Kind != api.Take || it.inline || it.atomic {
		return false
	}
	if set := c.policies.get(it.policy); set != nil {
		return set.Unavailable != api.FailClosed
	}
	return c.defaultRule == Open
}

// decideWithoutStore decides a take or peek that failed with err. If it can't, it returns err.
func (c *Client) decideWithoutStore(ctx context.Context, it *item, err error) (d Decision, _ error) {
	if !isUnavailable(err) || it.inline || it.Kind != api.Take && it.Kind != api.Peek {
		return d, err
	}
	if c.policies.get(it.policy) == nil && errors.Is(err, errBreakerOpen) && ctx.Err() == nil {
		c.fetchPolicy(ctx, it.policy, it.Key) // after other errors, the nodes were asked already
	}
	open := Decision{Allowed: true, Cost: it.Cost, State: State{Policy: it.policy, Key: it.Key, Source: api.SourceOpen}}
	set := c.policies.get(it.policy)
	if set == nil && c.defaultRule == Open {
		return open, nil
	} else if set == nil {
		return d, err
	}
	var local membucket.Decision
	if set.Mode == api.Soft {
		local = c.memory.Decide(it.policy, &it.Op, set)
	}
	if !local.Final() {
		outage := c.dir.routes.Load().sender(it).breaker.Outage() // there are routes, because a node has sent set
		local = c.memory.ApplyFailureRule(it.policy, &it.Op, set, outage)
	}
	switch {
	case local.Source == api.FromOpen:
		open.Mode, open.PolicyRevision = set.ModeName(), set.Revision
		return open, nil
	case d.setFromMemory(it, &local):
		return d, nil
	}
	return d, err
}

// fetchPolicy asks all nodes for a policy that the client does not know. A node that can't decide sends it
// with its error.
//
// In each outage, only the first takes of a policy wait for this: c.policyFetches maps its name to a channel
// that is closed when the nodes have responded. After that, the breaker's probes fetch the policy.
func (c *Client) fetchPolicy(ctx context.Context, policy, key string) {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	done := make(chan struct{})
	if first, asked := c.policyFetches.LoadOrStore(policy, done); asked {
		select {
		case <-first.(chan struct{}):
		case <-ctx.Done():
		}
		return
	}
	defer close(done)
	it := item{policy: policy, Op: api.Op{Kind: api.Peek, Key: key}}
	b := &batch{sender: c.dir.routes.Load().sender(&it), items: []item{it}}
	body := b.encode()
	var asking sync.WaitGroup
	for _, e := range c.dir.all() {
		asking.Go(func() {
			r := (&attempt{batch: b, body: body}).post(ctx, c, target{node: e})
			defer r.free()
			if r.problem != nil && c.policies.learn(r.problem.PolicySets()) || r.reply != nil && c.policies.learn(r.reply.Sets) {
				cancel() // one answer is enough
			}
		})
	}
	asking.Wait()
}
