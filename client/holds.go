package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
)

// TTL sets how long a reservation or a permit is valid: 1ms to 24h, rounded up to
// milliseconds. The default is 30 seconds.
func TTL(d time.Duration) TakeOption {
	return func(it *item) {
		it.hasStrayTTL = it.Hold == nil
		if !it.hasStrayTTL {
			it.Hold.TTL = api.Millis(d)
		}
	}
}

// CancelOnExpiry returns the tokens of a reservation that expires before it is settled. By
// default, they stay charged.
func CancelOnExpiry() TakeOption {
	return func(it *item) {
		it.hasStrayTTL = it.Hold == nil
		if !it.hasStrayTTL {
			it.Hold.CancelOnExpiry = true
		}
	}
}

// Reservation has charged tokens as an estimate. Settle it once the real cost is known. It is safe for
// concurrent use.
type Reservation struct {
	Decision        // if Allowed is false, nothing is reserved
	ID       string // "rsv_01f3…"; any process can settle the reservation with it; "" if denied

	c  *Client
	id api.HoldID
}

// Settlement is how a reservation ended.
type Settlement struct {
	Committed int64      // the final cost
	Refunded  int64      // tokens returned
	Charged   int64      // tokens charged beyond the reservation: 0; less than the difference if the debt would get too large
	Duplicate bool       // it was already settled in the same way
	Commit    api.Commit // the log entry of the settlement
}

// Reserve charges cost tokens to key as an estimate. Settle it with [Reservation.Commit] or
// [Reservation.Cancel]. If there are too few tokens, the reservation has Allowed false; that is not an
// error. Until it is settled, it also holds a slot of each concurrency limit. The options are [Costs],
// [TTL], [CancelOnExpiry], [RequestID] and [Inline].
func (c *Client) Reserve(ctx context.Context, policy, key string, cost int64, opts ...TakeOption) (*Reservation, error) {
	d, x, err := c.do(ctx, item{policy: policy, Op: api.Op{Kind: api.Reserve, Key: key, Cost: cost, Hold: newHold(key)}}, opts)
	if err != nil {
		return nil, err
	}
	r := &Reservation{Decision: d, c: c, id: x.hold.ID}
	if d.Allowed {
		r.ID = r.id.Reservation()
	}
	return r, nil
}

// Reservation returns the reservation with an id, which any process may have created. It does
// not use the network, so of the decision only Allowed is set.
func (c *Client) Reservation(id string) (*Reservation, error) {
	parsed, err := api.ParseReservation(id)
	if err != nil {
		return nil, checkError(err)
	}
	return &Reservation{Decision: Decision{Allowed: true}, ID: id, c: c, id: parsed}, nil
}

// Commit settles the reservation at its final cost, which may be 0. It returns the unused
// tokens, or charges the missing ones; the bucket may then owe up to one burst. It is safe to
// repeat. It fails with [ErrAlreadySettled] if the reservation was settled at another cost,
// and with [ErrNotFound] if the store does not know it, or no longer does.
func (r *Reservation) Commit(ctx context.Context, cost int64) (Settlement, error) {
	return r.settle(ctx, api.Op{Kind: api.Settle, Cost: cost})
}

// CommitCosts is like [Reservation.Commit], with a cost per limit. Limits that it doesn't name keep their
// estimates. The result describes the limit with the highest estimate.
func (r *Reservation) CommitCosts(ctx context.Context, costs map[string]int64) (Settlement, error) {
	if len(costs) == 0 {
		return Settlement{}, problemError(api.NewProblem(api.InvalidRequest, "costs must name at least one limit"))
	}
	return r.settle(ctx, api.Op{Kind: api.Settle, Costs: api.NewCosts(costs)})
}

// Renew extends the reservation to ttl from now. It fails like [Permit.Renew].
func (r *Reservation) Renew(ctx context.Context, ttl time.Duration) error {
	if !r.Allowed {
		return problemError(api.NewProblem(api.InvalidRequest, "the reservation was denied, so there is nothing to renew"))
	}
	_, _, err := r.c.do(ctx, item{Op: api.Op{Kind: api.Extend, Hold: &api.Hold{ID: r.id, TTL: api.Millis(ttl)}}}, nil)
	return err
}

// Cancel returns all tokens of the reservation. It fails like [Reservation.Commit].
func (r *Reservation) Cancel(ctx context.Context) (Settlement, error) {
	return r.settle(ctx, api.Op{Kind: api.Cancel})
}

func (r *Reservation) settle(ctx context.Context, op api.Op) (Settlement, error) {
	if !r.Allowed {
		return Settlement{}, problemError(api.NewProblem(api.InvalidRequest, "the reservation was denied, so there is nothing to commit or cancel"))
	}
	op.Hold = &api.Hold{ID: r.id}
	d, x, err := r.c.do(ctx, item{Op: op}, nil)
	if err != nil {
		return Settlement{}, err
	}
	return Settlement{
		Committed: x.hold.Committed, Refunded: x.hold.Refunded, Charged: x.hold.Charged,
		Duplicate: d.Duplicate, Commit: d.Commit,
	}, nil
}

// Permit allows its holder to do a piece of work that a concurrency limit restricts. It expires unless
// it is renewed. It is safe for concurrent use.
type Permit struct {
	Decision        // if Allowed is false, all permits are in use
	ID       string // "pmt_01f3…"; "" if denied

	c   *Client
	id  api.HoldID
	ttl time.Duration

	mu    sync.Mutex
	until time.Time // it does not expire before this time of the local clock
}

// Acquire takes a permit of each concurrency limit of the policy, and charges one token to its other
// limits. If all permits are in use, the result has Allowed false; that is not an error.
// The options are [TTL], [RequestID] and [Inline].
//
// With the [RequestID] of an earlier call, Acquire renews the permit of that call. It fails with
// [ErrAlreadySettled] if the permit has ended.
func (c *Client) Acquire(ctx context.Context, policy, key string, opts ...TakeOption) (*Permit, error) {
	hold := newHold(key)
	began := time.Now()
	d, x, err := c.do(ctx, item{policy: policy, Op: api.Op{Kind: api.Acquire, Key: key, Cost: 1, Hold: hold}}, opts)
	if err != nil {
		return nil, err
	}
	p := &Permit{Decision: d, c: c, id: x.hold.ID, ttl: time.Duration(hold.TTL) * time.Millisecond}
	p.until = began.Add(p.ttl)
	if d.Allowed {
		p.ID = p.id.Permit()
	}
	if d.Allowed && d.Duplicate { // it may be about to expire
		if err := p.Renew(ctx, p.ttl); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// Renew extends the permit to ttl from now. If it has expired or was released, Renew fails with
// [ErrAlreadySettled], and after a while with [ErrNotFound].
func (p *Permit) Renew(ctx context.Context, ttl time.Duration) error {
	if !p.Allowed {
		return deniedPermit()
	}
	began := time.Now()
	_, _, err := p.c.do(ctx, item{Op: api.Op{Kind: api.Renew, Hold: &api.Hold{ID: p.id, TTL: api.Millis(ttl)}}}, nil)
	if err == nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.until = began.Add(ttl)
	}
	return err
}

// Release returns the permit, so that others can have it. It is safe to repeat, even after the permit
// has expired.
func (p *Permit) Release(ctx context.Context) error {
	if !p.Allowed {
		return deniedPermit()
	}
	_, _, err := p.c.do(ctx, item{Op: api.Op{Kind: api.Release, Hold: &api.Hold{ID: p.id}}}, nil)
	return err
}

func deniedPermit() error {
	return problemError(api.NewProblem(api.InvalidRequest, "the permit was denied, so there is nothing to renew or release"))
}

// ErrPermitLost is the cause of the context of [Permit.KeepAlive] if the permit may have expired.
var ErrPermitLost = errors.New("the permit was not renewed in time")

// KeepAlive renews the permit whenever a third of its [TTL] has passed, until ctx ends, stop is
// called, or the client is closed. Use the returned context for the work that needs the permit: it
// ends with the cause [ErrPermitLost] before the permit can expire. stop does not release the permit.
func (p *Permit) KeepAlive(ctx context.Context) (held context.Context, stop context.CancelFunc) {
	held, cancel := context.WithCancelCause(ctx)
	lose := func(why error) { cancel(fmt.Errorf("%w: %w", ErrPermitLost, why)) }
	if !p.Allowed {
		lose(deniedPermit())
	} else if !p.c.dir.spawn(func() {
		defer context.AfterFunc(p.c.ctx, func() { lose(ErrClosed) })()
		lose(p.renewLoop(held))
	}) {
		lose(ErrClosed)
	}
	return held, func() { cancel(context.Canceled) }
}

// renewLoop renews the permit until ctx ends or the permit may have expired. It returns the reason.
func (p *Permit) renewLoop(ctx context.Context) (why error) {
	for {
		p.mu.Lock()
		until := p.until
		p.mu.Unlock()
		left := time.Until(until)
		if left <= 0 {
			return cmp.Or(why, context.DeadlineExceeded)
		}
		// Retry more often as the permit gets closer to its end.
		if err := sleep(ctx, min(p.ttl/3, max(left/2, time.Millisecond))); err != nil {
			return err
		}
		attempt, done := context.WithDeadline(ctx, until)
		why = p.Renew(attempt, p.ttl)
		done()
		if errors.Is(why, ErrAlreadySettled) || errors.Is(why, ErrNotFound) {
			return why
		}
	}
}

// newHold returns a hold with a random id and the default TTL.
func newHold(key string) *api.Hold {
	var random [14]byte
	rand.Read(random[:]) // never fails
	return &api.Hold{ID: api.NewHoldID(key, random), TTL: api.DefaultTTL, Slots: true}
}
