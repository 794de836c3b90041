package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rlstore/rlstore/client/internal/sender"
	"github.com/rlstore/rlstore/internal/membucket"
)

// An operation takes this path to its shard:
//
//	storeCall.submit     finds its shard, and fails it if that is down    internal/directory
//	Sender.Submit        adds it to a batch                               internal/sender
//	Node.Send            makes one attempt to send the batch              internal/transport
//	storeCall.Receive    turns the result into a Decision                 decision.go
//	storeCall.takeBack   fails it or submits it again, if there is none

// storeCall gets results from the store for one caller. It lends its items to the senders of their shards, and
// submits them again if they come back unapplied. Package sender explains when that happens.
//
// Only the caller's goroutine uses a call, except that senders call Receive.
type storeCall struct {
	c       *Client
	start   time.Time
	timeout time.Duration // counted from start; see timeoutApplies
	atomic  bool
	trace   string                  // a traceparent, or ""
	lease   *membucket.StoreRequest // if not nil, it gets the results, and results only has the errors
	results []BatchResult           // by Item.Index
	extra   extraResults
	lent    int // number of parts that senders hold

	callMemory
}

// sendOne sends one item to the store and waits for the answer.
func (c *Client) sendOne(ctx context.Context, it draftItem, opts []TakeOption) (Decision, extraResults, error) {
	if len(opts) > 0 {
		it = applyOptions(it, opts)
	}
	if err := it.check(); err != nil {
		return Decision{}, extraResults{}, err
	}
	cl := c.newCall(1, nil)
	defer cl.free()
	cl.results, cl.oneResult[0] = cl.oneResult[:], BatchResult{}
	if !it.waitingSince.IsZero() {
		cl.start = it.waitingSince
	}
	cl.add(&it.Item, 0)
	cl.run(ctx, it.Kind.String())
	return cl.results[0].Decision, cl.extra, cl.results[0].Err
}

// run gets a result or an error for each item. It returns false if it could not start, for example because no
// node has ever responded. operation is for the tracer.
func (cl *storeCall) run(ctx context.Context, operation string) (started bool) {
	if tracer := cl.c.tracer; tracer != nil {
		var end func(error)
		cl.trace, end = tracer(ctx, operation, cl.items[0].Policy)
		defer func() { end(cl.firstError()) }()
	}
	if err := cl.connect(ctx); err != nil {
		cl.fail(cl.items, err)
		return false
	}
	cl.submit(cl.items, true)
	cl.wait(ctx)
	return true
}

var (
	errNoNode      = errors.New("no node is responding; calls fail immediately until one does")
	errBreakerOpen = errors.New("the shard is not responding; calls fail immediately until it is back")
)

// connect waits until the client knows the cluster.
func (cl *storeCall) connect(ctx context.Context) error {
	c := cl.c
	if err := c.checkOpen(ctx); err != nil || c.dir.Connected() {
		return err
	}
	if c.dir.Breaker.IsOpen() {
		return newError(ErrUnavailable, c.dir.RefreshError(), errNoNode)
	}
	ctx, cancel := c.untilClosed(c.withTimeoutSince(ctx, cl.start, cl.hasFailureRule()))
	defer cancel()
	if err := c.dir.Connect(ctx); ctx.Err() == nil {
		return requestError(false, err)
	}
	c.dir.Breaker.RecordFailure(cl.start, c.dir.RefreshError())
	return newError(ErrUnavailable, c.dir.RefreshError(), c.stopReason(ctx))
}

// submit lends items to the senders of their shards. With failFast, it fails those whose breaker is open. An
// atomic batch goes to the shard of its first item, which checks that it owns the others.
func (cl *storeCall) submit(items []*sender.Item, failFast bool) {
	if cl.lent == 0 {
		cl.parts = cl.parts[:0]
	}
	first, shards := len(cl.parts), make([]uint32, 0, 8)
	for _, it := range items {
		shard := cl.c.dir.Shard(it.Policy, &it.Op)
		if cl.atomic && len(shards) > 0 {
			shard = shards[0]
		}
		n := slices.Index(shards, shard)
		if n < 0 {
			n, shards = len(shards), append(shards, shard)
			cl.addPart()
		}
		p := cl.parts[first+n]
		p.Items = append(p.Items, it)
	}
	for n, p := range cl.parts[first:] {
		s := cl.c.senders.ForShard(shards[n])
		if failFast && s.Breaker.IsOpen() {
			cl.fail(p.Items, cl.c.outageError(ErrUnavailable, s.LastError(), errBreakerOpen))
			continue
		}
		cl.lent++
		s.Submit(p)
	}
}

func (c *Client) senderOf(it *sender.Item) *sender.Sender {
	return c.senders.ForShard(c.dir.Shard(it.Policy, &it.Op))
}

// recheckInterval is how often a call that has outlasted the client's timeout checks whether it applies now.
const recheckInterval = 100 * time.Millisecond

// wait waits until all parts are back. It withdraws them when ctx ends or the client's timeout passes. If ctx has
// a later deadline, the timeout applies only to takes with a failure rule. Any response may bring such a rule, so
// wait keeps checking.
func (cl *storeCall) wait(ctx context.Context) {
	deadline, hasDeadline := ctx.Deadline()
	if !hasDeadline || deadline.Sub(cl.start) > cl.timeout {
		cl.setTimer(cl.timeout - time.Since(cl.start))
		defer cl.stopTimer()
	}
	var stop error // why the parts were withdrawn
	for done := ctx.Done(); cl.lent > 0; {
		select {
		case <-done:
			stop, done = cmp.Or(stop, ctx.Err()), nil
			cl.withdraw(stop)
		case p := <-cl.returned:
			if p != nil {
				cl.takeBack(p, stop)
				continue
			}
			cl.setTimer(recheckInterval)
			if stop == nil && timeoutApplies(ctx, cl.hasFailureRule()) {
				stop = fmt.Errorf("no response within the client's timeout of %v: %w", cl.timeout, context.DeadlineExceeded)
				cl.withdraw(stop)
			}
		}
	}
}

// setTimer makes cl.returned yield nil after d. That is cheaper than waiting for another channel.
func (cl *storeCall) setTimer(d time.Duration) {
	if cl.timer == nil {
		cl.timer = time.AfterFunc(d, func() { cl.returned <- nil })
	} else {
		cl.timer.Reset(d)
	}
}

// stopTimer undoes setTimer, once all parts are back.
func (cl *storeCall) stopTimer() {
	if !cl.timer.Stop() {
		<-cl.returned
	}
}

func (cl *storeCall) hasFailureRule() bool {
	return !cl.atomic && slices.ContainsFunc(cl.items, cl.c.hasFailureRule)
}

// withdraw makes the senders return all parts at once.
func (cl *storeCall) withdraw(cause error) {
	for _, p := range cl.parts {
		p.Withdraw(cl.start, cause)
	}
}

// takeBack handles a part that a sender has returned. Items without an answer fail, or are submitted again.
// stop is nil unless the call is over.
func (cl *storeCall) takeBack(p *sender.Part, stop error) {
	cl.lent--
	var open []*sender.Item
	for _, it := range p.Items {
		if !it.Answered {
			open = append(open, it)
		}
	}
	if len(open) == 0 {
		return
	}
	if cl.c.tasks.Context().Err() != nil {
		stop = ErrClosed
	}
	switch {
	case p.MaybeApplied:
		cl.fail(open, cl.c.outageError(ErrOutcomeUnknown, p.LastErr, cmp.Or(stop, p.Reason)))
	case p.Rejection != nil:
		cl.fail(open, problemError(p.Rejection))
	case stop != nil:
		cl.fail(open, cl.c.outageError(ErrUnavailable, p.LastErr, stop))
	default:
		cl.submit(open, false)
	}
}

func (cl *storeCall) fail(items []*sender.Item, err error) {
	for _, it := range items {
		cl.results[it.Index].Err = err
	}
}

// firstError returns the first error among the results, or nil.
func (cl *storeCall) firstError() error {
	for i := range cl.results {
		if err := cl.results[i].Err; err != nil {
			return err
		}
	}
	return nil
}

// callMemory holds the buffers that later calls reuse. That saves a third of the instructions of a take.
//
// Reuse is safe because nothing refers to a call that has ended: [storeCall.wait] returns only after the senders
// have returned all parts, and the timer has stopped or its nil has been received.
type callMemory struct {
	items     []*sender.Item // they point into array
	array     []sender.Item
	parts     []*sender.Part    // its spare capacity keeps the parts of earlier calls, for reuse
	returned  chan *sender.Part // has room for a part per item, and for the timer's nil
	timer     *time.Timer       // nil until it is needed
	oneResult [1]BatchResult
}

// newCall returns a call that starts now, with room for n items.
func (c *Client) newCall(n int, results []BatchResult) *storeCall {
	cl, _ := c.calls.Get().(*storeCall)
	if cl == nil {
		cl = &storeCall{c: c}
	}
	cl.start, cl.timeout, cl.results = time.Now(), c.timeout, results
	if cap(cl.array) < n {
		cl.items, cl.array, cl.returned = make([]*sender.Item, 0, n), make([]sender.Item, 0, n), make(chan *sender.Part, n+1)
	}
	return cl
}

// maxReusedItems keeps the memory of large batches out of the pool, where any take could hold on to it.
const maxReusedItems = 64

// free allows a finished call to be reused.
func (cl *storeCall) free() {
	if cap(cl.array) <= maxReusedItems {
		cl.atomic, cl.trace, cl.lease, cl.results, cl.extra = false, "", nil, nil, extraResults{}
		cl.items, cl.array = cl.items[:0], cl.array[:0]
		cl.c.calls.Put(cl)
	}
}

// add adds a copy of an item, whose result belongs in results[index].
func (cl *storeCall) add(it *sender.Item, index int) {
	cl.array = append(cl.array, *it)
	added := &cl.array[len(cl.array)-1]
	added.Index = index
	cl.items = append(cl.items, added)
}

// addPart adds a part without items to cl.parts.
func (cl *storeCall) addPart() {
	n := len(cl.parts)
	if cl.parts = slices.Grow(cl.parts, 1)[:n+1]; cl.parts[n] == nil {
		cl.parts[n] = &sender.Part{Receiver: cl}
	}
	p := cl.parts[n]
	p.Items, p.Atomic, p.Trace, p.Return = p.Items[:0], cl.atomic, cl.trace, cl.returned
}
