package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/line"
	"github.com/rlstore/rlstore/internal/batcher"
	"github.com/rlstore/rlstore/internal/wire"
)

// TakeAndWait is like [Client.Take], but it sleeps for up to maxWait, until its turn has come. [Decision.Wait] is 0. If
// the turn is known to be too far off, it returns the denial at once.
//
// This client's calls for the same key and budgets wait in order, and hold turns only for about the next second. If ctx
// ends or the client is closed first, the call gives its turn back, and fails with ctx's error or [ErrClosed].
func (c *Client) TakeAndWait(ctx context.Context, policy, key string, cost int64, maxWait time.Duration,
	opts ...TakeOption) (Decision, error) {
	opts = append(slices.Clip(opts), MaxWait(maxWait), func(item *batcher.Item) { item.Refundable = true })
	item := newItem(policy, wire.Op{Kind: wire.Take, Key: key, Cost: cost}, opts)
	take := func(opts ...TakeOption) (Decision, error) {
		d, err := c.Take(ctx, policy, key, cost, opts...)
		if err == nil && d.Allowed && errors.Is(ctx.Err(), context.Canceled) {
			_ = c.Refund(context.WithoutCancel(ctx), d)
			return Decision{}, ctx.Err()
		}
		return d, err
	}
	if item.MaxWaitMS == 0 {
		return take(opts...)
	}
	if err := checkItem(&item); err != nil {
		return Decision{}, err
	}
	call, err := c.joinLine(&item, item.MaxWaitMS)
	if err != nil {
		return Decision{}, err
	}
	defer call.Leave()
	for {
		left, err := call.AwaitAsk(ctx)
		if err != nil {
			return Decision{}, errorInLine(err)
		}
		d, err := take(append(opts, func(item *batcher.Item) { item.MaxWaitMS = max(api.Millis(left), 1) })...)
		switch {
		case left == 0: // only the store can describe the denial
			if _, tooFarBy := call.Expired(); err == nil && !d.Allowed {
				d.RetryAfter = max(d.RetryAfter, tooFarBy)
			}
			d.Wait = 0
			return d, err
		case isPassingOutage(ctx, err) && call.SitOutOutage():
			continue
		case err == nil && d.passesWithoutTurn(left):
			call.Poll(d, d.RetryAfter)
			continue
		case err != nil || !d.Allowed:
			return d, err
		}
		call.Allowed(d, d.answerForLine())
		if d.Wait == 0 {
			return d, nil
		}
		d, goes, err := call.AwaitTurn(ctx, func() time.Duration { return c.pausedFor(ctx, &item) })
		if goes {
			d.Wait = 0
			return d, nil
		}
		_ = c.Refund(context.WithoutCancel(ctx), d) // if it fails, the tokens stay charged
		if err != nil {
			return Decision{}, errorInLine(err)
		}
		opts = append(opts, RequestID("")) // it would bring the old turn back
	}
}

// awaitHold asks for a reservation or a permit until it is granted, or its MaxWait is over. ask returns the decision.
func (c *Client) awaitHold(ctx context.Context, item batcher.Item,
	ask func(batcher.Item) (Decision, error)) (Decision, error) {
	maxWaitMS := item.MaxWaitMS
	item.MaxWaitMS = 0
	switch err := checkItem(&item); {
	case err != nil:
		return Decision{}, err
	case maxWaitMS == 0:
		return ask(item)
	case maxWaitMS > api.MaxWait:
		return Decision{}, invalidRequest("MaxWait must be 0 to 24h")
	case item.RequestID != "":
		return Decision{}, invalidRequest("a reservation or a permit can't have both MaxWait and RequestID, " +
			"because the id would repeat its first denial")
	}
	call, err := c.joinLine(&item, maxWaitMS)
	if err != nil {
		return Decision{}, err
	}
	defer call.Leave()
	for {
		left, err := call.AwaitAsk(ctx)
		if err != nil {
			return Decision{}, cmp.Or(c.checkOpen(ctx), errClientClosed)
		}
		if denial, _ := call.Expired(); left == 0 && denial != nil {
			return *denial, nil
		}
		item.Hold = new(*item.Hold)
		item.Hold.ID = wire.RandomHoldID(item.Key)
		d, err := ask(item)
		switch {
		case left > 0 && isPassingOutage(ctx, err) && call.SitOutOutage():
		case left > 0 && err == nil && !d.Allowed:
			call.Poll(d, d.RetryAfter)
		default:
			return d, err
		}
	}
}

func (c *Client) joinLine(item *batcher.Item, maxWaitMS int64) (*line.Call[Decision], error) {
	wish := line.Wish{IsHold: item.Kind.MakesHold(), Cost: item.Cost, Costs: item.Costs, RequestID: item.RequestID}
	call, err := c.lines.Join(lineOf(item), wish, time.Duration(maxWaitMS)*time.Millisecond)
	if err != nil {
		return nil, errClientClosed
	}
	return call, nil
}

// lineOf returns the line of an item that has passed checkItem.
func lineOf(item *batcher.Item) line.Name {
	name := line.Name{Inline: item.Inline, Priority: item.Priority}
	for i := range item.Len() {
		name.Budgets[i] = item.BudgetAt(i)
	}
	return name
}

// errorInLine returns the caller's error for a wait that has ended early.
func errorInLine(err error) error {
	if errors.Is(err, line.ErrClosed) {
		return errClientClosed
	}
	return err
}

// isPassingOutage reports whether a request was not applied, and may succeed later.
func isPassingOutage(ctx context.Context, err error) bool {
	return errors.Is(err, ErrUnavailable) && !errors.Is(err, ErrClosed) && ctx.Err() == nil
}

// pausedFor returns the rest of the longest pause among an item's budgets. It is 0 if the store doesn't answer.
func (c *Client) pausedFor(ctx context.Context, item *batcher.Item) (rest time.Duration) {
	peek := newItem(item.Policy, wire.Op{Kind: wire.Peek, Key: item.Key, WantsReceipt: true}, nil)
	peek.Inline, peek.Also = item.Inline, item.Also
	res, _ := c.submit(ctx, &peek)
	for _, l := range res.allLimits() {
		if l.Name == api.PauseLimit {
			rest = max(rest, l.ResetAfter)
		}
	}
	return rest
}

// Pause denies a key's takes, reservations and permits for d, in all processes. Use it when a provider says to try again
// later. A take that may wait gets a turn after the pause. The calls of [Client.TakeAndWait] stop at once in this client,
// and within two seconds in others.
//
// d is rounded up to milliseconds, and is at most a day. A longer pause of the key stays. The policy's mode must be strict. The
// options are [Anonymous] and [Inline].
func (c *Client) Pause(ctx context.Context, policy, key string, d time.Duration, opts ...TakeOption) error {
	item := newItem(policy, wire.Op{Kind: wire.Pause, Key: key, PauseMS: api.Millis(d)}, opts)
	if _, err := c.submit(ctx, &item); err != nil {
		return err
	}
	c.lines.Paused(item.BudgetAt(0))
	return nil
}

func waitAtMost(calls *sync.WaitGroup, timeout time.Duration) {
	done := make(chan struct{})
	go func() {
		calls.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(timeout):
	}
}
