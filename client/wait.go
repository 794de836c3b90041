package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/batcher"
	"github.com/rlstore/rlstore/internal/wire"
)

// TakeAndWait is like [Client.Take] with [MaxWait], but it sleeps until its turn has come. If that is too far off, it returns the
// denial at once. [Decision.Wait] is 0.
//
// If ctx ends or the client is closed first, it gives its turn back, and fails with ctx's error or [ErrClosed]. If this client
// pauses the key, it gives its turn back and asks for another, within what is left of maxWait.
func (c *Client) TakeAndWait(ctx context.Context, policy, key string, cost int64, maxWait time.Duration,
	opts ...TakeOption) (Decision, error) {
	item := newItem(policy, wire.Op{Key: key}, opts)
	s, ok := c.sleepers.add(append(item.Also, Budget{Policy: item.Policy, Key: key}))
	if !ok {
		return Decision{}, errClientClosed
	}
	defer c.sleepers.remove(s)

	end := time.Now().Add(maxWait)
	opts = append(slices.Clip(opts), MaxWait(maxWait), func(item *batcher.Item) { item.Refundable = true })
	for {
		sent := time.Now()
		d, err := c.Take(ctx, policy, key, cost, opts...)
		if err != nil || !d.Allowed {
			return d, err
		}
		again, err := c.sleepers.sleep(ctx, s, &d, sent)
		if err == nil && !again {
			d.Wait = 0
			return d, nil
		}
		_ = c.Refund(context.WithoutCancel(ctx), d) // if it fails, the tokens stay charged
		if err != nil {
			return Decision{}, err
		}
		opts = append(opts, RequestID(""), MaxWait(max(time.Millisecond, time.Until(end)))) // the id would bring the old turn
	}
}

// Pause denies a key's takes, reservations and permits for d, in all processes. Use it when a provider says to try again later. A
// take that may wait gets a turn after the pause. Takes that have their turn keep it, except those that sleep in this client.
//
// d is rounded up to milliseconds, and is at most a day. A longer pause of the key stays. The policy's mode must be strict. The
// options are [Anonymous] and [Inline].
func (c *Client) Pause(ctx context.Context, policy, key string, d time.Duration, opts ...TakeOption) error {
	item := newItem(policy, wire.Op{Kind: wire.Pause, Key: key, PauseMS: api.Millis(d)}, opts)
	if _, err := c.submit(ctx, &item); err != nil {
		return err
	}
	c.sleepers.wake(item.BudgetAt(0))
	return nil
}

// sleepers has the calls of [Client.TakeAndWait] that are in progress.
type sleepers struct {
	closing chan struct{}
	calls   sync.WaitGroup

	mu       sync.Mutex
	all      map[*sleeper]bool
	isClosed bool
	epochs   map[uint32]time.Time // by shard: when its cluster time was 0, as far as the responses tell
}

type sleeper struct {
	budgets []Budget
	paused  chan struct{} // capacity 1
}

func newSleepers() *sleepers {
	return &sleepers{closing: make(chan struct{}), all: map[*sleeper]bool{}, epochs: map[uint32]time.Time{}}
}

// add fails if the client is being closed.
func (ss *sleepers) add(budgets []Budget) (_ *sleeper, ok bool) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if ss.isClosed {
		return nil, false
	}
	s := &sleeper{budgets, make(chan struct{}, 1)}
	ss.all[s] = true
	ss.calls.Add(1)
	return s, true
}

func (ss *sleepers) remove(s *sleeper) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	delete(ss.all, s)
	ss.calls.Done()
}

// wake tells the sleepers of a key that it is paused.
func (ss *sleepers) wake(paused Budget) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for s := range ss.all {
		if slices.Contains(s.budgets, paused) && len(s.paused) == 0 {
			s.paused <- struct{}{}
		}
	}
}

// close wakes all sleepers, and waits until they have given their turns back, but at most for timeout.
func (ss *sleepers) close(timeout time.Duration) {
	ss.mu.Lock()
	if !ss.isClosed {
		ss.isClosed = true
		close(ss.closing)
	}
	ss.mu.Unlock()
	waitAtMost(&ss.calls, timeout)
}

func waitAtMost(calls *sync.WaitGroup, timeout time.Duration) {
	done := make(chan struct{})
	go func() {
		calls.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(timeout):
	}
}

// sleep waits for the turn of an allowed take that was sent at the given time. again says that its key was paused meanwhile.
func (ss *sleepers) sleep(ctx context.Context, s *sleeper, d *Decision, sent time.Time) (again bool, _ error) {
	decided := ss.timeOf(d.Commit, sent, time.Now())
	if errors.Is(ctx.Err(), context.Canceled) {
		return false, ctx.Err()
	}
	if d.Wait == 0 {
		return false, nil
	}
	select {
	case <-time.After(time.Until(decided.Add(d.Wait))):
		return false, nil
	case <-s.paused:
		return true, nil
	case <-ss.closing:
		return false, errClientClosed
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

// timeOf returns when the store has made a decision. A wait counts from then: if its response was slow, say because the leader has
// failed, the take would otherwise go ahead together with later ones. Each response narrows down where the shard's clock stands.
func (ss *sleepers) timeOf(c api.Commit, sent, received time.Time) time.Time {
	if c.Shard == 0 {
		return received
	}
	ss.mu.Lock()
	defer ss.mu.Unlock()
	epoch, isKnown := ss.epochs[c.Shard]
	decided := epoch.Add(time.Duration(c.TimeNS))
	switch {
	case !isKnown || decided.After(received):
		decided = received
	case decided.Before(sent):
		decided = sent
	}
	ss.epochs[c.Shard] = decided.Add(-time.Duration(c.TimeNS))
	return decided
}
