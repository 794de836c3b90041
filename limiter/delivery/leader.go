package delivery

import (
	"context"
	"errors"
	"time"

	"go.opentelemetry.io/otel/attribute"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/cluster/leader"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/observe/tracing"
)

// maxLeaderless is how long a shard can be without a leader before its requests fail immediately instead of waiting for
// an election.
const maxLeaderless = 5 * time.Second

// toLeader sends a part once to the shard's last known leader, which may be this node. It stops waiting as soon as the
// leader changes, because the old leader may never respond.
func (s *Sender) toLeader(ctx context.Context, part *Part, opts Options) (reply []byte, p *api.Problem) {
	switch leader := s.Shards.Leader(part.Shard); {
	case leader.LeaderlessFor >= maxLeaderless:
		return nil, api.NewProblem(api.NoLeader,
			"shard %d has had no leader for %v, so most nodes may be down; 'rlstore status' says why",
			part.Shard, leader.LeaderlessFor.Round(time.Second))
	case !leader.Known:
		return nil, api.NewProblem(api.NoLeader,
			"shard %d has no leader at the moment; if this continues, run 'rlstore status'", part.Shard)
	case leader.Local:
		reply, p = s.commit(ctx, leader.Next, part)
	case opts.NoForward:
		return nil, s.NotLeader(part.Shard)
	default:
		reply, p = s.forward(ctx, leader, part)
	}
	if p == nil && wire.ReplyLen(reply) != part.Batch.N {
		// The caller used the same sequence number for two batches and received the reply to the first.
		p = api.NewProblem(api.OutcomeUnknown, "shard %d returned the wrong number of results", part.Shard)
		p.Retryable = false
		return nil, p
	}
	return reply, p
}

// commit submits a part to this node's own log and waits for the reply.
func (s *Sender) commit(ctx, nextLeader context.Context, part *Part) (reply []byte, p *api.Problem) {
	if spans := tracing.From(ctx).Start("commit"); spans != nil {
		defer func() { endCommitSpans(spans, part, p) }()
	}
	if !part.Batch.Recall { // a recall only fetches saved replies, so it doesn't count as load on any key
		if needsSpent(part.Batch) {
			collecting, stop := endWith(ctx, nextLeader)
			defer stop()
			s.CollectSpent(collecting, part)
		}
		start := s.BeforeCommit(part)
		defer func() { s.AfterCommit(part, start, reply) }()
	}
	proposal := newProposal(part)
	s.Shards.Submit(part.Shard, proposal)
	return proposal.await(ctx, nextLeader, part.Shard)
}

func endCommitSpans(spans tracing.Spans, part *Part, p *api.Problem) {
	var err error
	if p != nil {
		err = p
	}
	spans.End(err, attribute.Int("rlstore.shard", int(part.Shard)), attribute.Int("rlstore.operations", part.Batch.N))
}

// forward sends a part to the node that leads its shard.
func (s *Sender) forward(ctx context.Context, to leader.Info, part *Part) ([]byte, *api.Problem) {
	ctx, stop := endWith(ctx, to.Next)
	defer stop()
	s.forwarded.Add(float64(part.Batch.N))
	body := wire.AppendBatch(make([]byte, 0, len(part.Batch.Ops)+128), part.Batch)
	reply, err := s.Shards.Forward(ctx, to.MemberID, part.Shard, body)
	if err != nil {
		return nil, problemFromShard(err)
	}
	return reply, nil
}

var errNewLeader = errors.New("the shard has a new leader")

// endWith returns a child of ctx that is also canceled when nextLeader is. nextLeader may be nil. The caller must call
// stop to release the context.
func endWith(ctx, nextLeader context.Context) (_ context.Context, stop func()) {
	if nextLeader == nil {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	unbind := context.AfterFunc(nextLeader, func() { cancel(errNewLeader) })
	return ctx, func() { unbind(); cancel(nil) }
}

// problemFromShard converts an error from this node's log or from the leader into a problem. A context error becomes an
// unknown outcome, because the operations may have been applied after this node stopped waiting.
func problemFromShard(err error) *api.Problem {
	_, isProblem := errors.AsType[*api.Problem](err)
	if !isProblem && (errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)) {
		return api.NewProblem(api.OutcomeUnknown, "the deadline passed before the response arrived")
	}
	return api.AsProblem(err)
}

// NotLeader returns the problem that redirects a caller to the leader of a shard.
func (s *Sender) NotLeader(shard uint32) *api.Problem {
	leader := s.Shards.Leader(shard)
	p := api.NewProblem(api.NotLeader, "this node does not lead shard %d and does not know who does", shard)
	if leader.Known {
		p = api.NewProblem(api.NotLeader, "another node leads shard %d", shard)
		p.Leader = leader.HTTP
	}
	p.Shard, p.SlotMapVersion = &shard, s.Routes.SlotMapVersion()
	return p
}
