package batcher

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/breaker"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/util/connerr"
	"github.com/rlstore/rlstore/internal/wire"
)

// probeOf returns an operation that renews a permit that doesn't exist. That changes nothing and needs no policy, but
// only the slot's shard can answer it.
func probeOf(slot uint16) wire.Op {
	return wire.Op{Kind: wire.RenewPermit, Hold: &wire.HoldArgs{ID: wire.RandomHoldID("").WithSlot(slot), TTLMS: 1}}
}

// ProbeOp returns an operation that fails in a shard, and changes nothing.
func ProbeOp(c Cluster, shard uint32) wire.Op {
	op := probeOf(0)
	for slot := range uint16(api.Slots) {
		op.Hold.ID = op.Hold.ID.WithSlot(slot)
		if c.Shard("", &op) == shard {
			break
		}
	}
	return op
}

// probe returns an error if the shard doesn't answer. It bypasses the queue, because the batches there may be stuck for
// reasons of their own.
func (s *Sender) probe() error {
	err := s.probeOnce()
	if err == errMoved { // perhaps to a new cluster, which may not serve either
		err = s.probeOnce()
	}
	if err == errMoved { // the shard is gone
		return nil
	}
	return err
}

func (s *Sender) probeOnce() error {
	b := newProbe(ProbeOp(s.senders.Cluster, s.shard), 1)
	p := b.parts[0]
	if s.senders.ProbePolicy != nil {
		b.probedPolicy = s.senders.ProbePolicy()
	}
	s.encode(b, wire.Session{})
	rejection, stopErr := s.sendProbe(s.senders.Tasks.Context(), b)
	if p.items[0].answered || rejection != nil {
		return nil
	}
	if errors.Is(stopErr, errMoved) {
		return errMoved
	}
	return cmp.Or(p.failure.LastErr, context.DeadlineExceeded)
}

// newProbe returns a batch that has op n times, and no caller.
func newProbe(op wire.Op, n int) *batch {
	p := &part{call: &Call{Receive: func(*Item, multibudget.Response) {}, returned: make(chan *part, 1)}, ops: n}
	for range n {
		p.items = append(p.items, &Item{Request: multibudget.Request{Op: op}})
	}
	b := &batch{isProbe: true}
	b.add(p, n*p.items[0].Size())
	return b
}

func (s *Sender) sendProbe(ctx context.Context, b *batch) (rejection *api.Problem, stopErr error) {
	ctx, b.cancel = context.WithTimeout(ctx, backgroundTimeout)
	defer b.cancel()
	return s.send(ctx, b, s.senders.RetryFor)
}

// failoverTime is how long probes are retried as quickly as other batches. By then, there is usually a new leader.
const failoverTime = time.Second

// silence returns for how long the shard has been failing, if that should slow down retries.
func (s *Sender) silence() time.Duration {
	if s.senders.HasHealthyNode == nil {
		return 0
	}
	return s.Breaker.Silence()
}

// probePause returns the time before a probe that has failed with err is retried, in a long outage.
func (s *Sender) probePause(b *batch, err error) time.Duration {
	// This can't spin, because each node that doesn't respond is unhealthy for a while.
	if errors.As(err, new(*connerr.NoResponseError)) && s.senders.HasHealthyNode() {
		return 0
	}
	// One quick retry follows a redirect, or may reach another node behind a load balancer.
	b.wasHurried = !b.wasHurried && api.AsProblem(err).Code != api.NoLeader
	if b.wasHurried {
		return 0
	}
	return breaker.ProbeInterval()
}
