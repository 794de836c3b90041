package limiter

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/breaker"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// ruleTimeout is how long a take waits for its shard before the failure rule decides. Most elections are faster.
const ruleTimeout = 2 * time.Second

// sendWithBreaker sends a part that has failure rules. If the shard is down or doesn't answer in time, it leaves
// the part to those rules.
func (l *Limiter) sendWithBreaker(ctx context.Context, part *batchPart, o Options) ([]byte, error) {
	shardBreaker, timeout := l.senders.ForShard(part.shard).Breaker, ruleTimeoutWithin(ctx)
	if timeout <= 0 { // the caller is too late for any answer
		return l.sendWithRetries(ctx, part, o)
	}
	if shardBreaker.IsOpen() {
		part.leftToRules = true
		return nil, tryLater(api.NoLeader, "shard %d has not responded for %v; this node will try it again soon",
			part.shard, shardBreaker.Outage().Round(time.Millisecond))
	}
	start := time.Now()
	sendCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	reply, err := l.sendWithRetries(sendCtx, part, o)
	switch {
	case err == nil:
		shardBreaker.RecordSuccess()
		if slices.ContainsFunc(part.sets, func(s *policy.Set) bool { return s.OnUnavailable == wire.FailLocal }) {
			l.learn(part.batch, reply) // local buckets start from the last known state
		}
	case api.AsProblem(err).Code == api.NotLeader: // with NoForward, the caller asks the leader itself
	case breaker.IsOutage(err) && !errors.Is(ctx.Err(), context.Canceled):
		shardBreaker.RecordFailure(start, err)
		part.leftToRules = true
	}
	return reply, err
}

// ruleTimeoutWithin returns how long to wait for the shard, so that there is time left to answer.
func ruleTimeoutWithin(ctx context.Context) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		left := time.Until(end)
		return min(ruleTimeout, left-min(answerMargin, left/4))
	}
	return ruleTimeout
}

// applyFailureRules decides the operations that were left to their failure rules. If no rule decides an operation, it
// keeps its part's error.
func (l *Limiter) applyFailureRules(pl *plan) {
	if !slices.ContainsFunc(pl.parts, func(part *batchPart) bool { return part.leftToRules }) {
		return
	}
	for i, op := range pl.batch.All() {
		if po := &pl.ops[i]; po.forShard() && pl.parts[po.part].leftToRules {
			outage := l.senders.ForShard(po.shard).Breaker.Outage()
			if d := l.memory.ApplyFailureRule(po.set.Policy, &op, &po.set.LimitSet, outage); d.Final() {
				pl.setDecision(po, d)
			}
		}
	}
}

// attachOverridden appends a policy's own limits to a reply that has an override's limits. The Go client needs them
// to come last: in an outage, it uses the last limits that it saw for a policy as the default for new keys.
func (pl *plan) attachOverridden(reply []byte) []byte {
	if pl.batch.Session.Seq == 0 || len(pl.parts) == 0 || pl.parts[0].err != nil {
		return reply
	}
	var sets [][]byte
	for _, s := range pl.overridden {
		if s.Mode == wire.ModeSoft || s.OnUnavailable != wire.FailClosed {
			sets = append(sets, encodeSet(&s.LimitSet, wire.FromStore))
		}
	}
	if sets == nil {
		return reply
	}
	return wire.WithSets(reply, sets)
}

// maxPolicyBytes limits the size of the policies in an error. That is enough for a few hundred policies.
const maxPolicyBytes = 16 << 10

// AttachPolicies attaches a batch's policies to its error if the shard is unavailable or the batch was
// misrouted. Clients need them to apply failure rules, and to route the keys of pools.
func (l *Limiter) AttachPolicies(b *wire.Batch, forbidden Forbidden, err error) error {
	if !breaker.IsOutage(err) {
		return err
	}
	p := api.AsProblem(err)
	misrouted := p.Code == api.NotLeader || p.Code == api.CrossShard
	var encoded []byte
	for i := range b.Policies {
		// The client uses these limits for all keys, so overrides and hot keys don't matter here.
		ref := &b.Policies[i]
		s, ok := l.catalog.Policy(ref.Name)
		if !ok && misrouted && !wire.IsExternal(ref.Name) { // the client may still route by the pool of a deleted policy
			s, ok = policy.Unknown(ref.Name), true
		}
		if !ok || ref.Inline != nil || forbidden.Policies[ref.Name] != nil || len(encoded)+len(s.Encoded) > maxPolicyBytes {
			continue
		}
		encoded = append(encoded, encodeSet(&s.LimitSet, wire.FromStore)...)
	}
	if encoded == nil {
		return err
	}
	withPolicies := *p // other callers may share p
	withPolicies.Policies = encoded
	return &withPolicies
}
