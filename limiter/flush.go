package limiter

import (
	"context"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/membucket"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter/delivery"
)

// A shard cuts a refund short if it doesn't know about the take, and any node may have served that take from memory.
// Takes that are reported after a reset would be charged to the new bucket. So before a refund or a reset of a leased
// or soft key, the shard's leader makes all nodes report what they have spent.

// flushTimeout is how long a refund or a reset waits for those reports. They need one commit.
const flushTimeout = 500 * time.Millisecond

// Key names a bucket in a call between nodes.
type Key struct {
	Policy string `json:"policy"` // "" stands for all policies
	Key    string `json:"key"`    // "" stands for all keys
	// Tag narrows all keys to those with this tag.
	Tag string `json:"tag,omitempty"`
}

// Flush reports what this node has spent of the keys' tokens, and leaves the keys to their shards until they are
// hot again. It returns when the shards have answered, or when ctx ends.
func (l *Limiter) Flush(ctx context.Context, keys []Key) {
	var pending []membucket.Decision
	for _, k := range keys {
		if k.Key == "" {
			pending = append(pending, l.memory.FlushAll(k.Policy, k.Tag)...)
		} else if d := l.memory.Flush(k.Policy, k.Key); d.Verdict == membucket.Pending {
			pending = append(pending, d)
		}
	}
	for _, d := range pending {
		_, _ = d.Await(ctx)
	}
}

// collectSpent calls Flush on all nodes for the keys that a part refunds or resets. If a node doesn't answer in
// time, the caller may get fewer tokens back, but never more.
func (l *Limiter) collectSpent(ctx context.Context, part *delivery.Part) {
	var keys []Key
	for _, op := range part.Batch.All() {
		if (op.Kind == wire.Refund || op.Kind.Overwrites()) && concernsMemory(&op, part.Sets[op.PolicyIndex]) {
			keys = append(keys, Key{Policy: part.Sets[op.PolicyIndex].Policy, Key: op.Key})
		}
	}
	if keys == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, min(flushTimeout, shardTimeoutWithin(ctx)/2))
	defer cancel()
	l.flushEverywhere(ctx, keys)
}

// concernsMemory reports whether a refund or a reset may concern takes from memory. A receipt shows that even if the
// key has become strict since.
func concernsMemory(op *wire.Op, s *policy.Set) bool {
	if op.Receipt == "" {
		return s.Mode != wire.ModeStrict
	}
	c, _ := op.Receipt.Charge() // it has been checked
	return (c.Charged || c.Recorded) && (s.Mode != wire.ModeStrict || c.IsFromMemory())
}

// CollectAllSpent is like CollectSpent for all policies. It uses at most half of the time that ctx leaves.
func (l *Limiter) CollectAllSpent(ctx context.Context) {
	timeout := defaultTimeout
	if end, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(end)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	l.flushEverywhere(ctx, []Key{{}})
}

// CollectSpent makes all nodes report what they have spent of a policy's tokens from memory. With a key or a tag, they
// report only that, so that they don't wait for other shards.
func (l *Limiter) CollectSpent(ctx context.Context, s *policy.Set, key, tag string) {
	if s.Mode != wire.ModeStrict || isAuto(s) {
		ctx, cancel := context.WithTimeout(ctx, defaultTimeout)
		defer cancel()
		l.flushEverywhere(ctx, []Key{{Policy: s.Policy, Key: key, Tag: tag}})
	}
}

// FlushPolicy makes all nodes give up what they hold of a deleted policy, so that a policy with the same name isn't
// charged for it later.
func (l *Limiter) FlushPolicy(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	l.flushEverywhere(ctx, []Key{{Policy: name}, {Policy: api.Anonymous(name)}})
}

func (l *Limiter) flushEverywhere(ctx context.Context, keys []Key) {
	var wg sync.WaitGroup
	if l.flushOnPeers != nil {
		wg.Go(func() { l.flushOnPeers(ctx, keys) })
	}
	l.Flush(ctx, keys)
	wg.Wait()
}
