package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/util/retry"
	"github.com/rlstore/rlstore/internal/wire"
)

// A caller whose context ends gets no handle for what the cluster may be granting at that moment. So its call goes on
// in the background, and gives back what it gets:
//
//	a reservation   is canceled
//	a permit        is released and refunded. It has no receipt, but may be billed
//	a take          is refunded if it has a receipt, or is Refundable. The others count attempts
//
// A call with a request id keeps what it gets, because its caller can ask for the answer again.
//
// The client's timeout ends the call, unless [clusterCall.outlastsTimeout]. Such a call goes on whether or not its caller has
// waited that long, and [Client.Close] no longer waits for it. Only sent calls go on, so the batches in flight bound
// their number.

// lateAnswerWait is how long a call goes on after the client's timeout, as in the SDKs.
const lateAnswerWait = 4 * time.Minute

// givesBack reports whether a single request is undone if its caller leaves with ctxErr.
func givesBack(item *batcher.Item, ctxErr error) bool {
	switch {
	case item.RequestID != "" && !item.Refundable:
		return false
	case item.Kind == wire.Take: // after its deadline, a take may go ahead by an outage fallback
		return errors.Is(ctxErr, context.Canceled) && !item.Overdraw
	}
	return item.Kind.MakesHold()
}

// leave stops a call whose context has ended, unless it must go on without its caller. It reports whether it must.
func (call *clusterCall) leave(ctx context.Context) (goesOn bool) {
	ctxErr := ctx.Err()
	call.IsCanceled = call.isTrueCancel(ctx)
	mayGoOn := call.isSingle && givesBack(&call.Items[0], ctxErr) && call.client.abandoned.add()
	if !mayGoOn {
		call.Stop(ctxErr)
		return false
	}
	defer func() { // also after a panic in the application's logger
		if !goesOn {
			call.client.abandoned.Done()
		}
	}()
	if call.StopUnlessSent(ctxErr) {
		return false
	}
	call.abandoned = newError(ErrOutcomeUnknown, nil, ctxErr)
	return true
}

// outlastsTimeout reports whether a grant must be given back even if it arrives after the client's timeout. A take needs
// a middleware that will reject its request, because any other caller may go ahead.
func (call *clusterCall) outlastsTimeout() bool {
	item := &call.Items[0]
	switch {
	case !call.isSingle, item.RequestID != "":
		return false
	case item.Kind == wire.Take:
		return call.request != nil && call.failsClosed() && !item.Overdraw
	}
	return item.Kind.MakesHold()
}

// timeOut is like [clusterCall.leave] for the client's timeout. Either way, the breaker records the failure immediately.
func (call *clusterCall) timeOut(ctx context.Context) (goesOn bool) {
	timeout := timeoutError(call.client.timeout)
	if !call.outlastsTimeout() {
		call.Stop(timeout)
		return false
	}
	if call.StopUnlessSent(timeout) {
		return false
	}
	failure := call.Linger(timeout)
	call.timedOut = true
	call.abandoned = call.client.errorFromBatcher(failure)
	call.RecordFailure(failure)
	return true
}

// finishAbandoned waits for the answer to an abandoned call, and undoes it.
func (c *Client) finishAbandoned(call *clusterCall) {
	defer c.freeCall(call)
	c.freezes.Watch()
	defer c.freezes.Unwatch()
	if call.timedOut {
		call.awaitLateAnswer()
		if call.results[0].Allowed { // otherwise, the caller's error has said all there is to say
			c.giveBack(call, call.request != nil && call.request.Passes())
		}
		return
	}
	unblockClose := sync.OnceFunc(c.abandoned.Done)
	defer unblockClose()
	call.start = time.Now() // a caller with a deadline may have used up the timeout
	call.wait(context.Background())
	if call.timedOut {
		unblockClose()
		call.awaitLateAnswer()
	}
	c.giveBack(call, false)
}

// awaitLateAnswer ends a call that has timed out: with its answer, once it is known not to be applied, or after
// lateAnswerWait.
func (call *clusterCall) awaitLateAnswer() {
	timeout := timeoutError(call.client.timeout)
	for start := time.Now(); !call.Wait(context.Background(), recheckInterval); {
		if call.client.freezes.Since(start) < lateAnswerWait {
			call.StopUnlessSent(timeout)
		} else {
			call.Stop(timeout)
		}
	}
}

// giveBack undoes an abandoned call that has ended. If its request was served anyway, the tokens stay charged.
func (c *Client) giveBack(call *clusterCall, wasServed bool) {
	item, d, sent := &call.Items[0], call.results[0].Decision, call.sent
	policy := item.Policy // the retries outlive the call, which is reused
	warn := func(err error) {
		c.logger.Warn("rlstore: failed to roll back a canceled call",
			"policy", policy, "error", err)
	}
	undo := func(step func(context.Context) error) {
		_ = retry.InBackground(context.Background(), step, stillWantsDecision, warn)
	}
	refund := func(ctx context.Context) error { // the cluster decided, so it recognizes a second refund
		if d, ok := d.After(time.Since(sent)); ok {
			return c.Refund(ctx, d)
		}
		return nil
	}
	switch {
	case item.Failure != nil && item.Failure.MaybeApplied:
		warn(c.errorFromBatcher(item.Failure))
	case !d.Allowed:
	case item.Kind == wire.Reserve:
		op := wire.Op{Kind: wire.CancelReservation, Hold: &wire.HoldArgs{ID: call.hold.ID}}
		undo(func(ctx context.Context) error {
			_, err := c.submitOp(ctx, "", op)
			return err
		})
	case item.Kind == wire.Acquire:
		permit := Permit{Decision: d, c: c, id: call.hold.ID, line: lineOf(item)}
		undo(permit.Release)
		if !wasServed {
			undo(refund)
		}
	case wasServed:
	case d.Receipt != "" || item.Refundable:
		undo(refund)
	}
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
