package client

import (
	"context"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/sender"
	"github.com/rlstore/rlstore/internal/wire"
)

// Package membucket decides the takes of leased and soft policies. This file connects it to the client.

// needsStore reports whether a take needs more than the decision from memory. A take that must wait goes to
// the store, which serves the callers of all processes in turn.
func needsStore(it *sender.Item, mem *membucket.Decision) bool {
	return !mem.Decided() || mem.Verdict == membucket.Denied && it.MaxWaitMS > 0
}

// awaitLease finishes a take whose verdict was AwaitLease. start is when the take began waiting.
func (c *Client) awaitLease(ctx context.Context, start time.Time, it *sender.Item,
	mem *membucket.Decision) (err error) {
	ctx, cancel := c.withTimeoutSince(ctx, start, c.hasFailureRule(it))
	defer cancel()
	s := c.senders.ForKey(it.Policy, it.Key)
	if s.Breaker.IsOpen() {
		*mem = membucket.Decision{Verdict: membucket.Undecided}
	} else if *mem, err = mem.Await(ctx); err != nil {
		s.Breaker.RecordFailure(start, err)
		return c.outageError(ErrUnavailable, s.LastError(), err)
	}
	return nil
}

// setFromMemory sets d to a bucket's decision. It returns false if there is none.
func (d *Decision) setFromMemory(it *sender.Item, mem *membucket.Decision) bool {
	if !mem.Decided() {
		return false
	}
	set, limits := mem.LastAnswer.Set, cachedLimitStates(mem.LastAnswer)
	tightest := &limits[mem.Binding]
	d.Allowed = mem.Verdict == membucket.Allowed
	d.Policy, d.Key, d.Cost = it.Policy, it.Key, it.Cost
	d.LimitName, d.Unit = tightest.Name, tightest.Unit
	d.Limit, d.Window = tightest.Limit, tightest.Window
	d.Remaining = mem.Remaining
	d.RetryAfter, d.ResetAfter, d.Wait = mem.RetryAfter, mem.ResetAfter, mem.Wait
	d.Mode, d.PolicyRevision = set.ModeName(), set.Revision
	switch mem.Source {
	case wire.FromLease:
		d.Source, d.Commit = api.SourceLease, mem.LastAnswer.Commit
	case wire.FromSoft:
		d.Source, d.Commit = api.SourceSoft, mem.LastAnswer.Commit
	default:
		d.Source = api.SourceLocal
	}
	if len(limits) > 1 {
		d.Limits = limits
	}
	return true
}

// cachedLimitStates converts the limits in an answer, but only once.
func cachedLimitStates(answer *membucket.Answer) []LimitState {
	limits, ok := answer.LimitStates.Load().([]LimitState)
	if !ok {
		limits = limitStates(answer.Set, answer.Values)
		answer.LimitStates.Store(limits)
	}
	return limits
}
