package client

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/adapter"
	"github.com/rlstore/rlstore/internal/batcher"
	"github.com/rlstore/rlstore/internal/breaker"
	"github.com/rlstore/rlstore/internal/wire"
)

// Door is for rlstore's own use, and may change at any time. It lets `rlstore edge` use the client in place of a
// node's limiter.
func (c *Client) Door() adapter.Remote { return door{accessChecker{c}} }

type door struct{ accessChecker }

func (d door) Connect(ctx context.Context) error { return toClientError(d.c.dir.Connect(ctx)) }

func (d door) Credits(ctx context.Context, policy, key string) (api.CreditList, error) {
	list, err := d.c.Credits(ctx, policy, key)
	if err != nil {
		return list, asProblem(err)
	}
	return list, nil
}

func (d door) RefreshRules(ctx context.Context) {
	names := d.c.dir.Policies.Lenient()
	call := d.c.newCall(len(names))
	defer d.c.freeCall(call)
	for i, name := range names {
		call.Items[i] = batcher.Item{Policy: name, Op: wire.Op{Kind: wire.Peek, Key: name}} // any key will do
	}
	_, _ = d.c.decideEach(ctx, call) // the client learns from each answer
}

func (d door) Do(ctx context.Context, b *wire.Batch) ([]byte, error) {
	call := d.c.newCall(b.N)
	defer d.c.freeCall(call)
	for i, op := range b.All() {
		call.Items[i] = batcher.Item{Op: op}
		if item := &call.Items[i]; !op.Kind.ActsOnHold() {
			ref := &b.Policies[op.PolicyIndex]
			item.Policy, item.Inline = ref.Name, string(ref.Inline)
		}
	}
	if b.N == 1 { // most are, so their memory is used again
		call.encodable = call.singleEncodable[:]
	} else {
		call.encodable = make([]encodableResult, b.N)
	}
	decide := d.c.decideEach
	if b.Atomic {
		decide = d.c.takeAtomically
	}
	results, err := decide(ctx, call)
	if err != nil {
		return nil, asProblem(err)
	}
	if err := results[0].Err; err != nil && b.Atomic {
		if p := asProblem(err); !p.Retryable { // a node refuses such a batch as a whole
			return nil, p
		}
	}
	var reply wire.ReplyBuilder
	dst := wire.BeginReply(make([]byte, 0, 160+32*b.N), b.N, api.Commit{})
	for i := range results {
		if err := results[i].Err; err != nil {
			dst = wire.AppendError(dst, asProblem(err))
		} else {
			dst = reply.Append(dst, &call.encodable[i].Result, call.encodable[i].set)
		}
	}
	return reply.Finish(dst), nil
}

// unenforced returns the set of a take that has failed in an outage, if a node would have passed it without a shard.
// Only a door relies on that, because only it refreshes the policies that are off.
func (c *Client) unenforced(item *batcher.Item, err error) *wire.LimitSet {
	if item.Kind != wire.Take || !stillWantsDecision(err) || !breaker.IsOutage(err) {
		return nil
	}
	if action := c.actions.get(item); action != nil && action.Enforcement == wire.EnforceOff {
		return action
	}
	if set := c.dir.Policies.Get(item.Policy); set != nil && set.Enforcement == wire.EnforceOff && !set.IsFromAction() {
		return set
	}
	return nil
}

// denyRetry is the wait that a shard reports for an override with the action deny.
const denyRetry = wire.Span(time.Minute)

// repeatDenial denies a take that has failed in an outage, if an override last denied its key and the policy's other keys
// get answers. An error would let the key through a proxy that fails open. It reports whether it did.
func (call *storeCall) repeatDenial(item *batcher.Item, err error) bool {
	c := call.client
	action, policy := c.actions.get(item), c.dir.Policies.Get(item.Policy)
	if action == nil || action.Enforcement != wire.EnforceFully || policy == nil || !c.hasFailureRule(item) ||
		!stillWantsDecision(err) || !breaker.IsOutage(err) {
		return false
	}
	call.results[item.Index] = BatchResult{}
	call.setFromMemory(item, new(c.memory.AllowUncharged(item.Policy, policy)), action)
	res := &call.encodable[item.Index].Result
	res.Status, res.BindingIndex = wire.StatusDenied, len(res.Limits)-1 // see [wire.LimitSet.WithBlock]
	res.Limits[res.BindingIndex] = wire.LimitValues{RetryAfterUS: denyRetry.Micros(), ResetAfterUS: denyRetry.Micros()}
	return true
}

// encodableResult is a result as a node would send it.
type encodableResult struct {
	wire.Result
	set []byte // encoded; nil if the result has no limits
}

// keepEncodable copies the result of an item, if the caller wants it in that form.
func (call *storeCall) keepEncodable(item *batcher.Item, set *wire.LimitSet, r *wire.Result) {
	if call.encodable == nil {
		return
	}
	e := &call.encodable[item.Index]
	e.Result = *r
	e.Limits, e.OwnCommit = slices.Clone(r.Limits), true
	if r.Hold != nil {
		e.Hold = new(*r.Hold)
	}
	if e.set = nil; set != nil {
		e.set = wire.AppendLimitSet(nil, set)
	}
}

// asProblem returns the problem with which a node would report one of the client's errors.
func asProblem(err error) *api.Problem {
	why := strings.TrimPrefix(err.Error(), "rlstore: ")
	if r, ok := errors.AsType[*clientError](err); ok {
		why = r.Reason()
	}
	p, ok := errors.AsType[*api.Problem](err)
	switch {
	case errors.Is(err, ErrOutcomeUnknown):
		return api.NewProblem(api.OutcomeUnknown, "%s", why)
	case errors.Is(err, ErrUnavailable) && !(ok && p.Code == api.TooManyRequests):
		return api.NewProblem(api.NoLeader, "the cluster is unavailable: %s", why)
	case !ok:
		return api.NewProblem(api.Internal, "%s", why)
	}
	p = new(*p)
	p.Policies = nil // only the Go client can read them
	return adapter.BlameEdge(p)
}
