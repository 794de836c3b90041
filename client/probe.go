package client

import (
	"context"
	"errors"
	"time"

	"github.com/rlstore/rlstore/api"
)

// Each sender has a circuit breaker. It opens when a call fails and the shard has not answered for a
// while. Then calls fail at once. Now and then one of them sends a peek as a probe. It waits for the probe
// only if the breaker is stale, and only briefly.

// probeWait is enough for a healthy cluster to answer a probe.
const probeWait = 100 * time.Millisecond

// awaitProbe waits briefly for a probe to finish, and reports whether b is closed afterwards.
func awaitProbe(ctx context.Context, b *breaker, done <-chan struct{}) bool {
	select {
	case <-done:
	case <-ctx.Done():
	case <-time.After(probeWait):
	}
	return !b.isOpen()
}

// breakerDelay returns how many nanoseconds a shard must be silent before a failed call opens its breaker.
func (c *Client) breakerDelay() int64 { return int64(min(time.Second, c.timeout/2)) }

var (
	errNoNode      = errors.New("no node is responding; calls fail immediately until one does")
	errBreakerOpen = errors.New("the shard is not responding; calls fail immediately until it is back")
)

// admit returns an error if the item should fail at once.
func (s *sender) admit(ctx context.Context, it *item) error {
	if !s.breaker.isOpen() {
		return nil
	}
	if stale := s.breaker.isStale(s.c.now()); s.breaker.allow(s.c.now()) {
		if it.inline || it.Kind.OnHold() {
			return nil // the item itself is the probe
		}
		if done := s.probe(it.policy, it.Key); stale && it.Kind != api.Lease && awaitProbe(ctx, &s.breaker, done) {
			return nil
		}
	}
	s.mu.Lock()
	lastErr := s.lastErr
	s.mu.Unlock()
	return s.c.dir.outageError(ErrUnavailable, lastErr, errBreakerOpen)
}

// recordAnswer records that the shard has answered.
func (s *sender) recordAnswer() {
	s.outageStart.Store(0)
	s.mu.Lock()
	s.silentSince = s.c.now()
	s.mu.Unlock()
	if s.breaker.recordSuccess() {
		s.c.memory.fetches.Clear()
		s.c.logger.Info("rlstore: a shard is responding again", "shard", s.shard)
	}
}

// recordNoAnswer records that a call got no answer, because of a timeout or because its caller gave
// up.
func (s *sender) recordNoAnswer(why error) {
	now := s.c.now()
	s.mu.Lock()
	since := s.silentSince
	if why != nil {
		s.lastErr = why
	}
	s.mu.Unlock()
	if now-since < s.c.breakerDelay() {
		return
	}
	if s.breaker.recordFailure(now) {
		s.c.logger.Warn("rlstore: a shard is not responding; its calls fail immediately until it is back", "shard", s.shard, "error", why)
	}
}

// probe sends a peek to see whether the shard answers.
func (s *sender) probe(policy, key string) (done <-chan struct{}) {
	cl := s.c.newCall(context.Background(), 1)
	cl.timeout = min(attemptTimeout, s.c.timeout)
	s.pushOrFail([]item{{call: cl, policy: policy, Op: api.Op{Kind: api.Peek, Key: key}}})
	return cl.done
}
