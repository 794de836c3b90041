package limiter

import (
	"context"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/adapter"
	"github.com/rlstore/rlstore/internal/wire"
)

// Decide implements [adapter.Store], for 1 to [api.MaxBatch] calls.
func (l *Limiter) Decide(ctx context.Context, calls []adapter.Call) []adapter.Answer {
	return l.DecideFor(ctx, api.Caller{}, calls)
}

// DecideFor is like Decide, but counts against a caller's quotas.
func (l *Limiter) DecideFor(ctx context.Context, caller api.Caller, calls []adapter.Call) []adapter.Answer {
	b := wire.Batch{CallerID: wire.CallerID(caller)}
	for _, c := range calls {
		c.Op.Policy = b.Ref(c.Policy)
		b.Add(c.Op)
	}
	encoded, err := l.Do(ctx, &b, Options{ErrorsAsResults: true, Chunked: true, Caller: caller, origin: fromAdapter})
	var reply *wire.Reply
	if err == nil {
		reply, err = wire.DecodeReply(encoded)
	}
	if err != nil {
		return slices.Repeat([]adapter.Answer{{Err: err}}, len(calls))
	}
	answers := make([]adapter.Answer, len(calls))
	var res wire.Result
	for i := range answers {
		switch _, err := reply.Next(&res); {
		case err != nil:
			answers[i].Err = malformed(err)
		case res.Status == wire.StatusError:
			answers[i].Err = res.Problem()
		case res.Status.HasLimits():
			answers[i] = answerOf(&res, &reply.Sets[res.Set])
		}
	}
	return answers
}

func answerOf(res *wire.Result, set *wire.SetInfo) adapter.Answer {
	limit, v := &set.Limits[res.Binding], res.Limits[res.Binding]
	return adapter.Answer{
		Allowed: res.Allowed(set), Shadowed: res.Shadowed, Limit: limit.Burst, Remaining: v.Remaining,
		RetryAfter: wire.FromMicros(v.RetryAfterUS), ResetAfter: wire.FromMicros(v.ResetAfterUS),
		Window: limit.Window(), Wait: wire.FromMicros(res.WaitUS),
	}
}
