package replica

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/raftnode/disk"
)

// A leader sends a far follower its next entries before the last ones are confirmed. The follower doesn't know: it
// handles one call after the other, and writes before it answers. See docs/decisions/0046.

const (
	// minRoundTrip is the one from which calls overlap. On a shorter one, larger calls save more than the wait costs.
	minRoundTrip = time.Millisecond
	// A round trip must also be at least this part of a call with entries. Otherwise, that mostly waits for the disk.
	minWireShare = 0.2
	// pipelineWindow is how many calls may be unanswered. Empty ones count, because a leadership transfer sends them
	// without a pause.
	pipelineWindow = 16
	// minGap is the shortest pause between two calls. Timers are no more precise.
	minGap = time.Millisecond
)

var (
	errPipelineEnds = errors.New("the follower needs no pipeline now")
	errRefused      = errors.New("the follower rejected a call")
)

// pipeline wraps the library's pipeline to one follower. The library sends from one goroutine, which also calls Close,
// and reads the answers in another. After any error, it goes on with single calls from the last entry that was
// confirmed.
//
// Workaround "stuck pipelines": the library stops reading answers at the first rejection. Its own pipeline then blocks
// the sender for good, while heartbeats go on. This one ends.
type pipeline struct {
	t     *transport
	id    raft.ServerID
	inner raft.AppendPipeline

	inFlight atomic.Int32           // calls
	isSpare  atomic.Bool            // the entries in the last answer were committed without it
	answers  chan raft.AppendFuture // not buffered, so that a call stays in flight until the library has its answer
	answered chan struct{}          // capacity 1
	ctx      context.Context        // its cause is why the pipeline has ended
	end      context.CancelCauseFunc
	closed   chan struct{}
	relaying sync.WaitGroup
}

// AppendEntriesPipeline returns a pipeline if the follower is far away. The library asks after each call that succeeds.
func (t *transport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	if t.followers.latest(id).distance() < 1 {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	inner, err := t.NetworkTransport.AppendEntriesPipeline(id, addressWithID(id, target))
	if err != nil {
		return nil, err
	}
	p := &pipeline{
		t: t, id: id, inner: inner,
		answers: make(chan raft.AppendFuture), answered: make(chan struct{}, 1), closed: make(chan struct{}),
	}
	p.ctx, p.end = context.WithCancelCause(t.ctx)
	p.relaying.Go(p.relay)
	t.pipelines.Add(1)
	return p, nil
}

// AppendEntries sends a call, and returns when it is time for the next one. The library collects entries meanwhile.
func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if err := context.Cause(p.ctx); err != nil {
		return nil, err
	}
	isFull, err := p.t.prepare(p.id, args, disk.MaxWriteBytes) // if that takes too long, smaller calls follow
	if err != nil {
		return nil, err
	}
	p.t.followers.recordCall(p.id, args)
	if p.inFlight.Add(1) > 1 {
		p.t.onOverlap()
	}
	future, err := p.inner.AppendEntries(args, resp)
	if err != nil {
		p.t.followers.recordAnswer(p.id, args, time.Time{}, resp, err)
		return nil, err
	}
	if len(args.Entries) == 0 { // it needs no sync. An error would make a leadership transfer fail
		return future, p.await(p.hasRoom, nil)
	}

	// In a pipeline, the library sends one call for each new entry, so a backlog would stay. The pipeline must not end
	// before this call is answered, or its entries would wait for the next ones.
	follower := p.t.followers.latest(p.id)
	isNear := follower.distance() < 2.0/3 // lower than at the start, because each change costs a connection
	if isFull || isNear {
		return nil, errors.Join(errPipelineEnds, p.await(p.isIdle, nil))
	}
	return future, p.pause(follower.gap())
}

// pause waits after a call with entries, until the follower is ready for more. A spare follower waits longer; see
// [pauseIfSpare]. Those that are furthest ahead are never spare, so some always get each entry at once.
func (p *pipeline) pause(gap time.Duration) error {
	start := time.Now()
	if gap >= minGap {
		_ = p.await(p.isIdle, time.After(gap)) // the last wait fails, too
	}
	if !p.isNeeded() {
		_ = p.await(p.isNeeded, time.After(sparePause-time.Since(start)))
	}
	return p.await(p.hasRoom, nil)
}

func (p *pipeline) isIdle() bool   { return p.inFlight.Load() == 0 }
func (p *pipeline) hasRoom() bool  { return p.inFlight.Load() < pipelineWindow }
func (p *pipeline) isNeeded() bool { return !p.isSpare.Load() }

// gap returns the time between two calls with entries: about as long as the follower needs for one. With less, calls
// would queue there, each for a sync of its own. Such a queue counts as well, so it drains.
func (p progress) gap() time.Duration {
	roundTrip := p.heartbeats.Get()
	return max(p.lastWrite-roundTrip, roundTrip/pipelineWindow)
}

// distance returns the round trip to a follower, as a multiple of the shortest that is worth a pipeline.
func (p progress) distance() float64 {
	return float64(p.heartbeats.Get()) / max(float64(minRoundTrip), minWireShare*float64(p.writes.Get()))
}

// await waits for answers until done returns true, or until timeout, which may be nil. It fails if the pipeline ends.
func (p *pipeline) await(done func() bool, timeout <-chan time.Time) error {
	for !done() {
		select {
		case <-p.answered:
		case <-timeout:
			return nil
		case <-p.ctx.Done():
			return context.Cause(p.ctx)
		}
	}
	return nil
}

// relay passes the answers to the library, until the first that is no success.
func (p *pipeline) relay() {
	for {
		var future raft.AppendFuture
		select {
		case future = <-p.inner.Consumer():
		case <-p.closed:
			return
		}
		err := p.check(future)
		select {
		case p.answers <- future:
		case <-p.closed:
			return
		}
		if err != nil {
			p.end(err)
			return
		}
		p.inFlight.Add(-1)
		select {
		case p.answered <- struct{}{}:
		default:
		}
	}
}

// check records an answer, and returns an error unless it is a success.
//
// Workaround "ignored errors": in a pipeline, the library only reads the response, which may be half decoded. So a call
// that has failed must not say that it has succeeded.
func (p *pipeline) check(future raft.AppendFuture) error {
	err, resp := future.Error(), future.Response()
	p.t.followers.recordAnswer(p.id, future.Request(), future.Start(), resp, err)
	if err != nil {
		*resp = raft.AppendEntriesResponse{}
		return err
	}
	if !resp.Success {
		return errRefused
	}
	if args := future.Request(); len(args.Entries) > 0 && p.t.isShard {
		p.isSpare.Store(p.t.noteStored(args) >= lastIndexOf(args))
	}
	return nil
}

// Consumer returns the answers, in the order of the calls.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

// Close drops the calls that are in flight.
func (p *pipeline) Close() error {
	p.t.pipelines.Add(-1)
	p.end(raft.ErrPipelineShutdown)
	close(p.closed)
	err := p.inner.Close()
	p.relaying.Wait()
	return err
}
