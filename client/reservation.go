package client

import (
	"context"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/line"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/wire"
)

// Reservation holds tokens that were charged as an estimate. Settle it with [Reservation.Commit] once the real cost is
// known, or with [Reservation.Cancel]. It is safe for concurrent use.
type Reservation struct {
	Decision        // if Allowed is false, nothing is reserved
	ID       string // "rsv_01f3…"; any process can settle the reservation with it; "" if denied

	c    *Client
	id   wire.HoldID
	line line.Name
}

// Settlement is the result of committing or canceling a reservation.
type Settlement struct {
	Committed int64      // the final cost; if the policy has keep, the full cost even if less was charged
	Refunded  int64      // tokens returned
	Charged   int64      // tokens charged beyond the estimate; capped if the debt would get too large
	Duplicate bool       // it was already settled in the same way
	Commit    api.Commit // the log entry of the settlement

	// Receipt lets [Client.RefundReceipt] undo the final cost. It is set only by a commit, and only if a policy has
	// keep or credits.
	Receipt string
}

// Reserve charges cost tokens to key as an estimate. Use it when the real cost is known only after the work is done,
// and then settle the reservation with [Reservation.Commit] or [Reservation.Cancel]. If there are too few tokens,
// Allowed is false; that is not an error. Until it is settled, a reservation also holds a permit for each concurrency
// limit. The options are [Costs], [TTL], [CancelOnExpiry], [RequestID], [Also], [Priority], [Anonymous] and [Inline].
//
// With [MaxWait], Reserve blocks until the tokens are available, and returns a denial if the wait runs out. It shares a
// queue with [Client.TakeAndWait], and the TTL starts when the reservation is granted. MaxWait can't be combined with
// [RequestID].
//
// If ctx ends or the client's timeout passes before the response arrives, the client cancels any reservation that is
// granted late, unless the call has a [RequestID].
func (c *Client) Reserve(ctx context.Context, policy, key string, cost int64,
	opts ...TakeOption) (*Reservation, error) {
	op := wire.Op{Kind: wire.Reserve, Key: key, Cost: cost, Hold: newHold(wire.Reserve, key), WantsReceipt: true}
	r, item := &Reservation{c: c}, newItem(policy, op, opts)
	d, err := c.awaitHold(ctx, item, func(item batcher.Item) (Decision, error) {
		res, err := c.submit(ctx, &item)
		r.id = res.hold.ID
		return res.Decision, err
	})
	if err != nil {
		return nil, err
	}
	r.Decision = d
	r.reserved = true
	if r.Allowed {
		r.ID, r.line = r.id.Reservation(), lineOf(&item)
	}
	return r, nil
}

// Reservation returns the reservation with the given id, even if another process created it. It does
// not use the network, so Allowed is the only field of the decision that is set.
func (c *Client) Reservation(id string) (*Reservation, error) {
	parsed, err := wire.ParseReservation(id)
	if err != nil {
		return nil, toClientError(err)
	}
	return &Reservation{Decision: Decision{Allowed: true, reserved: true}, ID: id, c: c, id: parsed}, nil
}

// Commit settles the reservation at its final cost, which may be 0. It returns the unused
// tokens, or charges the excess; the bucket may then owe up to one burst. It is safe to
// repeat. It fails with [ErrAlreadySettled] if the reservation was settled at another cost,
// and with [ErrNotFound] if the cluster has no record of it.
func (r *Reservation) Commit(ctx context.Context, cost int64) (Settlement, error) {
	return r.settle(ctx, wire.Op{Kind: wire.CommitHold, Cost: cost, WantsReceipt: true})
}

// CommitCosts is like [Reservation.Commit], with a cost per limit. Limits that it doesn't name keep their
// estimates. The result describes the limit with the highest estimate.
func (r *Reservation) CommitCosts(ctx context.Context, costs map[string]int64) (Settlement, error) {
	if len(costs) == 0 {
		return Settlement{}, invalidRequest("costs must name at least one limit")
	}
	return r.settle(ctx, wire.Op{Kind: wire.CommitHold, Costs: wire.NewCosts(costs), WantsReceipt: true})
}

// Renew extends the reservation to ttl from now. It fails like [Permit.Renew].
func (r *Reservation) Renew(ctx context.Context, ttl time.Duration) error {
	if !r.Allowed {
		return invalidRequest("the reservation was denied, so there is nothing to renew")
	}
	op := wire.Op{Kind: wire.RenewReservation, Hold: &wire.HoldArgs{ID: r.id, TTLMS: api.Millis(ttl)}}
	_, err := r.c.submitOp(ctx, "", op)
	return err
}

// Cancel returns all tokens of the reservation. It fails like [Reservation.Commit].
func (r *Reservation) Cancel(ctx context.Context) (Settlement, error) {
	return r.settle(ctx, wire.Op{Kind: wire.CancelReservation})
}

func (r *Reservation) settle(ctx context.Context, op wire.Op) (Settlement, error) {
	if !r.Allowed {
		return Settlement{}, invalidRequest("the reservation was denied, so there is nothing to commit or cancel")
	}
	op.Hold = &wire.HoldArgs{ID: r.id}
	res, err := r.c.submitOp(ctx, "", op)
	if err != nil {
		return Settlement{}, err
	}
	r.c.lines.Freed(r.line)
	return Settlement{
		Committed: res.hold.Committed, Refunded: res.hold.Refunded, Charged: res.hold.Charged,
		Duplicate: res.Duplicate, Commit: res.Commit, Receipt: res.Receipt,
	}, nil
}

// newHold returns a hold with a random id and the default TTL.
func newHold(kind wire.Kind, key string) *wire.HoldArgs {
	return &wire.HoldArgs{ID: wire.RandomHoldID(key), TTLMS: kind.DefaultTTL()}
}
