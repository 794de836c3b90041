package limiter

import (
	"context"
	"slices"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// runPlan sends the plan's parts to their shards and merges the answers.
func (l *Limiter) runPlan(ctx context.Context, pl *plan, o Options) ([]byte, error) {
	defer l.forgetDenials(pl)
	if len(pl.parts) > 1 {
		l.dispatchAll(ctx, pl.parts, o)
	} else if len(pl.parts) == 1 {
		part := pl.parts[0]
		l.dispatch(ctx, part, o)
		if part.err == nil && pl.whole {
			return part.reply, nil
		}
		if part.err != nil && len(pl.memoryDecisions) == 0 { // takes charged from memory must not be reported as failed
			asResults := o.ErrorsAsResults && !part.batch.Atomic && part.err.Code != api.NotLeader
			if !asResults {
				return nil, part.err
			}
		}
	}
	return merge(pl), nil
}

// dispatchAll sends parts to all shards at the same time. A shard with several parts gets
// them one after the other, so that the operations on a key keep their order.
func (l *Limiter) dispatchAll(ctx context.Context, parts []*batchPart, o Options) {
	var wg sync.WaitGroup
	for i, first := range parts {
		sameQueue := func(part *batchPart) bool {
			return part.shard == first.shard && part.hasFailureRule == first.hasFailureRule
		}
		if slices.ContainsFunc(parts[:i], sameQueue) {
			continue // an earlier goroutine sends it
		}
		wg.Go(func() {
			for _, part := range parts[i:] {
				if sameQueue(part) {
					l.dispatch(ctx, part, o)
				}
			}
		})
	}
	wg.Wait()
}

// dispatch sends a part to its shard and stores the outcome in it.
func (l *Limiter) dispatch(ctx context.Context, part *batchPart, o Options) {
	send := l.send
	if part.hasFailureRule {
		send = l.sendWithRule
	}
	reply, err := send(ctx, part, o)
	if err == nil && part.batch.Atomic {
		err = atomicError(reply)
	}
	part.reply = reply
	if err != nil {
		part.err = api.AsProblem(err)
	}
}

// atomicError returns the error of an atomic batch that the shard refused. In that case all
// results have the same error.
func atomicError(reply []byte) error {
	var res wire.Result
	r, err := wire.DecodeReply(reply)
	if err == nil {
		_, err = r.Next(&res)
	}
	switch {
	case err != nil:
		return malformed(err)
	case res.Status == wire.StatusError:
		return res.Problem()
	}
	return nil
}
