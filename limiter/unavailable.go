package limiter

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/lease"
	"github.com/rlstore/rlstore/policy"
)

// A policy can have a failure rule. It decides takes while their shard is unavailable.

const (
	// ruleTimeout is how long a take waits for its shard before the failure rule decides. Most
	// elections are faster.
	ruleTimeout = 2 * time.Second
	// minRuleTimeout is how long a take must have waited to count as evidence that the shard
	// is unavailable. Commits are much faster.
	minRuleTimeout = ruleTimeout / 8
)

// breaker returns the circuit breaker of a shard.
func (l *Limiter) breaker(shard uint32) *lease.Breaker {
	b, ok := l.breakers.Load(shard)
	if !ok {
		b, _ = l.breakers.LoadOrStore(shard, new(lease.Breaker))
	}
	return b.(*lease.Breaker)
}

// isUnavailable reports whether an error means that the store could not decide.
func isUnavailable(c api.Code) bool {
	switch c {
	case api.NoLeader, api.Overloaded, api.Draining, api.DiskFull, api.OutcomeUnknown:
		return true
	}
	return false
}

// sendWithRule sends takes that have a failure rule. If the shard doesn't answer in
// time, the rules decide.
func (l *Limiter) sendWithRule(ctx context.Context, part *batchPart, o Options) ([]byte, error) {
	breaker := l.breaker(part.shard)
	if breaker.IsOpen() {
		if breaker.Allow(l.now()) {
			l.probe(breaker, part)
		}
		return l.applyRules(part, breaker, nil)
	}
	timeout := ruleTimeoutWithin(ctx)
	sendCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	reply, err := l.send(sendCtx, part, o)
	if err == nil {
		breaker.Success()
		if slices.ContainsFunc(part.sets, func(s *policy.Set) bool { return s.Unavailable == api.FailLocal }) {
			l.learn(part.batch, part.sets, reply) // local buckets start from the last known state
		}
		return reply, nil
	}
	p := api.AsProblem(err)
	if !isUnavailable(p.Code) || errors.Is(ctx.Err(), context.Canceled) {
		return nil, err
	}
	gaveUpEarly := sendCtx.Err() != nil && timeout < minRuleTimeout
	if !gaveUpEarly && breaker.Failure(l.now()) {
		l.logger.Warn("a shard is not responding; each policy's on_unavailable decides its takes",
			"shard", part.shard, "problem", p.Code, "detail", p.Detail)
	}
	return l.applyRules(part, breaker, p)
}

// ruleTimeoutWithin returns how long to wait for the shard, so that there is time left to answer.
func ruleTimeoutWithin(ctx context.Context) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		return min(ruleTimeout, time.Until(end)-answerMargin)
	}
	return ruleTimeout
}

// probe sends a peek in the background to find out whether the shard answers again, so that
// no caller has to wait for it.
func (l *Limiter) probe(breaker *lease.Breaker, part *batchPart) {
	op, _, err := api.DecodeOp(part.batch.Ops)
	if err != nil {
		return
	}
	peek := &api.Batch{Policies: part.batch.Policies[op.Policy : op.Policy+1]}
	peek.Add(api.Op{Kind: api.Peek, Key: strings.Clone(op.Key)})
	peekPart := &batchPart{shard: part.shard, batch: peek, sets: part.sets[op.Policy : op.Policy+1]}
	go func() {
		ctx, cancel := context.WithTimeout(l.memory.ctx, ruleTimeout)
		defer cancel()
		if _, err := l.send(ctx, peekPart, Options{}); err != nil && isUnavailable(api.AsProblem(err).Code) {
			breaker.Failure(l.now())
			return
		}
		if breaker.Success() {
			l.logger.Info("a shard is responding again", "shard", peekPart.shard)
		}
	}()
}

// applyRules answers takes by their policies' failure rules. cause is the shard's error, or nil
// if this node didn't ask the shard.
func (l *Limiter) applyRules(part *batchPart, breaker *lease.Breaker, cause *api.Problem) ([]byte, error) {
	outage := time.Duration(0)
	if breaker.IsOpen() {
		outage = time.Duration(l.now() - breaker.Since())
	}
	if cause == nil {
		cause = api.NewProblem(api.NoLeader,
			"shard %d has not responded for %v; this node will try it again soon", part.shard, outage.Round(time.Millisecond))
		cause.RetryAfter = retryAfter
	}
	var rb replyBuilder
	dst := api.BeginReply(nil, part.batch.N, api.Commit{})
	failedClosed := 0
	for _, op := range part.batch.All() {
		if res := l.applyRule(&rb, &op, part.sets[op.Policy], outage); res != nil {
			dst = api.AppendResult(dst, res)
		} else {
			failedClosed++
			dst = appendError(dst, cause)
		}
	}
	if failedClosed == part.batch.N {
		return nil, cause
	}
	return api.FinishReply(dst, 0, rb.sets), nil
}

// applyRule returns the result of an operation by its failure rule, or nil if it must fail.
func (l *Limiter) applyRule(rb *replyBuilder, op *api.Op, set *policy.Set, outage time.Duration) (res *api.Result) {
	cost := op.Cost
	if op.Kind == api.Peek {
		cost = 0
	} else if op.Kind != api.Take {
		return nil
	}
	switch out, source := l.memory.ApplyFailureRule(outage, set.Policy, op.Key, cost, &set.SetInfo); {
	case out.Verdict == lease.AskStore:
		return nil
	case source == api.FromOpen:
		res = rb.uncharged(set, source)
	default:
		res = rb.fromMemory(&out, true)
	}
	if op.Kind == api.Peek {
		res.Status = api.StatusState
		if v := &res.Limits[res.Binding]; v.Remaining < max(1, op.Cost) {
			v.RetryAfter = v.ResetAfter // an upper bound
		}
	}
	return res
}

// maxPolicyBytes limits the policies that an error carries to a few hundred.
const maxPolicyBytes = 16 << 10

// AttachPolicies attaches a batch's policies to its error if the shard is unavailable or the batch was
// misrouted. Clients need them to apply failure rules, and to route the keys of pools.
func (l *Limiter) AttachPolicies(b *api.Batch, err error) error {
	p := api.AsProblem(err)
	if !isUnavailable(p.Code) && p.Code != api.NotLeader && p.Code != api.CrossShard {
		return err
	}
	var encoded []byte
	for i := range b.Policies {
		// The client uses these limits for all keys, so overrides and hot keys don't matter here.
		ref := &b.Policies[i]
		s, ok := l.catalog.Policy(ref.Name)
		if !ok || ref.Inline != nil || ref.Denied != nil || len(encoded)+len(s.Encoded) > maxPolicyBytes {
			continue
		}
		info := s.SetInfo
		info.Zone, info.MaxKeys = nil, 0 // as in replies
		encoded = api.AppendSetInfo(encoded, &info)
	}
	if encoded == nil {
		return err
	}
	withPolicies := *p // other callers may share p
	withPolicies.Policies = encoded
	return &withPolicies
}
