package send

import (
	"cmp"
	"context"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/internal/wire"
)

// Client sends operations with the Go client.
type Client struct {
	*client.Client
	permits sync.Map // *client.Permit by wire.HoldID
}

// CanSend reports whether c can send op. The Go client acquires permits at a cost of 1, and can renew and release only
// those.
func (c *Client) CanSend(op *check.Op) bool {
	if op.Kind == wire.Acquire {
		return op.Cost == 1
	}
	if op.Kind != wire.RenewPermit && op.Kind != wire.ReleasePermit {
		return true
	}
	return c.permit(op) != nil
}

// permit returns the permit that op acts on, or nil if c did not acquire it.
func (c *Client) permit(op *check.Op) *client.Permit {
	if p, ok := c.permits.Load(wire.HoldID(op.Hold)); ok {
		return p.(*client.Permit)
	}
	return nil
}

// Send sends op, which must not be a lease, a sync or an import. The answer is valid only if there is no error.
func (c *Client) Send(ctx context.Context, op *check.Op) (*oracle.Answer, error) {
	switch op.Kind {
	case wire.Take:
		d, err := c.Take(ctx, op.Policy, op.Key, op.Cost, options(op)...)
		return fromDecision(&d), err
	case wire.Refund:
		r, err := c.RefundN(ctx, op.Policy, op.Key, op.Cost, options(op)...)
		a := fromState(&r.State)
		a.Refunded, a.Duplicate = r.Refunded, r.Duplicate
		return a, err
	case wire.Peek:
		s, err := c.Peek(ctx, op.Policy, op.Key, options(op)...)
		return fromState(&s), err
	case wire.Reset:
		if op.KeepUsage {
			return &oracle.Answer{}, c.Reset(ctx, op.Policy, op.Key, client.KeepUsage())
		}
		return &oracle.Answer{}, c.Reset(ctx, op.Policy, op.Key, client.EraseUsage())
	case wire.AddCredits:
		r, err := c.AddCredits(ctx, creditRequest(op))
		return fromCredits(r), err
	case wire.VoidCredits:
		r, err := c.VoidCredits(ctx, op.Policy, op.Key, op.Grant.ID)
		return fromCredits(r), err
	case wire.Unblock:
		return &oracle.Answer{}, c.Unblock(ctx, op.Policy, op.Key)
	case wire.Reserve:
		r, err := c.Reserve(ctx, op.Policy, op.Key, op.Cost, options(op)...)
		if err != nil {
			return nil, err
		}
		a := fromDecision(&r.Decision)
		a.Hold = holdID(r.ID)
		return a, nil
	case wire.CommitHold, wire.CancelReservation, wire.RenewReservation:
		return c.useReservation(ctx, op)
	case wire.Acquire:
		p, err := c.Acquire(ctx, op.Policy, op.Key, options(op)...)
		if err != nil {
			return nil, err
		}
		a := fromDecision(&p.Decision)
		if a.Hold = holdID(p.ID); a.Hold != nil {
			c.permits.Store(wire.HoldID(a.Hold), p)
		}
		return a, nil
	case wire.RenewPermit:
		return &oracle.Answer{}, c.permit(op).Renew(ctx, millis(op.TTLMS))
	case wire.ReleasePermit:
		return &oracle.Answer{}, c.permit(op).Release(ctx)
	}
	panic("the Go client can't send a " + op.Kind.String())
}

func (c *Client) useReservation(ctx context.Context, op *check.Op) (*oracle.Answer, error) {
	r, err := c.Reservation(wire.HoldID(op.Hold).Reservation())
	if err != nil {
		panic(err) // the id came from the cluster
	}
	if op.Kind == wire.RenewReservation {
		return &oracle.Answer{}, r.Renew(ctx, millis(op.TTLMS))
	}
	var s client.Settlement
	if op.Kind == wire.CancelReservation {
		s, err = r.Cancel(ctx)
	} else {
		s, err = r.Commit(ctx, op.Cost)
	}
	return &oracle.Answer{
		Committed: s.Committed, Given: s.Refunded, Charged: s.Charged, Duplicate: s.Duplicate, Commit: &s.Commit,
		Receipt: s.Receipt,
	}, err
}

// SendBatch sends takes with one call, and adds the results to them.
func (c *Client) SendBatch(ctx context.Context, takes []*check.Op) {
	var requests []client.Request
	for _, op := range takes {
		requests = append(requests, client.Request{
			Policy: op.Policy, Key: op.Key, Cost: op.Cost, Costs: op.Costs,
			RequestID: op.RequestID, MaxWait: millis(op.MaxWaitMS), Also: also(op), Priority: op.Priority,
		})
	}
	var opts []client.BatchOption
	if takes[0].Atomic != 0 {
		opts = append(opts, client.Atomic())
	}
	results, err := c.TakeBatch(ctx, requests, opts...)
	for i := range takes {
		if err != nil {
			Conclude(takes[i], nil, err)
			for _, budget := range takes[i].Budgets() {
				budget.Outcome = check.NotApplied // TakeBatch promises this for every error
			}
		} else {
			Conclude(takes[i], fromDecision(&results[i].Decision), results[i].Err)
		}
	}
}

func options(op *check.Op) []client.TakeOption {
	opts := []client.TakeOption{
		client.Costs(op.Costs), client.RequestID(op.RequestID), client.MaxWait(millis(op.MaxWaitMS)),
	}
	if op.Overdraw {
		opts = append(opts, client.Overdraw())
	}
	if op.Receipt != "" {
		opts = append(opts, client.Receipt(receipt(op)))
	}
	if op.Priority {
		opts = append(opts, client.Priority())
	}
	for _, b := range op.Also {
		opts = append(opts, client.Also(b.Policy, b.Key))
	}
	if op.Kind.MakesHold() {
		opts = append(opts, client.TTL(millis(cmp.Or(op.TTLMS, api.DefaultTTL))))
	}
	if op.CancelOnExpiry {
		opts = append(opts, client.CancelOnExpiry())
	}
	return opts
}

// fromDecision converts the answer to a take.
func fromDecision(d *client.Decision) *oracle.Answer {
	a := fromState(&d.State)
	a.Allowed, a.Duplicate, a.Receipt = d.Allowed, d.Duplicate, d.Receipt
	a.WaitMS, a.Shadowed = api.Millis(d.Wait), d.Shadowed
	return a
}

// fromState converts the state of a bucket.
func fromState(s *client.State) *oracle.Answer {
	a := &oracle.Answer{
		Limit: s.Limit, Remaining: s.Remaining,
		RetryAfterMS: api.Millis(s.RetryAfter), ResetAfterMS: api.Millis(s.ResetAfter),
		Revision: s.PolicyRevision, Commit: new(s.Commit), Source: s.Source, Credits: s.Credits,
	}
	for _, b := range s.Budgets {
		a.Budgets = append(a.Budgets, fromState(&b))
	}
	for _, l := range s.Limits {
		a.Limits = append(a.Limits, api.LimitState{
			Name: l.Name, Unit: l.Unit, Limit: l.Limit, Remaining: l.Remaining, Shadow: l.Shadow,
			RetryAfterMS: api.Millis(l.RetryAfter), ResetAfterMS: api.Millis(l.ResetAfter),
		})
	}
	return a
}
