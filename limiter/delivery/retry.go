package delivery

import (
	"context"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/wire"
)

const (
	// The wait between attempts starts short, because the leader may have just changed. It
	// grows, because thousands of callers may be waiting.
	MinRetryWait = 5 * time.Millisecond
	MaxRetryWait = 100 * time.Millisecond

	// AnswerMargin is reserved before the caller's deadline, to send the response.
	AnswerMargin = 20 * time.Millisecond

	// retryAfter is how long callers are advised to wait. An election is usually over by then.
	retryAfter = time.Second
)

// shouldRetry reports whether another attempt is safe and may succeed after one failed with p.
func (s *Sender) shouldRetry(part *Part, p *api.Problem, opts Options) bool {
	switch p.Code {
	case api.NotLeader, api.NoLeader:
		leader := s.Shards.Leader(part.Shard)
		canSend := leader.Local || !opts.NoForward // with NoForward, the caller looks for the leader itself
		return p.Outcome == api.NotApplied && canSend && leader.LeaderlessFor < maxLeaderless
	case api.Draining:
		return p.Outcome == api.NotApplied
	case api.OutcomeUnknown:
		return p.Retryable && isRepeatable(part.Batch)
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

// refusesRetry reports whether the reply rejects an operation that an earlier attempt may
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

// SleepBeforeRetry waits for d, or until wake ends, which may be nil. It returns false if ctx leaves no time for another
// attempt.
func SleepBeforeRetry(ctx context.Context, d time.Duration, wake context.Context) bool {
	if end, ok := ctx.Deadline(); ok && time.Until(end) < d+AnswerMargin {
		return false
	}
	sleep, stop := endWith(ctx, wake)
	defer stop()
	_ = backoff.Sleep(sleep, d)
	return ctx.Err() == nil
}

// finalProblem returns what to tell the caller after the last attempt has failed with p.
func (s *Sender) finalProblem(shard uint32, p *api.Problem, opts Options) *api.Problem {
	switch {
	case p.Code == api.NotLeader && opts.NoForward:
		return s.NotLeader(shard)
	case p.Code == api.NotLeader:
		return TryLater(api.NoLeader, "shard %d lost its leader, and did not get a new one in time", shard)
	case p.Code == api.NoLeader && p.RetryAfter == 0:
		p = new(*p) // all proposals of an entry share their error
		p.RetryAfter = retryAfter
	}
	return p
}

// TryLater returns a problem that advises the caller to wait for retryAfter.
func TryLater(code api.Code, format string, args ...any) *api.Problem {
	p := api.NewProblem(code, format, args...)
	p.RetryAfter = retryAfter
	return p
}
