package limiter

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter/delivery"
)

const (
	// defaultTimeout is for callers whose context has no deadline. It is long enough for a few elections.
	defaultTimeout = 5 * time.Second
	// queueUnitsPerCPU is the size of a forwarding queue, per CPU. This many small requests keep a CPU busy during disk
	// waits; more would delay other callers.
	queueUnitsPerCPU = 32
	// syncTimeout is for lease requests and syncs. They need their replies even if commits are slow.
	syncTimeout = 5 * time.Second
)

// askShards gives each part of a plan its outcome. It fails only for a batch that must stay whole.
func (l *Limiter) askShards(ctx context.Context, pl *plan, opts Options) (err error) {
	for parts := pl.parts; len(parts) > 0; {
		l.sendParts(ctx, parts, opts)
		if parts, err = pl.reroute(l.catalog); err != nil {
			return err
		}
	}
	hasMoved := func(part *batchPart) bool { return part.err == delivery.ErrPoolChanged }
	if pl.mustStayWhole() && slices.ContainsFunc(pl.parts, hasMoved) {
		return delivery.ErrPoolChanged
	}
	return nil
}

// sendParts sends parts to all shards at the same time. Parts with the same destination go one after the other, so
// that the operations on a key keep their order.
func (l *Limiter) sendParts(ctx context.Context, parts []*batchPart, opts Options) {
	if len(parts) == 1 {
		l.sendPart(ctx, parts[0], opts)
		return
	}
	queues := map[delivery.Destination][]*batchPart{}
	for _, part := range parts {
		queues[part.Destination] = append(queues[part.Destination], part)
	}
	var wg sync.WaitGroup
	for _, queue := range queues {
		wg.Go(func() {
			for _, part := range queue {
				l.sendPart(ctx, part, opts)
			}
		})
	}
	wg.Wait()
}

// sendPart sends a part to its shard and stores the outcome in it.
func (l *Limiter) sendPart(ctx context.Context, part *batchPart, opts Options) {
	defer func() { // it may run in a goroutine of its own
		if p := l.asProblem(recover()); p != nil {
			part.err = p
		}
	}()
	var err error
	if part.HasFallback {
		part.reply, err = l.sendWithBreaker(ctx, part, opts)
	} else {
		part.reply, err = l.delivery.Send(ctx, &part.Part, opts.forDelivery())
	}
	if err == nil && part.Batch.Atomic {
		err = atomicError(part.reply)
	}
	if err != nil {
		part.err = api.AsProblem(err)
		return
	}
	wasResent := part.Unknown != nil && !part.Batch.Recall // a recall only finds the caller's earlier attempts
	if wasResent && opts.origin != fromSelf && l.recorder != nil {
		l.recorder.Resent(part.Batch, part.reply)
	}
}

// atomicError returns the error of an atomic batch that the shard rejected. The first result has the batch's first
// error.
func atomicError(reply []byte) error {
	var res wire.Result
	r, err := wire.DecodeReply(reply)
	if err == nil {
		_, err = r.Next(&res)
	}
	switch {
	case err != nil:
		return malformedReply(err)
	case res.Status == wire.StatusError:
		return res.Problem()
	}
	return nil
}

// beforeCommit and afterCommit watch the load of the shards that this node leads.
func (l *Limiter) beforeCommit(part *delivery.Part) (start time.Duration) {
	if slices.ContainsFunc(part.Sets, isAuto) && l.shards.QueueLength(part.Shard)+part.Batch.N >= busyQueueLength {
		l.promoted.countTakes(l.clock.Now(), part)
	}
	return l.clock.Now()
}

func (l *Limiter) afterCommit(part *delivery.Part, start time.Duration, reply []byte) {
	if reply != nil && l.recorder != nil {
		l.recorder.Committed(part.Batch, part.Sets, reply)
	}
	if shouldSample(part) {
		l.load.sample(part, start, l.clock.Now())
	}
}
