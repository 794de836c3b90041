package server

import (
	"bytes"
	"context"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/limiter"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/tracing"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/raftnode/member"
)

// members implements httpapi.Members.
type members struct {
	*raftnode.Node
	limiter *limiter.Limiter
}

// Drain hands over the node's leaderships. It also returns its leases, because the node
// will probably be stopped.
func (m members) Drain(ctx context.Context) error {
	if err := m.Node.Drain(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, returnLeasesTimeout)
	defer cancel()
	m.limiter.StopLeasing(ctx)
	return nil
}

// nodeShards implements limiter.Shards.
type nodeShards struct{ *group.Router }

func (s nodeShards) Leader(shard uint32) limiter.Leader {
	m, local, known := s.Router.Leader(shard)
	l := limiter.Leader{ID: string(m.ID), HTTP: m.HTTP, Local: local, Known: known}
	if !known {
		l.LeaderlessFor = s.Leaderless(shard)
	}
	return l
}

func (s nodeShards) Forward(ctx context.Context, id string, shard uint32, batch []byte) ([]byte, error) {
	return s.Router.Forward(ctx, member.ID(id), shard, withTraceParents(ctx, batch))
}

func (s nodeShards) Submit(shard uint32, p *limiter.Proposal) { s.Router.Submit(shard, p) }

// catalog implements limiter.Catalog.
type catalog struct{ *raftnode.Node }

func (c catalog) Policy(name string) (*policy.LimitSet, bool) { return c.Catalog().Policy(name) }
func (c catalog) Route(slot uint16) uint32                    { return c.Catalog().Route(slot) }
func (c catalog) Removed() bool                               { return c.RemovalRecorded() }
func (c catalog) SlotMapVersion() uint64                      { return c.Catalog().SlotMapVersion() }

// tracedMark is the first byte of a forwarded batch that carries trace context. The trace parents follow,
// then the batch. A plain batch never starts with this byte.
const tracedMark = 0

// withTraceParents adds the current traces to a batch that goes to another node.
func withTraceParents(ctx context.Context, batch []byte) []byte {
	if parents := tracing.From(ctx).Parents(); parents != "" {
		return append(wire.AppendString([]byte{tracedMark}, parents), batch...)
	}
	return batch
}

// decideForwarded decides a batch from [withTraceParents].
func (s *Server) decideForwarded(ctx context.Context, shard uint32, batch []byte) ([]byte, error) {
	batch, traced := bytes.CutPrefix(batch, []byte{tracedMark})
	if !traced {
		return s.limiter.DoForwarded(ctx, shard, batch)
	}
	r := wire.NewReader(batch)
	parents := r.Text()
	if r.Err() != nil {
		return nil, api.NewProblem(api.InvalidRequest, "the traces of a forwarded batch are malformed")
	}
	ctx, spans := tracing.Serve(ctx, s.tracer, "leader", parents)
	reply, err := s.limiter.DoForwarded(ctx, shard, r.Rest())
	spans.End(err)
	return reply, err
}
