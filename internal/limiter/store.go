package limiter

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
)

// Decide implements [api.Store], for at most [api.MaxBatch] calls.
func (l *Limiter) Decide(ctx context.Context, calls []api.Call) []api.Answer {
	return l.DecideFor(ctx, api.Caller{}, calls)
}

// DecideFor is like Decide, but counts against a caller's quotas.
func (l *Limiter) DecideFor(ctx context.Context, caller api.Caller, calls []api.Call) []api.Answer {
	b := api.Batch{Caller: caller.Hash()}
	for _, c := range calls {
		c.Op.Policy = b.Ref(c.Policy)
		b.Add(c.Op)
	}
	encoded, err := l.Do(ctx, &b, Options{ErrorsAsResults: true, Chunked: true, Caller: caller, rulesForAnyBatch: true})
	var reply *api.Reply
	if err == nil {
		reply, err = api.DecodeReply(encoded)
	}
	if err != nil {
		return slices.Repeat([]api.Answer{{Err: err}}, len(calls))
	}
	answers := make([]api.Answer, len(calls))
	var res api.Result
	for i := range answers {
		switch _, err := reply.Next(&res); {
		case err != nil:
			answers[i].Err = api.NewProblem(api.OutcomeUnknown, "%v", err)
		case res.Status == api.StatusError:
			answers[i].Err = res.Problem()
		case !res.Status.Bare():
			answers[i] = answerOf(&res, &reply.Sets[res.Set])
		}
	}
	return answers
}

func answerOf(res *api.Result, set *api.SetInfo) api.Answer {
	micros := func(n uint64) time.Duration { return time.Duration(min(n, math.MaxInt64/1000)) * time.Microsecond }
	limit, v := &set.Limits[res.Binding], res.Limits[res.Binding]
	return api.Answer{
		Allowed: res.Allowed(set), Shadowed: res.Shadowed, Limit: limit.Burst, Remaining: v.Remaining,
		RetryAfter: micros(v.RetryAfter), ResetAfter: micros(v.ResetAfter), Window: limit.Window(), Wait: micros(res.Wait),
	}
}
