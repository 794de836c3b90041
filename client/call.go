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

// item is one operation, and the place for its result.
type item struct {
	call *call // nil once it has a result
	at   int   // index in call.out

	policy string // a name, or a JSON array of limits
	inline bool   // policy is JSON
	both   bool   // the caller gave limits and a policy, which is an error
	noHold bool   // the caller gave TTL or CancelOnExpiry for another kind of call, which is an error
	atomic bool   // it belongs to an atomic batch
	api.Op        // without its Policy
}

// maxPolicyName is the length of namespace/name, with 64 bytes each, in [api.Anonymous].
const maxPolicyName = 139

// check returns the error that the store would return for an invalid item. Without this check, one
// caller's mistake could make the store refuse a batch of many callers.
func (it *item) check() error {
	if it.MaxWait != 0 && it.Kind != api.Take {
		return refuse(api.NewProblem(api.InvalidRequest, "MaxWait is only for takes"))
	}
	if it.noHold {
		return refuse(api.NewProblem(api.InvalidRequest, "TTL and CancelOnExpiry are only for reservations and permits"))
	}
	if err := it.Op.Check(); err != nil {
		return refuseLocally(err)
	}
	if it.Kind.OnHold() {
		return nil
	}
	if it.policy == "" || it.both {
		return refuse(api.NewProblem(api.InvalidRequest, "a request needs either a policy or limits"))
	}
	if len(it.policy) > maxPolicyName && !it.inline {
		return refuse(api.NewProblem(api.UnknownPolicy, "there is no policy %.140q", it.policy))
	}
	return nil
}

// plain reports whether a take has no options except [MaxWait].
func (it *item) plain() bool {
	return it.RequestID == "" && !it.Overdraw && it.Costs == "" && !it.inline && !it.both && !it.noHold
}

// size returns an upper bound of the item's size in a batch, without the name of its policy.
func (it *item) size() int {
	n := len(it.Key) + len(it.RequestID) + len(it.Costs) + 16
	if it.Hold != nil {
		n += 32
	}
	if it.inline {
		n += len(it.policy)
	}
	return n
}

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

// calls creates calls, and applies the client's timeout to them. All these calls have the same
// timeout, so one timer is enough: it is set to the earliest deadline.
type calls struct {
	c    *Client
	pool sync.Pool // of *call; not shared with other clients, whose batches may still refer to a call

	next  atomic.Int64 // when the timer ends, by Client.now; 0 if it is not set
	mu    sync.Mutex
	timer *time.Timer
}

// new returns a call with n items. If ctx has no deadline, the client's timeout applies.
func (s *calls) new(ctx context.Context, n int) *call {
	w, _ := s.pool.Get().(*call)
	if w == nil {
		w = &call{done: make(chan struct{}, 1)}
	}
	w.mu.Lock() // failOverdue may have seen w before it was reused
	defer w.mu.Unlock()
	w.missing = n
	if n == 1 {
		w.out, w.places = w.oneOut[:], w.onePlace[:]
	} else {
		w.out, w.places = make([]BatchResult, n), make([]place, n)
	}
	if _, ok := ctx.Deadline(); !ok {
		w.deadline.Store(s.c.now() + int64(s.c.timeout))
	} else {
		w.deadline.Store(0)
	}
	return w
}

// recycle makes a call available again. Nobody may use its results any more.
func (s *calls) recycle(w *call) {
	if w.failed {
		return
	}
	w.oneOut[0], w.onePlace[0] = BatchResult{}, place{}
	w.out, w.places, w.traceparent = nil, nil, ""
	w.details, w.request, w.memory = details{}, nil, nil
	s.pool.Put(w)
}

// watch makes sure that failOverdue runs at the deadline, if it is not 0.
func (s *calls) watch(deadline int64) {
	isSet := func() bool { next := s.next.Load(); return next != 0 && next <= deadline }
	if deadline == 0 || isSet() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if isSet() || s.c.closed.Load() {
		return
	}
	s.next.Store(deadline)
	d := time.Duration(max(deadline-s.c.now(), 0))
	if s.timer == nil {
		s.timer = time.AfterFunc(d, s.failOverdue)
	} else {
		s.timer.Reset(d)
	}
}

// failOverdue fails the calls whose deadline has passed, and sets the timer for the others.
func (s *calls) failOverdue() {
	s.next.Store(0) // first, so that calls that are queued from now on set the timer again
	now, next := s.c.now(), int64(0)
	var due []*call
	for _, sender := range s.c.dir.allSenders() {
		due, next = sender.overdue(now, due, next)
	}
	cause := fmt.Errorf("no response within the client's timeout of %v: %w", s.c.timeout, context.DeadlineExceeded)
	for _, w := range due {
		w.abort(cause, now)
	}
	s.watch(next)
}

// stop stops the timer of a closed client.
func (s *calls) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer != nil {
		s.timer.Stop()
	}
}

// wait waits until every item has a result. If ctx ends first, the others fail.
func (w *call) wait(ctx context.Context) {
	select {
	case <-w.done:
	case <-ctx.Done():
		w.abort(ctx.Err(), 0)
		<-w.done
	}
}

// answer records that item i has its result in w.out. w.mu is held. The caller may reuse w after the
// last result, so do nothing with it afterwards except unlock it.
func (w *call) answer(i int) {
	w.places[i].answered = true
	if w.missing--; w.missing > 0 {
		return
	}
	if w.request == nil {
		w.done <- struct{}{}
		return
	}
	w.memory.c.running.Go(func() { w.memory.end(w) }) // later, because it needs locks that are held here
}

// abort ends the call: items without a result get an error that says whether they may have been
// applied. If now is not 0, it does nothing unless the deadline has passed.
func (w *call) abort(cause error, now int64) {
	w.mu.Lock()
	if d := w.deadline.Load(); now != 0 && (d == 0 || d > now) || w.failed || w.missing == 0 {
		w.mu.Unlock()
		return
	}
	w.failed = true // from now on, nobody else changes out and places
	w.mu.Unlock()

	errs := map[*batch]error{}
	for i, p := range w.places {
		if p.answered {
			continue
		}
		b := p.batch
		if errs[b] == nil {
			errs[b] = w.leave(b, cause)
		}
		w.out[i].Err = errs[b]
	}
	if w.request != nil {
		w.memory.end(w)
		return
	}
	w.done <- struct{}{}
}

// leave removes the call's items from a batch, and returns their error. If b is nil, they are in no
// batch and were not applied.
func (w *call) leave(b *batch, cause error) error {
	if b == nil {
		return fail(ErrUnavailable, nil, cause)
	}
	maybeApplied, lastErr := b.leave(w)
	if !errors.Is(cause, ErrClosed) {
		b.sender.recordNoAnswer(lastErr)
	}
	if maybeApplied {
		return b.sender.c.dir.fail(ErrOutcomeUnknown, lastErr, cause)
	}
	return b.sender.c.dir.fail(ErrUnavailable, lastErr, cause)
}
