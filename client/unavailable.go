package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/directory"
	"github.com/rlstore/rlstore/client/internal/transport"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/pipeline/breaker"
	"github.com/rlstore/rlstore/internal/pipeline/localdecide"
	"github.com/rlstore/rlstore/internal/pipeline/membucket"
	"github.com/rlstore/rlstore/internal/util/connerr"
	"github.com/rlstore/rlstore/internal/wire"
)

// Rule is the outage fallback for takes whose policy the client has not cached. See [WithUnavailable].
type Rule int

const (
	// Closed fails the take.
	Closed Rule = iota
	// Open allows the take without charging it.
	Open
)

// WithUnavailable sets what happens to a take if the cluster is unavailable and the client has not cached the take's
// policy yet, for example just after startup. The default is [Closed]. A cached policy always uses its own
// on_unavailable setting.
//
// During an outage, the client requests an uncached policy from all nodes, so this option matters only if none of them
// responds. It doesn't apply if the client can't verify the nodes' certificates.
func WithUnavailable(r Rule) Option { return func(c *config) { c.defaultRule = r } }

// assumedOpen stands for an unknown policy under the rule [Open]. It has no limits.
var assumedOpen = &wire.LimitSet{OnUnavailable: wire.FailOpen}

// assumed returns what stands for an unknown policy, or nil if that fails closed.
func (c *Client) assumed(kind wire.Kind, policy string) *wire.LimitSet {
	if c.defaultRule == Open {
		return assumedOpen
	}
	name, _ := api.CutAnonymous(policy)
	if set, ok := c.openPolicies.Load(name); ok && kind == wire.Take {
		return set.(*wire.LimitSet)
	}
	return nil
}

// budgetBuffer has room for the budgets of any valid request.
type budgetBuffer [wire.MaxBudgets]localdecide.Budget

// namesOf returns the budgets of an item, with only their policies and keys.
func (buffer *budgetBuffer) namesOf(item *batcher.Item) []localdecide.Budget {
	budgets := buffer[:min(item.Len(), len(buffer))] // checkItem rejects more
	for i := range budgets {
		b := item.BudgetAt(i)
		budgets[i] = localdecide.Budget{Policy: b.Policy, Key: b.Key}
	}
	return budgets
}

// known returns the budgets of an item, with what the cluster has last said about them. If it has said nothing about a
// policy, or the policy can't have a rule, mayAssume lets the client's own settings give it one.
func (c *Client) known(item *batcher.Item, mayAssume bool, buffer *budgetBuffer) []localdecide.Budget {
	budgets := buffer.namesOf(item)
	for i := range budgets {
		b := &budgets[i]
		if b.Policy == "" { // inline limits have no outage fallback
			continue
		}
		b.Set, b.Action = c.dir.Policies.Get(b.Policy), c.actions.get(b.Policy, b.Key)
		isDeleted := b.Set == nil
		if isDeleted || mayHaveLostExemption(b) || hasSuspendedBan(b) {
			b.Action = nil
		}
		lacksRule := b.Set == nil || item.PermitIsOptional && b.Set.HasOnlyPermits()
		if lacksRule && mayAssume {
			b.Set = cmp.Or(c.assumed(item.Kind, b.Policy), b.Set)
		}
	}
	return budgets
}

// mayHaveLostExemption reports whether a key's policy has changed since the key was last exempt, and has no outage
// fallback. Such a policy must not let a key pass that may be banned by now.
func mayHaveLostExemption(b *localdecide.Budget) bool {
	isClosed := b.Set.FallsBackTo(wire.FailClosed)
	return isClosed && b.Action != nil && isExemption(b.Action) && b.Action.Revision < b.Set.Revision
}

// hasSuspendedBan reports whether a key's policy has been switched to shadow mode or off since the key was last denied.
func hasSuspendedBan(b *localdecide.Budget) bool {
	wasDenied := b.Action != nil && b.Action.Enforcement == wire.EnforceFully
	return wasDenied && b.Action.Revision < b.Set.Revision && directory.IsUnenforced(b.Set)
}

// stillWantsDecision reports whether a call ended without a decision while its caller still wants one.
func stillWantsDecision(err error) bool {
	return (errors.Is(err, ErrUnavailable) || errors.Is(err, ErrOutcomeUnknown)) &&
		!errors.Is(err, context.Canceled) && !errors.Is(err, ErrClosed)
}

// hasFallback reports whether an item is a take that this client would decide in an outage.
func (c *Client) hasFallback(item *batcher.Item) bool {
	if item.Kind != wire.Take {
		return false
	}
	var buffer budgetBuffer
	return localdecide.HasFallback(c.known(item, true, &buffer), membucket.CanDecide(&item.Op))
}

// failsOpen reports whether a rule decides an item in an outage without a bucket. A bucket would deny honest takes if
// it got all those of the last seconds at once.
func (c *Client) failsOpen(item *batcher.Item) bool {
	var buffer budgetBuffer
	hasBucket := func(b localdecide.Budget) bool {
		return b.Set != nil && (b.Set.FallsBackTo(wire.FailLocal) || b.Set.Mode == wire.ModeSoft)
	}
	return c.hasFallback(item) && !slices.ContainsFunc(c.known(item, true, &buffer), hasBucket)
}

// isSoftTake reports whether a soft bucket would decide an item in an outage.
func (c *Client) isSoftTake(item *batcher.Item) bool {
	return membucket.IsSoftTake(&item.Op, c.dir.Policies.Get(item.Policy))
}

// areUnenforced reports whether all budgets of some items were last known to be off or exempt.
func (c *Client) areUnenforced(items []batcher.Item) bool {
	var buffer budgetBuffer
	for i := range items {
		if !localdecide.Unenforced(items[i].Kind, c.known(&items[i], false, &buffer)) {
			return false
		}
	}
	return true
}

// decideInOutage replaces the error of an item if that is an outage, and a rule decides the item. The call began at
// start.
func (call *clusterCall) decideInOutage(ctx context.Context, start time.Time, item *batcher.Item) {
	c, err := call.client, call.results[item.Index].Err
	mayHaveRule := !call.onlyCluster && (item.Kind == wire.Take || item.Kind == wire.Peek)
	if errors.Is(err, context.Canceled) {
		c.memory.NoteAttempt(item.Policy, &item.Op, item.LostOp)
	}
	if !mayHaveRule || !stillWantsDecision(err) || !breaker.IsOutage(err) {
		return
	}
	if c.endedByFreeze(start, err) {
		return
	}
	if errors.Is(err, batcher.ErrBreakerOpen) || errors.Is(err, errKnownOutage) {
		c.fetchUnknownPolicies(ctx, start, item)
	}
	mayAssume := !transport.IsPermanentAtNode(err) && !connerr.BlamesTLS(err) // failing open would hide a wrong CA
	outage := membucket.Outage{MayBeApplied: errors.Is(err, ErrOutcomeUnknown), LostOp: item.LostOp}
	if c.dir.Connected() {
		outage.Length = c.senders.ForKey(item.Policy, item.Key).Breaker.Outage()
	}
	var buffer budgetBuffer
	var room [1]localdecide.Answer
	answers := localdecide.InOutage(room[:0], c.memory, &item.Op, c.known(item, mayAssume, &buffer), outage)
	if len(answers) > 0 {
		call.results[item.Index] = BatchResult{}
		call.setAnswers(item, answers)
	}
}

// endedByFreeze reports whether a call has failed before the cluster had a chance to answer, because the process was
// frozen for most of it. The caller's deadline may have passed meanwhile, or the time for safe retries.
func (c *Client) endedByFreeze(start time.Time, err error) bool {
	if errors.Is(err, batcher.ErrBreakerOpen) || errors.Is(err, errNoNode) || errors.Is(err, errKnownOutage) {
		return false // other calls have shown the outage
	}
	waited, frozen := c.freezes.Split(start)
	return waited < c.timeout && waited < frozen
}

// fetchUnknownPolicies asks for the rules of an item's unknown policies, because it may fail before any node has
// seen it. Inline and external limits have no policy to ask for.
func (c *Client) fetchUnknownPolicies(ctx context.Context, start time.Time, item *batcher.Item) {
	if item.Inline != "" {
		return
	}
	for i := range item.Len() {
		b := item.BudgetAt(i)
		if c.dir.Policies.Get(b.Policy) == nil && !wire.IsExternal(b.Policy) {
			ctx, cancel := c.freezes.WithTimeout(ctx, start, c.timeout)
			c.dir.FetchPolicy(ctx, b.Policy, b.Key)
			cancel()
		}
	}
}
