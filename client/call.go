package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// call is a caller that waits for the results of its items.
//
// Calls are reused, so that a take allocates almost nothing. A failed call is not reused, because a
// batch in flight may still refer to it.
type call struct {
	c           *Client
	done        chan struct{}      // signaled once every item has a result
	traceparent string             // "" without a tracer
	request     *membucket.Request // if not nil, it receives the results

	mu      sync.Mutex
	start   time.Time
	timeout time.Duration // counted from start; 0 if only the caller's context applies
	timer   *time.Timer
	timing  bool          // timer has been started
	failed  bool          // the call was aborted, and accepts no more results
	missing int           // items without a result
	results []BatchResult // belongs to the caller after done
	states  []itemState   // one per item
	refusal error         // why the store last refused an item that is being retried
	extra   extraResults

	oneResult [1]BatchResult // backing arrays, so that a call with one item doesn't allocate
	oneState  [1]itemState
	oneItem   [1]item
}

// extraResults are results of single operations that are not part of a [Decision].
type extraResults struct {
	refunded int64
	hold     wire.HoldOutcome
}

// itemState tracks one item of a call.
type itemState struct {
	answered bool   // it has a result
	batch    *batch // nil while the item is in no batch; in that case, it has not been applied
}

// newCall returns a call with n items.
func (c *Client) newCall(n int, timeout time.Duration) *call {
	cl, _ := c.calls.Get().(*call)
	if cl == nil || c.closed.Load() { // Close may abort a recycled call
		cl = &call{c: c, done: make(chan struct{}, 1)}
	}
	cl.mu.Lock() // Close may have seen cl before it was reused
	defer cl.mu.Unlock()
	cl.missing, cl.start, cl.timeout = n, time.Now(), timeout
	if n == 1 {
		cl.results, cl.states = cl.oneResult[:], cl.oneState[:]
	} else {
		cl.results, cl.states = make([]BatchResult, n), make([]itemState, n)
	}
	return cl
}

// recycle returns a call to the pool. Its results must not be used afterwards.
func (cl *call) recycle() {
	if cl.failed || cl.timing { // see stopTimer
		return
	}
	cl.oneResult[0], cl.oneState[0], cl.oneItem[0] = BatchResult{}, itemState{}, item{}
	cl.results, cl.states, cl.refusal, cl.traceparent = nil, nil, nil, ""
	cl.extra, cl.request = extraResults{}, nil
	cl.c.calls.Put(cl)
}

// startTimer makes the call fail at cl.start plus timeout. It does nothing if timeout is 0 or the timer is
// already running. cl.mu is held.
func (cl *call) startTimer(timeout time.Duration) {
	if timeout == 0 || cl.timing || cl.failed {
		return
	}
	cl.timing = true
	timeout -= time.Since(cl.start)
	if cl.timer != nil {
		cl.timer.Reset(timeout)
		return
	}
	cl.timer = time.AfterFunc(timeout, func() {
		cl.abort(fmt.Errorf("no response within the client's timeout of %v: %w", cl.c.timeout, context.DeadlineExceeded))
	})
}

// stopTimer undoes startTimer. If the timer has just fired, timing stays set, so that the timer can't abort the
// call's next user. cl.mu is held.
func (cl *call) stopTimer() { cl.timing = cl.timing && !cl.timer.Stop() }

// wait waits until every item has a result. If ctx ends first, the remaining items fail.
func (cl *call) wait(ctx context.Context) {
	select {
	case <-cl.done:
	case <-ctx.Done():
		cl.abort(ctx.Err())
		<-cl.done
	}
}

// firstError returns the first error among the results, or nil. The call is done.
func (cl *call) firstError() error {
	for i := range cl.results {
		if err := cl.results[i].Err; err != nil {
			return err
		}
	}
	return nil
}

// answerEarly records that item i needs no answer from the store. No item of the call is queued yet.
func (cl *call) answerEarly(i int, err error) {
	cl.results[i].Err, cl.states[i].answered = err, true
	cl.missing--
}

// markAnswered records that item i has its result in cl.results. cl.mu is held. The caller may reuse cl after the
// last result, so do nothing with it afterwards except unlock it.
func (cl *call) markAnswered(i int) {
	cl.states[i].answered = true
	cl.missing--
	if cl.missing == 0 {
		cl.stopTimer()
		cl.finish()
	}
}

// finish passes the results to whoever is waiting for them.
func (cl *call) finish() {
	if cl.request != nil {
		go cl.endLeaseRequest()
		return
	}
	cl.done <- struct{}{}
}

// detach records that item i has left its batch without being applied. refusal may be nil.
func (cl *call) detach(i int, refusal *api.Problem) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.failed {
		return
	}
	cl.states[i].batch = nil
	if refusal != nil {
		cl.refusal = refusal
	}
}

// abort ends the call: items without a result get an error that says whether they may have been applied.
func (cl *call) abort(cause error) {
	cl.mu.Lock()
	if cl.failed || cl.missing == 0 {
		cl.mu.Unlock()
		return
	}
	cl.stopTimer()
	cl.failed = true // from now on, nobody else changes results and states
	cl.mu.Unlock()

	errs := map[*batch]error{}
	for i, p := range cl.states {
		if p.answered {
			continue
		}
		b := p.batch
		if errs[b] == nil {
			errs[b] = cl.leave(b, cause)
		}
		cl.results[i].Err = errs[b]
	}
	cl.finish()
}

// leave removes the call's items from a batch, and returns their error. If b is nil, they are in no
// batch and were not applied.
func (cl *call) leave(b *batch, cause error) error {
	if b == nil {
		return newError(ErrUnavailable, cl.refusal, cause)
	}
	maybeApplied, lastErr := b.leave(cl)
	if !errors.Is(cause, ErrClosed) {
		b.sender.breaker.RecordFailure(cl.start, cmp.Or(lastErr, cause))
	}
	if maybeApplied {
		return b.sender.c.dir.outageError(ErrOutcomeUnknown, lastErr, cause)
	}
	return b.sender.c.dir.outageError(ErrUnavailable, lastErr, cause)
}

// failAll gives all items without an answer the same error.
func failAll(items []item, err error) {
	for i := range items {
		cl := items[i].call
		if cl == nil {
			continue
		}
		cl.mu.Lock()
		if !cl.failed {
			cl.results[items[i].index].Err = err
			cl.markAnswered(items[i].index)
		}
		cl.mu.Unlock()
	}
}
