package limiter

import (
	"context"
	"slices"

	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter/delivery"
)

// decide runs a batch of any origin through every step: it plans where each request is decided, sends the parts to
// their shards, resolves the requests that the shards left undecided, and assembles the reply.
func (l *Limiter) decide(ctx context.Context, b *wire.Batch, opts Options) ([]byte, error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, defaultTimeout)
		defer cancel()
	}
	if opts.origin != fromSelf { // even a removed node should report the tokens that it has spent
		if err := l.awaitPolicies(ctx, b, opts); err != nil {
			return nil, err
		}
	}
	for {
		// Look up each request's limits and shard, and decide the requests that need no shard (plan.go).
		pl, err := l.makePlan(ctx, b, opts)
		if err == nil && opts.origin == fromPeer {
			err = l.checkForwarded(pl, opts.expectedShard)
		}

		// Send the remaining requests to their shards (send.go).
		if err == nil {
			err = l.askShards(ctx, pl, opts)
		}
		if err == delivery.ErrPoolChanged { // nothing was applied, so it is safe to plan again
			continue
		} else if err != nil {
			return nil, err
		}
		if pl.usesMemory {
			l.learnReplies(pl)
		}

		// Resolve the requests that the shards left undecided, either because of an outage (unavailable.go) or because
		// their keys have moved (pool_change.go).
		l.applyFallbacks(pl)
		l.planAgain(ctx, pl, opts)

		// Assemble the results in request order (reply.go).
		reply, err := pl.reply(opts)
		if err != nil {
			return nil, err
		}
		if b.Atomic {
			l.noteAtomic(pl)
		}
		if pl.usesMemory && pl.wasInterrupted(ctx) {
			l.memory.NoteUnheard(b, reply)
		}
		l.rememberDenials(pl, reply)
		return pl.attachPolicyLimits(reply), nil
	}
}

// origin identifies where a batch comes from. [Limiter.makePlan] describes how that affects the plan.
type origin uint8

const (
	fromAPI     origin = iota // an HTTP request
	fromAdapter               // Envoy or a Redis client
	fromPeer                  // forwarded by another node
	fromSelf                  // lease requests and probes
)

func (o origin) isCaller() bool { return o == fromAPI || o == fromAdapter }

func (o Options) forDelivery() delivery.Options {
	opts := delivery.Options{NoForward: o.NoForward}
	switch o.origin {
	case fromPeer:
		opts.Origin = delivery.FromPeer
	case fromSelf:
		opts.Origin = delivery.FromSelf
	}
	return opts
}

// DoForwarded decides a batch that another node forwarded to this one as the leader of shard. It validates the batch
// like any other, against this node's own catalog. It returns [api.NotLeader] if this node doesn't lead shard or if a
// key belongs to another shard, so a batch is never forwarded twice. The caller must not reuse the memory of batch.
func (l *Limiter) DoForwarded(ctx context.Context, shard uint32, batch []byte) ([]byte, error) {
	b, err := wire.DecodeForwarded(batch)
	if err != nil {
		return nil, err
	}
	return l.decide(ctx, b, Options{NoForward: true, origin: fromPeer, expectedShard: shard})
}

func (l *Limiter) checkForwarded(pl *plan, shard uint32) error {
	isElsewhere := func(part *batchPart) bool { return part.Shard != shard }
	if !l.shards.Leader(shard).Local || slices.ContainsFunc(pl.parts, isElsewhere) {
		return l.delivery.NotLeader(shard)
	}
	return nil
}
