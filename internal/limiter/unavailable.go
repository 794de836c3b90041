package limiter

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/lease"
	"github.com/rlstore/rlstore/internal/policy"
)

// A policy can have a failure rule. It decides takes while their shard is unavailable.

const (
	// ruleTimeout is how long a take waits for its shard before the failure rule decides. Most
	// elections are faster.
	ruleTimeout = 2 * time.Second
	// minRuleTimeout is the shortest timeout that counts as a sign of an outage. Commits are much faster.
	minRuleTimeout = ruleTimeout / 8
)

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
	if l.outage(part.shard).isOngoing() {
		return l.applyRules(part, nil)
	}
	timeout := ruleTimeoutWithin(ctx)
	sendCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	reply, err := l.send(sendCtx, part, o)
	if err == nil {
		if slices.ContainsFunc(part.sets, func(s *policy.Set) bool { return s.Unavailable == api.FailLocal }) {
			l.learn(part.batch, part.sets, reply) // local buckets start from the last known state
		}
		return reply, nil
	}
	p := api.AsProblem(err)
	if !isUnavailable(p.Code) || timeout <= 0 || errors.Is(ctx.Err(), context.Canceled) {
		return nil, err
	}
	// A take with a short deadline can fail even though the shard is healthy, so look for other evidence.
	leaderless := l.shards.Leader(part.shard).LeaderlessFor >= minRuleTimeout
	if timeout >= minRuleTimeout || leaderless || p.Code == api.DiskFull {
		l.beginOutage(part.shard, p)
	}
	return l.applyRules(part, p)
}

// ruleTimeoutWithin returns how long to wait for the shard, so that there is time left to answer.
func ruleTimeoutWithin(ctx context.Context) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		left := time.Until(end)
		return min(ruleTimeout, left-min(answerMargin, left/4))
	}
	return ruleTimeout
}

// applyRules answers takes by their policies' failure rules. cause is the shard's error, or nil
// if this node didn't ask the shard.
func (l *Limiter) applyRules(part *batchPart, cause *api.Problem) ([]byte, error) {
	outage := l.outage(part.shard).length(l.now())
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
	buckets, info := l.memory.localBuckets(&set.SetInfo)
	switch out, source := buckets.ApplyFailureRule(outage, set.Policy, op.Key, cost, info); {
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

// maxPolicyBytes limits the size of the policies in an error. That is enough for a few hundred policies.
const maxPolicyBytes = 16 << 10

// AttachPolicies attaches a batch's policies to its error if the shard is unavailable or the batch was
// misrouted. Clients need them to apply failure rules, and to route the keys of pools.
func (l *Limiter) AttachPolicies(b *api.Batch, err error) error {
	p := api.AsProblem(err)
	misrouted := p.Code == api.NotLeader || p.Code == api.CrossShard
	if !isUnavailable(p.Code) && !misrouted {
		return err
	}
	var encoded []byte
	for i := range b.Policies {
		// The client uses these limits for all keys, so overrides and hot keys don't matter here.
		ref := &b.Policies[i]
		s, ok := l.catalog.Policy(ref.Name)
		if !ok && misrouted && !api.IsExternal(ref.Name) { // the client may still route by the pool of a deleted policy
			s, ok = policy.Unknown(ref.Name), true
		}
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
