package client

import (
	"context"
	"errors"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/wire"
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
	if it.Kind != wire.Take || it.inline || it.atomic {
		return false
	}
	if set := c.policies.get(it.policy); set != nil {
		return set.Unavailable != wire.FailClosed
	}
	return c.defaultRule == Open
}

// decideWithoutStore decides a take or peek that failed with err. If it can't, it returns err.
func (c *Client) decideWithoutStore(ctx context.Context, it *item, err error) (d Decision, _ error) {
	if !isUnavailable(err) || it.inline || it.Kind != wire.Take && it.Kind != wire.Peek {
		return d, err
	}
	// After other errors, the nodes were asked already. External limits are not in the catalog.
	if errors.Is(err, errBreakerOpen) && c.policies.get(it.policy) == nil && !wire.IsExternal(it.policy) && ctx.Err() == nil {
		c.fetchPolicy(ctx, it.policy, it.Key)
	}
	open := Decision{Allowed: true, Cost: it.Cost, State: State{Policy: it.policy, Key: it.Key, Source: api.SourceOpen}}
	set := c.policies.get(it.policy)
	if set == nil && c.defaultRule == Open {
		return open, nil
	} else if set == nil {
		return d, err
	}
	var local membucket.Decision
	if set.Mode == wire.ModeSoft {
		local = c.memory.Decide(it.policy, &it.Op, set)
	}
	if !local.Final() {
		outage := c.dir.routes.Load().sender(it).breaker.Outage() // there are routes, because a node has sent set
		local = c.memory.ApplyFailureRule(it.policy, &it.Op, set, outage)
	}
	switch {
	case local.Source == wire.FromOpen:
		open.Mode, open.PolicyRevision = set.ModeName(), set.Revision
		return open, nil
	case d.setFromMemory(it, &local):
		return d, nil
	}
	return d, err
}
