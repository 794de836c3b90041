package middleware

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/pipeline/inbound"
	"github.com/rlstore/rlstore/internal/pipeline/option"
	"github.com/rlstore/rlstore/internal/util/backoff"
)

// Taker is implemented by [client.Client].
type Taker interface {
	Take(ctx context.Context, policy, key string, cost int64, opts ...client.TakeOption) (client.Decision, error)
}

// Refunder is a [Taker] that can undo its takes.
type Refunder interface {
	Refund(ctx context.Context, d client.Decision) error
}

// Acquirer is a [Taker] that can acquire permits.
type Acquirer interface {
	Acquire(ctx context.Context, policy, key string, opts ...client.TakeOption) (*client.Permit, error)
}

// ErrRequestEnded means that a request was canceled or has passed its deadline. It must not be served, regardless of
// the policy or FailOpen. Otherwise, callers could bypass the limit with a tiny deadline.
var ErrRequestEnded = errors.New("the request has ended")

// Request is what one middleware wants to charge for an incoming request.
type Request struct {
	Taker       Taker
	Policy, Key string
	Cost        int64
	Options     []client.TakeOption

	WantsPermit bool // Taker must be an [Acquirer]
	Refundable  bool // it is given back like a take with a receipt; see [Charge.Abort]
	FailsOpen   bool // the middleware has the option FailOpen

	// OnError gets the client's errors, unless the sender has disconnected.
	OnError func(error)
	Outage  *Outage // the same for all requests of a middleware

	Fallbacks *Fallbacks // set only if Key stands in for a missing one
}

// Decide asks the cluster about a request, whose context is ctx. The charge may be a denial. If r.Options contain
// [client.MaxWait], it sleeps until the request's turn. A Taker that adds MaxWait is responsible for its own waiting.
//
// The client doesn't see the request's deadline, so the client's own timeout also applies, and a take can't use up the
// time that the request needs for its work.
func (r *Request) Decide(ctx context.Context) (*Charge, error) {
	c := &Charge{earlier: From(ctx), request: *r, sent: time.Now()}
	in := inbound.New(ctx, r.FailsOpen)
	passes := false
	defer func() { in.Decide(passes) }() // also after a panic in one of the application's functions
	err := c.ask(in)
	if err == nil && r.Fallbacks != nil {
		if err = r.Fallbacks.check(ctx, c); err != nil {
			c.Release(ctx)
			c.Abort(ctx)
		}
	}
	if err == nil && c.Decision.Allowed && c.Decision.Wait > 0 && r.item().MaxWaitMS > 0 {
		_ = backoff.Sleep(ctx, inbound.EnforcedWait(&c.Decision)) // if ctx ends first, the turn is given back below
	}
	switch ended := ctx.Err(); {
	case ended == nil && err == nil:
		r.Outage.note(r, c.Decision.Source)
		passes = c.Decision.Allowed
		return c, nil
	case ended == nil:
		r.OnError(err)
		passes = r.PassesDespite(err)
		return nil, err
	case err == nil: // the client hasn't noticed, so it doesn't give anything back
		c.Release(ctx)
		c.Abort(ctx)
	case ended != context.Canceled:
		r.OnError(fmt.Errorf("%w, because the request's deadline has passed (%w)", err, ended))
	}
	return nil, ErrRequestEnded
}

// PassesDespite reports whether the request is served although [Request.Decide] has failed with err.
func (r *Request) PassesDespite(err error) bool { return r.FailsOpen && MayFailOpen(err) }

// ask makes the take, or acquires the permit.
func (c *Charge) ask(ctx context.Context) (err error) {
	r := &c.request
	opts := slices.Clip(r.Options)
	if r.Refundable {
		opts = append(opts, option.Func(func(item *batcher.Item) { item.Refundable = true }))
	}
	if r.WantsPermit {
		return c.acquire(ctx, slices.Clip(opts))
	}
	c.Decision, err = r.Taker.Take(ctx, r.Policy, r.Key, r.Cost, opts...)
	return err
}

// acquire asks for a permit. A tier's policy or a key's override may have no concurrency limit, so it makes a take instead
// if the cluster rejects the permit, or if an outage fallback may apply.
func (c *Charge) acquire(ctx context.Context, opts []client.TakeOption) error {
	r := &c.request
	withCost := option.Func(func(item *batcher.Item) { item.Cost = r.Cost })
	permit, permitErr := r.Taker.(Acquirer).Acquire(ctx, r.Policy, r.Key, append(opts, withCost)...)
	if permitErr == nil {
		c.Decision = permit.Decision
		c.hold(ctx, permit)
		return nil
	}
	if !errors.Is(permitErr, client.ErrInvalidRequest) && !IsUnanswered(permitErr) {
		return permitErr
	}
	withoutTTL := option.Func(func(item *batcher.Item) { item.Hold = nil })
	d, err := r.Taker.Take(ctx, r.Policy, r.Key, r.Cost, append(opts, withoutTTL)...)
	if errors.Is(err, client.ErrPermitRequired) {
		return permitErr
	}
	c.Decision = d
	return err
}

// item returns what the options say.
func (r *Request) item() (item batcher.Item) {
	for _, o := range r.Options {
		option.Apply(o, &item)
	}
	return item
}

// IsSendersFault reports whether a request has failed because of a key or the cost, which its sender may have chosen.
// Whatever else is invalid is a mistake of the programmer.
func (r *Request) IsSendersFault(err error) bool {
	if isKeyRequired(err) {
		return true
	}
	if !errors.Is(err, client.ErrInvalidRequest) {
		return errors.Is(err, client.ErrCostExceedsBurst)
	}
	hasBadKey := func(b client.Budget) bool { return api.CheckKey(b.Key) != nil }
	return api.CheckKey(r.Key) != nil || api.CheckCost(r.Cost) != nil || slices.ContainsFunc(r.item().Also, hasBadKey)
}
