package batcher

import (
	"cmp"
	"context"
	"errors"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/whole"
	"github.com/rlstore/rlstore/internal/wire"
)

// ProbeOp returns an operation that renews a permit that doesn't exist. That changes nothing and needs no policy, but
// only the shard can answer it.
func ProbeOp(c Cluster, shard uint32) wire.Op {
	op := wire.Op{Kind: wire.RenewPermit, Hold: &wire.HoldArgs{ID: wire.RandomHoldID(""), TTLMS: 1}}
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
	item := &Item{Request: whole.Request{Op: ProbeOp(s.senders.Cluster, s.shard)}}
	p := &part{call: &Call{Receive: func(*Item, whole.Response) {}}, items: []*Item{item}, ops: 1}
	ctx, cancel := context.WithTimeout(s.senders.Tasks.Context(), backgroundTimeout)
	defer cancel()
	b := &batch{cancel: cancel}
	b.add(p, item.Size())
	s.encode(b, wire.Session{})
	if refusal, stopErr := s.send(ctx, b); item.answered || refusal != nil || errors.Is(stopErr, errMoved) {
		return nil
	}
	return cmp.Or(p.failure.LastErr, context.DeadlineExceeded)
}
