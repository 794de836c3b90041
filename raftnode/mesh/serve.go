package mesh

import (
	"bufio"
	"context"
	"encoding/json"
	"net"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/api"
)

const (
	// maxInFlightBytes limits the calls in progress on one connection. Further calls are rejected as
	// overloaded. The calling node applies lower limits to its clients, so no single client can reach
	// this one.
	maxInFlightBytes = 256 << 20
	// minCallBytes is the minimum size charged for a call, which limits a connection to 16,384
	// calls in progress.
	minCallBytes = 16 << 10
)

// Handler answers one call. from is the calling node; its ClusterID is "" if that node is
// not in a cluster yet. Most handlers answer such a node, too, because only certificates keep
// strangers out. ctx ends when the caller gives up, the connection breaks or the port closes. The handler may keep
// payload.
//
// A returned error reaches the caller as an [api.Problem] with the same code and outcome.
type Handler func(ctx context.Context, from Identity, payload []byte) ([]byte, error)

// Handlers maps methods, 0 to 125, to their handlers.
type Handlers map[uint8]Handler

// serveCalls answers calls on one connection until it closes, then waits for their handlers to return.
func (p *Port) serveCalls(c net.Conn, from Identity) {
	ctx, cancel := context.WithCancel(p.ctx)
	out := newFrameWriter(c)
	var tasks sync.WaitGroup
	tasks.Go(func() { out.run(ctx.Done()) })
	p.readCalls(ctx, c, from, out, &tasks)
	cancel()
	c.Close()
	if p.cfg.OnDisconnect != nil {
		p.spawn(func() { p.cfg.OnDisconnect(p.ctx, from.MemberID) })
	}
	tasks.Wait()
}

// readCalls starts a handler for each incoming call. It returns when the connection must be closed.
func (p *Port) readCalls(ctx context.Context, c net.Conn, from Identity, out *frameWriter, tasks *sync.WaitGroup) {
	serving := semaphore.NewWeighted(maxInFlightBytes)
	var cancels sync.Map // cancel functions of the calls in progress, by id
	r := bufio.NewReaderSize(c, 64<<10)
	for {
		c.SetReadDeadline(time.Time{}) // an idle connection stays open
		if _, err := r.Peek(1); err != nil {
			return
		}
		c.SetReadDeadline(time.Now().Add(frameTimeout))
		f, err := readFrame(r)
		if err != nil || f.method&replyBit != 0 {
			return
		}
		if inDifferentClusters(p.cfg.Self(), from) {
			return // this node has joined another cluster since the handshake
		}
		reply := frame{id: f.id, method: f.method | replyBit}
		size := max(int64(len(f.payload)), minCallBytes)
		switch {
		case f.method == methodPing:
			reply.payload = f.payload
		case f.method == methodCancel:
			if cancel, ok := cancels.Load(f.id); ok {
				cancel.(context.CancelFunc)()
			}
			continue
		case p.handlers[f.method] == nil:
			reply.setResult(nil, api.NewProblem(api.NotFound, "this node has no method %d", f.method))
		case !serving.TryAcquire(size):
			reply.status = replyOverloaded
		default:
			ctx, cancel := context.WithCancel(ctx)
			cancels.Store(f.id, cancel)
			tasks.Go(func() {
				defer serving.Release(size)
				defer cancels.Delete(f.id)
				defer cancel()
				reply.setResult(p.handlers[f.method](ctx, from, f.payload))
				if !out.send(reply) {
					c.Close()
				}
			})
			continue
		}
		if !out.send(reply) {
			return // the peer does not read its replies
		}
	}
}

// setResult stores a handler's result in a reply.
func (f *frame) setResult(payload []byte, err error) {
	if len(payload) > maxPayload {
		err = api.NewProblem(api.Internal, "the reply is %d bytes; the limit is %d", len(payload), maxPayload)
	}
	if err != nil {
		p := api.AsProblem(err)
		f.status = replyProblem
		payload, _ = json.Marshal(problemFrame{p, int64(p.RetryAfter)}) // strings and numbers always marshal
	}
	f.payload = payload
}
