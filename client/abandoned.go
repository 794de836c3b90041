package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/rlstore/rlstore/internal/batcher"
	"github.com/rlstore/rlstore/internal/wire"
)

// A caller whose context ends gets no handle for what the store may be granting at that moment. So its call goes on in the
// background, for at most the client's timeout, and gives back what it gets:
//
//	a reservation   is canceled
//	a permit        is released and refunded. It has no receipt, but may be billed
//	a take          is refunded if it has a receipt, or is Refundable. The others count attempts
//
// A call with a request id keeps what it gets, because its caller can ask for the answer again.

// givesBack reports whether a single request is undone if its caller leaves with ctxErr.
func givesBack(item *batcher.Item, ctxErr error) bool {
	switch {
	case item.RequestID != "" && !item.Refundable:
		return false
	case item.Kind == wire.Take: // after its deadline, a take may go ahead by a failure rule
		return errors.Is(ctxErr, context.Canceled) && !item.Overdraw
	}
	return item.Kind.MakesHold()
}

// leave stops a call whose context has ended, unless it must go on without its caller. It reports whether it must.
func (call *storeCall) leave(ctxErr error) (goesOn bool) {
	if call.isSingle && givesBack(&call.Items[0], ctxErr) && call.client.abandoned.add() {
		if !call.StopUnlessSent(ctxErr) {
			call.abandoned = newError(ErrOutcomeUnknown, nil, ctxErr)
			return true
		}
		call.client.abandoned.Done()
		return false
	}
	call.Stop(ctxErr)
	return false
}

// finishAbandoned waits for the answer to an abandoned call, and undoes it.
func (c *Client) finishAbandoned(call *storeCall) {
	defer c.abandoned.Done()
	defer c.freeCall(call)
	c.freezes.Watch()
	defer c.freezes.Unwatch()
	ctx, sent := context.Background(), call.start
	call.start = time.Now() // a caller with a deadline may have used up the timeout
	call.wait(ctx)
	item, d := &call.Items[0], call.results[0].Decision
	var err error
	switch {
	case item.Failure != nil && item.Failure.MaybeApplied:
		err = c.errorFromBatcher(item.Failure)
	case !d.Allowed:
	case item.Kind == wire.Reserve:
		_, err = c.submitOp(ctx, "", wire.Op{Kind: wire.CancelReservation, Hold: &wire.HoldArgs{ID: call.hold.ID}})
	case item.Kind == wire.Acquire:
		permit := Permit{Decision: d, c: c, id: call.hold.ID, line: lineOf(item)}
		err = errors.Join(permit.Release(ctx), c.refundLate(ctx, d, sent))
	case d.Receipt != "" || item.Refundable:
		err = c.refundLate(ctx, d, sent)
	}
	if err != nil {
		c.logger.Warn("rlstore: a caller has left, and what it may have got could not be given back",
			"policy", item.Policy, "error", err)
	}
}

func (c *Client) refundLate(ctx context.Context, d Decision, sent time.Time) error {
	if d, ok := d.After(time.Since(sent)); ok {
		return c.Refund(ctx, d)
	}
	return nil
}

// abandonedCalls counts the calls that go on without their callers, so that [Client.Close] can wait for them.
type abandonedCalls struct {
	sync.WaitGroup
	mu       sync.Mutex
	isClosed bool
}

// add fails once the client is being closed.
func (a *abandonedCalls) add() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.isClosed {
		a.Add(1)
	}
	return !a.isClosed
}

func (a *abandonedCalls) close(timeout time.Duration) {
	a.mu.Lock()
	a.isClosed = true
	a.mu.Unlock()
	waitAtMost(&a.WaitGroup, timeout)
}
