package limiter

import (
	"context"
	"time"

	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/pipeline/breaker"
	"github.com/rlstore/rlstore/internal/wire"
)

// newSenders returns the senders for the node's own lease requests, syncs and probes.
func (l *Limiter) newSenders() *batcher.Senders {
	return &batcher.Senders{
		Cluster: loopback{l}, Tasks: l.tasks,
		MaxInFlight: 2, // so that one stuck batch holds up no other keys
		// If a sender gives up, any leases that the batch obtained expire, and the tokens that it reported as
		// spent may be charged twice.
		RetryFor: 2 * time.Minute,
	}
}

// loopback implements [batcher.Cluster]. It passes the node's own batches through its limiter.
//
// The sender sees the limiter's short retries as one attempt, just as the Go client does. So there are two
// retry loops: the limiter's loop runs for seconds, inside the sender's loop, which runs for minutes.
type loopback struct{ limiter *Limiter }

func (lb loopback) Shard(policy string, op *wire.Op) uint32 {
	return lb.limiter.catalog.Route(lb.Home(policy, op).Slot)
}

func (lb loopback) Home(policy string, op *wire.Op) batcher.Home {
	if op.Kind.ActsOnHold() {
		return batcher.Home{Slot: op.Hold.ID.Slot()}
	}
	return batcher.Home{Slot: lb.limiter.slotOf(policy, op.Key)}
}

func (lb loopback) Send(ctx context.Context, shard uint32, r batcher.Request) (*wire.Reply, error) {
	b, err := wire.DecodeBatch(r.Body)
	if err != nil {
		return nil, err
	}
	if !r.Begin() {
		return nil, batcher.ErrStopped
	}
	start, timeout := time.Now(), syncTimeout
	if b.Session.Seq == 0 { // a probe asks whether takes would get an answer in time
		timeout = shardTimeout
	}
	attempt, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	reply, err := lb.limiter.decide(attempt, b, Options{origin: fromSelf})
	if err == nil {
		return wire.DecodeReply(reply)
	}
	if breaker.IsOutage(err) && ctx.Err() == nil {
		lb.limiter.senders.ForShard(shard).Breaker.RecordFailure(start, err)
	}
	return nil, err
}

// Reroute does nothing, because each attempt goes to the current leader.
func (loopback) Reroute(context.Context, uint32, error, bool) {}

func (lb loopback) NewBreaker(shard uint32, probe func() error) *breaker.Breaker {
	logger := lb.limiter.logger.With("shard", shard)
	return breaker.New(lb.limiter.tasks, breaker.Config{
		Delay: shardTimeout / 2,
		Now:   lb.limiter.clock.Now,
		Probe: probe,
		OnOpen: func(cause error) {
			logger.Warn("a shard is not responding; each policy's on_unavailable decides its takes", "error", cause)
		},
		OnClose: func() { logger.Info("a shard is responding again") },
	})
}
