package limiter

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/observe/tracing"
)

const (
	// defaultTimeout is for callers whose context has no deadline. It is long enough for a few elections.
	defaultTimeout = 5 * time.Second
	// maxLeaderless is how long a shard can be without a leader before its requests fail at once.
	maxLeaderless = 5 * time.Second
	// syncTimeout is for lease requests and syncs. They need their replies even if commits are slow.
	syncTimeout = 5 * time.Second
)

// sendPlan sends the plan's parts to their shards and merges the answers.
func (l *Limiter) sendPlan(ctx context.Context, pl *plan, opts Options) ([]byte, error) {
	for parts := pl.parts; len(parts) > 0; {
		l.sendParts(ctx, parts, opts)
		var err error
		if parts, err = pl.reroute(l.catalog); err != nil {
			return nil, err
		}
	}
	if pl.usesMemory {
		l.learnReplies(pl)
	}
	l.applyFailureRules(pl)
	if pl.mustStayWhole() && slices.ContainsFunc(pl.parts, func(part *batchPart) bool { return part.err == errPoolChanged }) {
		return nil, errPoolChanged
	}
	l.planAgain(ctx, pl, opts)
	// A single part can answer for the batch, unless its error would hide takes that were charged from memory.
	if len(pl.parts) == 1 && (len(pl.answers)+len(pl.delegated) == 0 || pl.mustStayWhole()) {
		part := pl.parts[0]
		if pl.straddles != nil && part.reply != nil && part.err != nil && part.err.Code == api.NotLeader {
			return nil, pl.straddles // the shard has refused an atomic batch
		}
		if part.err == nil && pl.wholeInOnePart && pl.delegated == nil {
			return part.reply, nil
		}
		if part.err != nil && (!opts.ErrorsAsResults || part.batch.Atomic || part.err.Code == api.NotLeader) {
			return nil, part.err
		}
	}
	return mergeReplies(pl), nil
}

// sendParts sends parts to all shards at the same time. Parts with the same destination go one after the other, so
// that the operations on a key keep their order.
func (l *Limiter) sendParts(ctx context.Context, parts []*batchPart, opts Options) {
	if len(parts) == 1 {
		l.sendPart(ctx, parts[0], opts)
		return
	}
	queues := map[destination][]*batchPart{}
	for _, part := range parts {
		queues[part.destination] = append(queues[part.destination], part)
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
	if part.hasFailureRule {
		part.reply, err = l.sendWithBreaker(ctx, part, opts)
	} else {
		part.reply, err = l.sendWithRetries(ctx, part, opts)
	}
	if err == nil && part.batch.Atomic {
		err = atomicError(part.reply)
	}
	if err != nil {
		part.err = api.AsProblem(err)
	}
}

// atomicError returns the error of an atomic batch that the shard refused. The first result has the batch's first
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

// errNewLeader is why an attempt was given up.
var errNewLeader = errors.New("the shard has a new leader")

// endWith returns a context that also ends with nextLeader, which may be nil. Its cause is then errNewLeader.
func endWith(ctx, nextLeader context.Context) (_ context.Context, stop func()) {
	if nextLeader == nil {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	unbind := context.AfterFunc(nextLeader, func() { cancel(errNewLeader) })
	return ctx, func() { unbind(); cancel(nil) }
}

// sendOnce sends a part once, to the node that seems to lead its shard. It gives up if there is a new leader, because the
// old one may never answer.
func (l *Limiter) sendOnce(ctx context.Context, part *batchPart, opts Options) (reply []byte, p *api.Problem) {
	leader := l.shards.Leader(part.shard)
	ctx, stop := endWith(ctx, leader.Next)
	defer stop()
	switch {
	case leader.LeaderlessFor >= maxLeaderless:
		return nil, api.NewProblem(api.NoLeader,
			"shard %d has had no leader for %v, so most nodes may be down; 'rlstore status' says why",
			part.shard, leader.LeaderlessFor.Round(time.Second))
	case !leader.Known:
		return nil, api.NewProblem(api.NoLeader,
			"shard %d has no leader at the moment; if this continues, run 'rlstore status'", part.shard)
	case leader.Local:
		reply, p = l.sendToOwnLog(ctx, part)
	case opts.NoForward:
		return nil, l.notLeader(part.shard)
	default:
		reply, p = l.forward(ctx, leader.MemberID, part)
	}
	if p == nil && wire.ReplyLen(reply) != part.batch.N {
		// The caller used this session number for two batches, and got the answer to the first.
		p = api.NewProblem(api.OutcomeUnknown, "shard %d returned the wrong number of results", part.shard)
		p.Retryable = false
	}
	return reply, p
}

// sendToOwnLog sends a part to this node's own log.
func (l *Limiter) sendToOwnLog(ctx context.Context, part *batchPart) (reply []byte, p *api.Problem) {
	if spans := tracing.From(ctx).Start("commit"); spans != nil {
		defer func() { endCommitSpans(spans, part, p) }()
	}
	if part.batch.Recall { // it is no load of any key
		return l.propose(ctx, part)
	}
	l.collectSpent(ctx, part)
	if slices.ContainsFunc(part.sets, isAuto) && l.shards.QueueLength(part.shard)+part.batch.N >= busyQueueLength {
		l.hot.countTakes(l.clock.Now(), part)
	}
	if shouldSample(part) {
		start := l.clock.Now()
		defer func() { l.load.sample(part, start, l.clock.Now()) }()
	}
	if reply, p = l.propose(ctx, part); p == nil && l.recorder != nil {
		l.recorder.Committed(part.batch, part.sets, reply)
	}
	return reply, p
}

func (l *Limiter) propose(ctx context.Context, part *batchPart) ([]byte, *api.Problem) {
	proposal := newProposal(part)
	l.shards.Submit(part.shard, proposal)
	return proposal.await(ctx, part.shard)
}

func endCommitSpans(spans tracing.Spans, part *batchPart, p *api.Problem) {
	var err error
	if p != nil {
		err = p
	}
	spans.End(err, attribute.Int("rlstore.shard", int(part.shard)), attribute.Int("rlstore.operations", part.batch.N))
}

// forward sends a part to the node that leads its shard.
func (l *Limiter) forward(ctx context.Context, memberID string, part *batchPart) ([]byte, *api.Problem) {
	l.metrics.forwarded.Add(float64(part.batch.N))
	body := wire.AppendBatch(make([]byte, 0, len(part.batch.Ops)+128), part.batch)
	reply, err := l.shards.Forward(ctx, memberID, part.shard, body)
	if err != nil {
		return nil, problemFromShard(err)
	}
	return reply, nil
}

// problemFromShard converts an error from this node's log or from the leader. If a context ended, the operations
// may have been applied.
func problemFromShard(err error) *api.Problem {
	_, isProblem := errors.AsType[*api.Problem](err)
	if !isProblem && (errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)) {
		return api.NewProblem(api.OutcomeUnknown, "the deadline passed before the response arrived")
	}
	return api.AsProblem(err)
}
