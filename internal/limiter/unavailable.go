package limiter

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/breaker"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// A policy can have a failure rule. It decides takes while their shard is unavailable.

// ruleTimeout is how long a take waits for its shard before the failure rule decides. Most elections are faster.
const ruleTimeout = 2 * time.Second

// sendWithRule sends takes that have a failure rule. If the shard doesn't answer in
// time, the rules decide.
func (l *Limiter) sendWithRule(ctx context.Context, part *batchPart, o Options) ([]byte, error) {
	link, timeout := l.link(part.shard), ruleTimeoutWithin(ctx)
	if timeout <= 0 { // the caller is too late for any answer
		return l.sendWithRetries(ctx, part, o)
	}
	if link.breaker.IsOpen() {
		outage := link.breaker.Outage()
		return l.applyFailureRules(part, outage, tryLater(api.NoLeader,
			"shard %d has not responded for %v; this node will try it again soon", part.shard, outage.Round(time.Millisecond)))
	}
	start := time.Now()
	sendCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	reply, err := l.sendWithRetries(sendCtx, part, o)
	switch {
	case err == nil:
		link.breaker.RecordSuccess()
		if slices.ContainsFunc(part.sets, func(s *policy.LimitSet) bool { return s.Unavailable == wire.FailLocal }) {
			l.learn(part.batch, reply) // local buckets start from the last known state
		}
	case api.AsProblem(err).Code == api.NotLeader: // with NoForward, the caller asks the leader itself
	case breaker.IsOutage(err) && !errors.Is(ctx.Err(), context.Canceled):
		link.breaker.RecordFailure(start, err)
		return l.applyFailureRules(part, link.breaker.Outage(), api.AsProblem(err))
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

// applyFailureRules answers a part without its shard. Operations that no rule decides fail with cause.
func (l *Limiter) applyFailureRules(part *batchPart, outage time.Duration, cause *api.Problem) ([]byte, error) {
	var rb replyBuilder
	dst := wire.BeginReply(nil, part.batch.N, api.Commit{})
	failed := 0
	for _, op := range part.batch.All() {
		set := part.sets[op.Policy]
		d := l.memory.ApplyFailureRule(set.Policy, &op, &set.SetInfo, outage)
		if !d.Final() {
			failed++
			dst = appendError(dst, cause)
			continue
		}
		res := rb.fromMemory(set, &d)
		if op.Kind == wire.Peek {
			res.Status = wire.StatusState
		}
		dst = wire.AppendResult(dst, res)
	}
	if failed == part.batch.N {
		return nil, cause
	}
	return wire.FinishReply(dst, 0, rb.sets), nil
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
		encoded = append(encoded, encodeSet(&s.SetInfo, wire.FromStore)...)
	}
	if encoded == nil {
		return err
	}
	withPolicies := *p // other callers may share p
	withPolicies.Policies = encoded
	return &withPolicies
}

// shardLink is what this node keeps for each shard that it sends to.
type shardLink struct {
	breaker *breaker.Breaker // while it is open, failure rules decide at once
	leases  *leaseQueue
}

func (l *Limiter) link(shard uint32) *shardLink {
	link, ok := l.links.Load(shard)
	if !ok {
		breaker := l.newBreaker(shard)
		link, _ = l.links.LoadOrStore(shard, &shardLink{breaker, newLeaseQueue(l, breaker)})
	}
	return link.(*shardLink)
}

func (l *Limiter) newBreaker(shard uint32) *breaker.Breaker {
	return breaker.New(l.background, breaker.Config{
		Delay: ruleTimeout / 2,
		Now:   l.clock.Now,
		Go:    func(f func()) { go f() },
		Probe: func() error {
			if _, err := l.doInBackground(l.newProbe(shard), ruleTimeout); breaker.IsOutage(err) {
				return err
			}
			return nil
		},
		OnOpen: func(cause error) {
			l.logger.Warn("a shard is not responding; each policy's on_unavailable decides its takes", "shard", shard, "error", cause)
		},
		OnClose: func() { l.logger.Info("a shard is responding again", "shard", shard) },
	})
}

// newProbe returns a peek for a shard. It has its own limit, because a policy could be deleted during the outage.
func (l *Limiter) newProbe(shard uint32) *wire.Batch {
	key := "probe"
	for i := 0; i < api.Slots && l.catalog.Route(api.Slot(key)) != shard; i++ {
		key = "probe-" + strconv.Itoa(i)
	}
	limit := wire.External(wire.RedisPolicy, wire.LimitInfo{Rate: 1, PerNS: int64(time.Second), Burst: 1})
	b := new(wire.Batch)
	b.Add(wire.Op{Kind: wire.Peek, Policy: b.Ref(limit), Key: key})
	return b
}
