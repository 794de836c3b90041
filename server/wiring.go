package server

import (
	"context"
	"encoding/json"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/observe/tracing"
	"github.com/rlstore/rlstore/raftnode"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/reads"
)

// The packages of a node declare small interfaces instead of importing each other. These types implement them.

// members implements httpapi.Members.
type members struct {
	*raftnode.Node
	limiter *limiter.Limiter
}

// Drain transfers leadership of the node's groups. It also returns its leases, because the node
// will probably be stopped.
func (m members) Drain(ctx context.Context) error {
	if err := m.Node.Drain(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, returnLeasesTimeout)
	defer cancel()
	m.limiter.StopSpending(ctx)
	return nil
}

// nodeShards implements limiter.Shards.
type nodeShards struct {
	*group.Groups
	*reads.Reader // for StalePeek
}

func (s nodeShards) Forward(ctx context.Context, memberID string, shard uint32, batch []byte) ([]byte, error) {
	f := group.Forwarded{Shard: shard, TraceParents: tracing.From(ctx).Parents(), Batch: batch}
	return s.Groups.Forward(ctx, member.ID(memberID), f)
}

func (s nodeShards) Submit(shard uint32, p *limiter.Proposal) { s.Groups.Submit(shard, p) }

// catalog implements limiter.Catalog.
type catalog struct{ *raftnode.Node }

func (c catalog) LimitSet(name string) (*policy.Set, bool) { return c.CatalogView().LimitSet(name) }
func (c catalog) Route(slot uint16) uint32                 { return c.CatalogView().Route(slot) }
func (c catalog) SlotMapVersion() uint64                   { return c.CatalogView().SlotMapVersion() }

// limitSets iterates over the sets of all policies, and of their anonymous parts. A set may appear twice.
func (c catalog) limitSets(yield func(*policy.Set) bool) {
	view := c.CatalogView()
	for name, p := range view.Policies() {
		if anonymous, _ := view.LimitSet(api.Anonymous(name)); !yield(p.Set) || !yield(anonymous) {
			return
		}
	}
}

func (c catalog) HasMoved(policy string) bool { return c.CatalogView().HasMoved(policy, c.CatalogTime) }

func (c catalog) OverrideEndsWithin(policy, key string, d time.Duration) bool {
	return c.CatalogView().OverrideEndsBy(policy, key, c.CatalogTime()+uint64(d))
}

func (s *Server) flushOnPeers(ctx context.Context, keys []limiter.Key) {
	s.node.FlushOnPeers(ctx, keys)
}

// flush is the receiving side of flushOnPeers.
func (s *Server) flush(ctx context.Context, request json.RawMessage) (any, error) {
	var keys []limiter.Key
	if err := json.Unmarshal(request, &keys); err != nil {
		return nil, err
	}
	s.limiter.Flush(ctx, keys)
	return nil, nil
}

// decideForwarded decides a batch from another node, and continues its traces.
func (s *Server) decideForwarded(ctx context.Context, f group.Forwarded) ([]byte, error) {
	var spans tracing.Spans
	if f.TraceParents != "" {
		ctx, spans = tracing.Serve(ctx, s.tracer, "leader", f.TraceParents)
	}
	reply, err := s.limiter.DoForwarded(ctx, f.Shard, f.Batch)
	spans.End(err)
	return reply, err
}
