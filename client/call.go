package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/lease"
)

// call is a caller that waits for the results of its items.
//
// Calls are reused, so that a take allocates almost nothing. A failed call is not reused, because a
// batch in flight may still refer to it.
type call struct {
	done        chan struct{} // signaled once every item has a result
	deadline    atomic.Int64  // in Client.now time; 0 unless the client's timeout applies
	traceparent string        // "" without a tracer

	mu      sync.Mutex
	failed  bool          // the call was aborted, and accepts no more results
	missing int           // items without a result
	results []BatchResult // belongs to the caller after done
	states  []itemState   // one per item
	refusal error         // why the store last refused an item that is being retried

	extra extraResults

	request *lease.Request // if not nil, it receives the results, and no caller is waiting
	memory  *memory        // the sender of request

	oneResult [1]BatchResult // backing arrays, so that a call with one item doesn't allocate
	oneState  [1]itemState
}

// extraResults are results of single operations that are not part of a [Decision].
type extraResults struct {
	refunded int64
	hold     api.HoldOutcome
}

// itemState tracks one item of a call.
type itemState struct {
	answered bool   // it has a result
	batch    *batch // nil while the item is in no batch; it has not been applied then
}

// callPool creates calls, and applies the client's timeout to them. All these calls have the same
// timeout, so one timer is enough: it is set to the earliest deadline.
type callPool struct {
	c    *Client
	pool sync.Pool // of *call; not shared with other clients, whose batches may still refer to a call

	next  atomic.Int64 // when the timer fires, in Client.now time; 0 if it is not set
	mu    sync.Mutex
	timer *time.Timer
}

// new returns a call with n items. If ctx has no deadline, the client's timeout applies.
func (p *callPool) new(ctx context.Context, n int) *call {
	cl, _ := p.pool.Get().(*call)
	if cl == nil {
		cl = &call{done: make(chan struct{}, 1)}
	}
	cl.mu.Lock() // failOverdue may have seen cl before it was reused
	defer cl.mu.Unlock()
	cl.missing = n
	if n == 1 {
		cl.results, cl.states = cl.oneResult[:], cl.oneState[:]
	} else {
		cl.results, cl.states = make([]BatchResult, n), make([]itemState, n)
	}
	if _, ok := ctx.Deadline(); !ok {
		cl.deadline.Store(p.c.deadline())
	} else {
		cl.deadline.Store(0)
	}
	return cl
}

// recycle returns a call to the pool. Its results must not be used afterwards.
func (p *callPool) recycle(cl *call) {
	if cl.failed {
		return
	}
	cl.oneResult[0], cl.oneState[0] = BatchResult{}, itemState{}
	cl.results, cl.states, cl.refusal, cl.traceparent = nil, nil, nil, ""
	cl.extra, cl.request, cl.memory = extraResults{}, nil, nil
	p.pool.Put(cl)
}

// watch makes sure that failOverdue runs at the deadline, if it is not 0.
func (p *callPool) watch(deadline int64) {
	isSet := func() bool { next := p.next.Load(); return next != 0 && next <= deadline }
	if deadline == 0 || isSet() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if isSet() || p.c.closed.Load() {
		return
	}
	p.next.Store(deadline)
	d := time.Duration(max(deadline-p.c.now(), 0))
	if p.timer == nil {
		p.timer = time.AfterFunc(d, p.failOverdue)
	} else {
		p.timer.Reset(d)
	}
}

// failOverdue fails the calls whose deadline has passed, and sets the timer for the others.
func (p *callPool) failOverdue() {
	p.next.Store(0) // first, so that calls that are queued from now on set the timer again
	now, next := p.c.now(), int64(0)
	cause := fmt.Errorf("no response within the client's timeout of %v: %w", p.c.timeout, context.DeadlineExceeded)
	for _, s := range p.c.dir.allSenders() {
		for _, cl := range s.waitingCalls() {
			cl.mu.Lock() // so that cl is not reused between the check and the abort
			if d := cl.deadline.Load(); d != 0 && d <= now {
				cl.abortAndUnlock(cause)
			} else {
				cl.mu.Unlock()
				next = earliest(next, d)
			}
		}
	}
	p.watch(next)
}

// earliest returns the earlier of two deadlines. 0 means none.
func earliest(a, b int64) int64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// stop stops the timer of a closed client.
func (p *callPool) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.timer != nil {
		p.timer.Stop()
	}
}

// wait waits until every item has a result. If ctx ends first, the remaining items fail.
func (cl *call) wait(ctx context.Context) {
	select {
	case <-cl.done:
	case <-ctx.Done():
		cl.abort(ctx.Err())
		<-cl.done
	}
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
	if cl.missing > 0 {
		return
	}
	if cl.request == nil {
		cl.done <- struct{}{}
		return
	}
	cl.memory.c.running.Go(func() { cl.memory.end(cl) }) // in a goroutine, because it needs locks that are held here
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
	cl.abortAndUnlock(cause)
}

// abortAndUnlock is like abort, for callers that hold cl.mu.
func (cl *call) abortAndUnlock(cause error) {
	if cl.failed || cl.missing == 0 {
		cl.mu.Unlock()
		return
	}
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
	if cl.request != nil {
		cl.memory.end(cl)
		return
	}
	cl.done <- struct{}{}
}

// leave removes the call's items from a batch, and returns their error. If b is nil, they are in no
// batch and were not applied.
func (cl *call) leave(b *batch, cause error) error {
	if b == nil {
		return newError(ErrUnavailable, cl.refusal, cause)
	}
	maybeApplied, lastErr := b.leave(cl)
	if !errors.Is(cause, ErrClosed) {
		b.sender.recordNoAnswer(lastErr)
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
