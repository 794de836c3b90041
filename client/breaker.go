package client

import (
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/rlstore/rlstore/internal/breaker"
	"github.com/rlstore/rlstore/internal/wire"
)

// Each sender has a circuit breaker. The directory has another one, for the time before a node has responded.

var (
	errNoNode      = errors.New("no node is responding; calls fail immediately until one does")
	errBreakerOpen = errors.New("the shard is not responding; calls fail immediately until it is back")
)

// newBreaker returns a breaker whose log messages are about subject.
func (c *Client) newBreaker(subject string, logger *slog.Logger, probe func() error) *breaker.Breaker {
	return breaker.New(c.ctx, breaker.Config{
		Delay: min(time.Second, c.timeout/2),
		Now:   c.clock.Now,
		Probe: probe,
		Go:    func(f func()) { c.dir.spawn(f) },
		OnOpen: func(cause error) {
			logger.Warn("rlstore: "+subject+" is not responding; its calls fail immediately until it is back", "error", cause)
		},
		OnClose: func() {
			c.policyFetches.Clear()
			logger.Info("rlstore: " + subject + " is responding again")
		},
	})
}

// submit is like push, but fails at once if the breaker is open.
func (s *sender) submit(items []item) {
	if !s.breaker.IsOpen() {
		s.push(items)
		return
	}
	s.mu.Lock()
	lastErr := s.lastErr
	s.mu.Unlock()
	failAll(items, s.c.dir.outageError(ErrUnavailable, lastErr, errBreakerOpen))
}

// isFromShard reports whether a reply shows that the shard works. A node needs no shard to reject an invalid
// operation, or to allow a take whose policy is off.
func isFromShard(r *wire.Reply) bool {
	return r.Commit.Index != 0 || slices.ContainsFunc(r.Sets, func(s wire.SetInfo) bool { return s.Enforcement != wire.Off })
}

// setProbe makes the next probe peek at an item's bucket. The client's token may not be valid for
// other policies. s.mu is held.
func (s *sender) setProbe(it *item) {
	if !it.Kind.ActsOnHold() {
		s.probeItem = item{policy: it.policy, inline: it.inline, Op: wire.Op{Kind: wire.Peek, Key: it.Key}}
	}
}

// probeTimeout leaves time to give up on a silent leader and find the new one, however short the callers'
// timeouts are.
const probeTimeout = 2*attemptTimeout + refreshTimeout

// probe returns nil if the shard answers, even with an error.
func (s *sender) probe() error {
	s.mu.Lock()
	it := s.probeItem
	s.mu.Unlock()
	if it.Key == "" {
		return nil // the client knows no key of this shard, so let the next call try
	}
	it.call = s.c.newCall(1, probeTimeout)
	s.push([]item{it})
	it.call.wait(s.c.ctx)
	if err := it.call.results[0].Err; isUnavailable(err) || s.c.closed.Load() {
		return err
	}
	return nil
}
