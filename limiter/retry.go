package limiter

import (
	"cmp"
	"context"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/wire"
)

const (
	// The wait between attempts starts short, because the leader may have just changed. It
	// grows, because thousands of callers may be waiting.
	minRetryWait = 5 * time.Millisecond
	maxRetryWait = 100 * time.Millisecond

	// answerMargin is reserved before the caller's deadline, to send the response.
	answerMargin = 20 * time.Millisecond

	// retryAfter is how long callers are advised to wait. An election is usually over by then.
	retryAfter = time.Second
)

// sendWithRetries sends a part to its shard's leader. If that fails, it tries again until the deadline, as
// long as a retry is safe.
func (l *Limiter) sendWithRetries(ctx context.Context, part *batchPart, opts Options) ([]byte, error) {
	tried := attempts{began: time.Now()}
	for wait := minRetryWait; ; wait = min(2*wait, maxRetryWait) {
		isRerouted := part.slotMapVersion != l.catalog.SlotMapVersion()
		switch isOutdated := isRerouted || tried.failed && l.poolHasChanged(part); {
		case isOutdated && opts.origin == fromPeer: // the first node divides it again
			return nil, cmp.Or(part.unknown, l.notLeader(part.shard))
		case isRerouted:
			return nil, errRerouted
		case isOutdated:
			return nil, cmp.Or(part.unknown, errPoolChanged)
		}
		reply, p := l.sendInLane(ctx, part, opts, &tried)
		if p != nil && p.Code == api.OutcomeUnknown {
			part.unknown = p
		}
		switch {
		case p == nil && (part.unknown == nil || !refusesRetry(part.batch, reply)):
			return reply, nil
		case p != nil && l.shouldRetry(part, p, opts) && sleepBeforeRetry(ctx, wait, tried.nextLeader):
			tried.failed = true
			l.metrics.retried.WithLabelValues(string(p.Code)).Inc()
		case part.unknown != nil:
			return nil, part.unknown
		default:
			return nil, l.finalProblem(part.shard, p, opts)
		}
	}
}

// shouldRetry reports whether another attempt is safe and may succeed after one failed with p.
func (l *Limiter) shouldRetry(part *batchPart, p *api.Problem, opts Options) bool {
	switch p.Code {
	case api.NotLeader, api.NoLeader:
		leader := l.shards.Leader(part.shard)
		canSend := leader.Local || !opts.NoForward // with NoForward, the caller looks for the leader itself
		return p.Outcome == api.NotApplied && canSend && leader.LeaderlessFor < maxLeaderless
	case api.Draining:
		return p.Outcome == api.NotApplied
	case api.OutcomeUnknown:
		return p.Retryable && isRepeatable(part.batch)
	}
	return false
}

// isRepeatable reports whether b can be sent again after an unknown outcome: either the shard
// recognizes the retry, or applying it twice is harmless.
func isRepeatable(b *wire.Batch) bool {
	if b.Session.Seq != 0 || b.Recall {
		return true
	}
	for _, op := range b.All() {
		if op.Kind.Traits().Retry != wire.RetryAlways && op.RequestID == "" {
			return false
		}
	}
	return true
}

// refusesRetry reports whether the reply refuses an operation that an earlier attempt may
// have applied. This happens to operations on holds and grants: between the attempts, the policy may
// have been deleted, or the hold may have ended. With a request id or a session, the shard
// returns the first answer before it checks anything else.
func refusesRetry(b *wire.Batch, reply []byte) bool {
	if b.Session.Seq != 0 {
		return false
	}
	for res := range b.Results(reply) {
		if res.Status == wire.StatusError && res.Op.RequestID == "" && (res.Op.Hold != nil || res.Op.Grant != nil) {
			return true
		}
	}
	return false
}

// sleepBeforeRetry waits for d, or until wake ends, which may be nil. It returns false if ctx leaves no time for another
// attempt.
func sleepBeforeRetry(ctx context.Context, d time.Duration, wake context.Context) bool {
	if end, ok := ctx.Deadline(); ok && time.Until(end) < d+answerMargin {
		return false
	}
	sleep, stop := endWith(ctx, wake)
	defer stop()
	_ = backoff.Sleep(sleep, d)
	return ctx.Err() == nil
}

// finalProblem returns what to tell the caller after the last attempt has failed with p.
func (l *Limiter) finalProblem(shard uint32, p *api.Problem, opts Options) *api.Problem {
	switch {
	case p.Code == api.NotLeader && opts.NoForward:
		return l.notLeader(shard)
	case p.Code == api.NotLeader:
		return tryLater(api.NoLeader, "shard %d lost its leader, and did not get a new one in time", shard)
	case p.Code == api.NoLeader && p.RetryAfter == 0:
		p = new(*p) // all proposals of an entry share their error
		p.RetryAfter = retryAfter
	}
	return p
}

// tryLater returns a problem that advises the caller to wait for retryAfter.
func tryLater(code api.Code, format string, args ...any) *api.Problem {
	p := api.NewProblem(code, format, args...)
	p.RetryAfter = retryAfter
	return p
}
