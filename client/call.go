package client

import (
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
	done        chan struct{} // gets one element when all items have a result
	deadline    atomic.Int64  // set if the client's timeout applies; by Client.now
	traceparent string        // "" without a tracer

	mu      sync.Mutex
	failed  bool          // it takes no more results
	missing int           // items without a result
	out     []BatchResult // belongs to the caller after done
	places  []place       // of the items

	details

	request *lease.Request // if not nil, nobody waits, and the results go to this
	memory  *memory        // that has sent request

	oneOut   [1]BatchResult
	onePlace [1]place
}

// details are results of single operations that are not part of a [Decision].
type details struct {
	refunded int64
	hold     api.HoldOutcome
}

// place says where an item of a call is.
type place struct {
	answered bool   // it has a result
	batch    *batch // that has the item; nil if it was certainly not applied
}

// callPool creates calls, and applies the client's timeout to them. All these calls have the same
// timeout, so one timer is enough: it is set to the earliest deadline.
type callPool struct {
	c    *Client
	pool sync.Pool // of *call; not shared with other clients, whose batches may still refer to a call

	next  atomic.Int64 // when the timer ends, by Client.now; 0 if it is not set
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
		cl.out, cl.places = cl.oneOut[:], cl.onePlace[:]
	} else {
		cl.out, cl.places = make([]BatchResult, n), make([]place, n)
	}
	if _, ok := ctx.Deadline(); !ok {
		cl.deadline.Store(p.c.now() + int64(p.c.timeout))
	} else {
		cl.deadline.Store(0)
	}
	return cl
}

// recycle makes a call available again. Nobody may use its results any more.
func (p *callPool) recycle(cl *call) {
	if cl.failed {
		return
	}
	cl.oneOut[0], cl.onePlace[0] = BatchResult{}, place{}
	cl.out, cl.places, cl.traceparent = nil, nil, ""
	cl.details, cl.request, cl.memory = details{}, nil, nil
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
	var due []*call
	for _, sender := range p.c.dir.allSenders() {
		due, next = sender.overdue(now, due, next)
	}
	cause := fmt.Errorf("no response within the client's timeout of %v: %w", p.c.timeout, context.DeadlineExceeded)
	for _, cl := range due {
		cl.abort(cause, now)
	}
	p.watch(next)
}

// stop stops the timer of a closed client.
func (p *callPool) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.timer != nil {
		p.timer.Stop()
	}
}

// wait waits until every item has a result. If ctx ends first, the others fail.
func (cl *call) wait(ctx context.Context) {
	select {
	case <-cl.done:
	case <-ctx.Done():
		cl.abort(ctx.Err(), 0)
		<-cl.done
	}
}

// answer records that item i has its result in cl.out. cl.mu is held. The caller may reuse cl after the
// last result, so do nothing with it afterwards except unlock it.
func (cl *call) answer(i int) {
	cl.places[i].answered = true
	cl.missing--
	if cl.missing > 0 {
		return
	}
	if cl.request == nil {
		cl.done <- struct{}{}
		return
	}
	cl.memory.c.running.Go(func() { cl.memory.end(cl) }) // later, because it needs locks that are held here
}

// abort ends the call: items without a result get an error that says whether they may have been
// applied. If now is not 0, it does nothing unless the deadline has passed.
func (cl *call) abort(cause error, now int64) {
	cl.mu.Lock()
	if d := cl.deadline.Load(); now != 0 && (d == 0 || d > now) || cl.failed || cl.missing == 0 {
		cl.mu.Unlock()
		return
	}
	cl.failed = true // from now on, nobody else changes out and places
	cl.mu.Unlock()

	errs := map[*batch]error{}
	for i, p := range cl.places {
		if p.answered {
			continue
		}
		b := p.batch
		if errs[b] == nil {
			errs[b] = cl.leave(b, cause)
		}
		cl.out[i].Err = errs[b]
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
		return newError(ErrUnavailable, nil, cause)
	}
	maybeApplied, lastErr := b.leave(cl)
	if !errors.Is(cause, ErrClosed) {
		b.sender.recordNoAnswer(lastErr)
	}
	if maybeApplied {
		return b.sender.c.dir.newError(ErrOutcomeUnknown, lastErr, cause)
	}
	return b.sender.c.dir.newError(ErrUnavailable, lastErr, cause)
}
