package client

import (
	"context"
	"errors"
	"time"

	"github.com/rlstore/rlstore/client/internal/transport"
	"github.com/rlstore/rlstore/internal/batcher"
	"github.com/rlstore/rlstore/internal/breaker"
	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// Rule decides a take if the store does not respond and the client doesn't know the policy. See [WithUnavailable].
type Rule int

const (
	// Closed fails the take.
	Closed Rule = iota
	// Open allows the take without charging it.
	Open
)

// WithUnavailable sets the failure rule for policies that the client does not know yet. The
// default is Closed. Known policies use their own on_unavailable. During an outage, the client asks
// all nodes for a policy that it does not know, so this option only matters if it gets no response.
// It doesn't apply if the client can't verify the nodes' certificates.
func WithUnavailable(r Rule) Option { return func(c *config) { c.defaultRule = r } }

var failOpen = membucket.Decision{Verdict: membucket.Allowed, Source: wire.FromOpen}

// stillWantsDecision reports whether a call ended without a decision while its caller still wants one.
func stillWantsDecision(err error) bool {
	return (errors.Is(err, ErrUnavailable) || errors.Is(err, ErrOutcomeUnknown)) &&
		!errors.Is(err, context.Canceled) && !errors.Is(err, ErrClosed)
}

// hasFailureRule reports whether a failure rule or a soft bucket may decide a take.
func (c *Client) hasFailureRule(item *batcher.Item) bool {
	if item.Kind != wire.Take || item.Inline != "" {
		return false
	}
	if set := c.dir.Policies.Get(item.Policy); set != nil {
		return set.OnUnavailable != wire.FailClosed || set.Mode == wire.ModeSoft && membucket.CanDecide(&item.Op)
	}
	return c.defaultRule == Open
}

// decideInOutage decides a take or peek that began at start and failed with err. If it can't, it returns err.
// It also returns the policy, if the client knows it.
func (c *Client) decideInOutage(ctx context.Context, start time.Time, item *batcher.Item,
	err error) (mem membucket.Decision, set *wire.LimitSet, _ error) {
	mayHaveRule := item.Inline == "" && (item.Kind == wire.Take || item.Kind == wire.Peek)
	if !mayHaveRule || !stillWantsDecision(err) || !breaker.IsOutage(err) {
		return mem, nil, err
	}
	// An open breaker fails a take without asking any node, so ask now for the rule of an unknown policy.
	// External limits have no policy to ask for.
	unknown := c.dir.Policies.Get(item.Policy) == nil && !wire.IsExternal(item.Policy)
	if unknown && errors.Is(err, batcher.ErrBreakerOpen) {
		ctx, cancel := context.WithDeadline(ctx, start.Add(c.timeout))
		defer cancel()
		c.dir.FetchPolicy(ctx, item.Policy, item.Key)
	}
	action := c.actions.get(item)
	switch set = c.dir.Policies.Get(item.Policy); {
	case set == nil:
		if c.defaultRule == Open && !transport.IsPermanentAtNode(err) { // failing open would hide a wrong CA
			mem = failOpen
		}
	case action != nil && action.Enforcement == wire.EnforceFully: // like a node, never allow a denied key
	default:
		outage := c.senders.ForKey(item.Policy, item.Key).Breaker.Outage() // there are routes: set came from a node
		mem = c.memory.AfterOutage(item.Policy, &item.Op, set, outage)
	}
	if !mem.Decided() {
		return mem, nil, err
	}
	return mem, set, nil
}
