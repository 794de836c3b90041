package limiter

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter/delivery"
)

func TestLeaderChangesAreRetried(t *testing.T) {
	for name, faults := range map[string][]fault{
		"not the leader after all":       {refusedNotLeader, refusedNotLeader},
		"a leader that cannot serve yet": {refusedNoLeader, refusedNoLeader, refusedNoLeader},
		"a leader that hands over":       {refusedDraining, refusedNotLeader},
	} {
		runInBubble(t, name, func(t *testing.T, c *fakeCluster) {
			c.injectFaults(1, faults...)
			c.n1.run(take("api", k1)).want("allowed 99")
			c.injectFaults(1, faults...)
			c.n2.run(take("api", k1)).want("allowed 98") // forwarded
		})
	}
}

func TestWrongLeaderIsRetriedWithoutASecondHop(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.n1.wrongLeader[2] = "n3"
		c.n1.run(take("api", k2)).want("allowed 99")
		c.wantCounts(1, 2) // both hops start at n1
	})
}

func TestABatchWhoseOutcomeIsLostIsAppliedOnce(t *testing.T) {
	for _, tc := range []struct {
		name  string
		batch *wire.Batch
	}{
		{"take", batchOf(take("api", k1))},
		{"take with a request id", batchOf(take("api", k1).id("a"))},
		{"refund", batchOf(take("api", k1).as(wire.Refund))},
		{"refund with a request id", batchOf(take("api", k1).as(wire.Refund).id("b"))},
		{"peek", batchOf(peek("api", k1))},
		{"reset", batchOf(take("api", k1).as(wire.Reset).cost(0))},
		{"lease", batchOf(take("api", k1).lease())},
		{"lease in a session", inSession(batchOf(take("api", k1).lease()), 1)},
		{"one of two with an id", batchOf(take("api", k1).id("c"), take("api", k1))},
		{"take with an id and a peek", batchOf(take("api", k1).id("d"), peek("api", k1))},
		{"take beside a bad one", batchOf(take("api", k1), take("nope", k1))},
		{"take with a request id beside a bad one", batchOf(take("api", k1).id("g"), take("nope", k1))},
		{"session with a bad one", inSession(batchOf(take("api", k1), take("nope", k1)), 2)},
		{"takes in a session", inSession(batchOf(take("api", k1), take("api", k1)), 1)},
		{"atomic", atomically(batchOf(take("api", k1), take("api", k1)))},
		{"atomic with ids", atomically(batchOf(take("api", k1).id("e"), take("api", k1).id("f")))},
	} {
		for _, lost := range []fault{unknownApplied, unknownLost} {
			for _, node := range []string{"n1", "n3"} {
				runInBubble(t, fmt.Sprintf("%s, %s, at %s", tc.name, lost, node), func(t *testing.T, c *fakeCluster) {
					c.injectFaults(1, lost)
					a := c.nodes[node].ask(tc.batch)
					once := newFakeCluster(t) // without a fault, for comparison
					once.nodes[node].ask(tc.batch)
					testutil.Equal(t, "error", a.err, nil)
					testutil.Equal(t, "charges", c.applied(1), once.applied(1))
				})
			}
		}
	}
}

func TestATakeWithoutAnIDDoesNotWaitForAnOldLeader(t *testing.T) {
	for _, f := range []fault{neverClaimed, claimedForever, appliedInSilence} {
		for _, node := range []string{"n1", "n3"} {
			runInBubble(t, fmt.Sprintf("%s, at %s", f, node), func(t *testing.T, c *fakeCluster) {
				c.injectFaults(1, f)
				answer := c.nodes[node].start(time.Second, take("api", k1))
				late := c.last
				c.setLeader(1, "n2")
				answer().want("allowed 99")
				if f == claimedForever {
					c.machines[1].apply(late) // the old leader may yet be elected again
				}
				testutil.Equal(t, "charges", c.applied(1), 1)
			})
		}
	}
}

func TestATakeWithoutAnIDStaysUnknownIfTheShardCannotBeAsked(t *testing.T) {
	for name, faults := range map[string][]fault{
		"no leader":                {unknownApplied, refusedOverloaded},
		"no memory for the number": {unknownLost, overQuota},
	} {
		runInBubble(t, name, func(t *testing.T, c *fakeCluster) {
			c.injectFaults(1, faults...)
			c.n1.run(take("api", k1)).want("failed: outcome-unknown")
		})
	}
}

func TestALostProbeIsNotMistakenForTheTake(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.injectFaults(1, unknownLost, unknownApplied)
		c.n1.run(take("api", k1)).want("allowed 99")
	})
}

func TestATakeWithoutAnIDNeedsNoMemoryOfItsCaller(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.injectFaults(1, overQuota)
		c.n2.run(take("api", k1)).want("allowed 99")
	})
}

func TestUnknownOutcomeStaysUnknown(t *testing.T) {
	for name, faults := range map[string][]fault{
		"then overloaded":  {unknownApplied, refusedOverloaded},
		"then no leader":   append([]fault{unknownApplied}, repeat(refusedNoLeader, 1000)...),
		"then never taken": {unknownApplied, neverClaimed},
		"then a bug":       {unknownApplied, refusedInternal},
	} {
		runInBubble(t, name, func(t *testing.T, c *fakeCluster) {
			c.injectFaults(1, faults...)
			c.n1.run(take("api", k1).id("x")).want("failed: outcome-unknown")
		})
	}
}

// If the first attempt to change a hold had an unknown outcome and the second one is rejected,
// the first one may still have been applied.
func TestRefusedRetryOfAHoldIsUnknown(t *testing.T) {
	hold := &wire.HoldArgs{ID: wire.NewHoldID(k1, [14]byte{1}), TTLMS: 1000}
	const unknown, refused = "failed: outcome-unknown", "request-id-reused"
	held := func(o namedOp) namedOp { o.Hold = hold; return o }
	renewal := &wire.Batch{N: 1, Ops: wire.AppendOp(nil, wire.Op{Kind: wire.RenewPermit, Hold: hold})}
	for name, tc := range map[string]struct {
		batch *wire.Batch
		want  string
	}{
		"a reservation":                   {batchOf(held(take("api", k1).as(wire.Reserve))), unknown},
		"a permit":                        {batchOf(held(take("api", k1).as(wire.Acquire))), unknown},
		"a renewal":                       {renewal, unknown},
		"a reservation with a request id": {batchOf(held(take("api", k1).as(wire.Reserve).id("x"))), refused},
		"a reservation in a session":      {inSession(batchOf(held(take("api", k1).as(wire.Reserve))), 1), refused},
		"a take with a request id":        {batchOf(take("api", k1).id("y")), refused},
	} {
		runInBubble(t, name, func(t *testing.T, c *fakeCluster) {
			c.injectFaults(1, unknownLost, refusedByMachine)
			c.n1.ask(tc.batch).want(tc.want)
		})
	}
}

func TestQueuedProposalIsWithdrawnAtTheDeadline(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.injectFaults(1, neverClaimed)
		testutil.Equal(t, "RetryAfter", c.n1.run(take("api", k1)).want("failed: overloaded").err.RetryAfter, time.Second)
		testutil.Equal(t, "the log can still claim the proposal", c.last.Claim(), false)
	})
}

func TestClaimedProposalIsUnknownAtTheDeadline(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.injectFaults(1, claimedForever)
		c.n1.run(take("api", k1)).want("failed: outcome-unknown")
		c.last.Done(nil, nil) // a late answer must not block the log
	})
}

func TestWaitsForAnElectionButNotForTheEndOfAnOutage(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		b := batchOf(take("api", k1))
		c.setLeader(1, "")
		time.AfterFunc(3*time.Second, func() { c.setLeader(1, "n3") })
		c.n2.ask(b).want("allowed 99")

		c.setLeader(1, "")
		const short = 150 * time.Millisecond
		for _, tc := range []struct {
			name        string
			ctx         context.Context
			least, most time.Duration
		}{
			{"with a deadline", within(t, short), 1, short - delivery.AnswerMargin},
			{"without a deadline", t.Context(), defaultTimeout - short - delivery.MaxRetryWait - delivery.AnswerMargin, defaultTimeout},
			{"after that", t.Context(), 0, delivery.MaxRetryWait + delivery.AnswerMargin},
			{"in a long outage", t.Context(), 0, 0},
		} {
			start := time.Now()
			a := c.n2.askWith(tc.ctx, b, Options{}).want("failed: no-leader")
			testutil.Equal(t, tc.name+": RetryAfter", a.err.RetryAfter, time.Second)
			if took := time.Since(start); took < tc.least || took > tc.most {
				t.Errorf("%s: gave up after %v, want %v to %v", tc.name, took, tc.least, tc.most)
			}
		}
		c.setLeader(1, "n3")
		c.n2.ask(b).want("allowed 98")
	})
}

func TestNoForwardReturnsTheLeader(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		try := func(key string) answer {
			return c.n1.askWith(t.Context(), batchOf(take("api", key)), Options{NoForward: true})
		}
		wantLeader := func(p *api.Problem, shard uint32, leader string) {
			t.Helper()
			if p.Code != api.NotLeader || p.Leader != leader || *p.Shard != shard || p.SlotMapVersion != 1 {
				t.Errorf("got %+v, want it to name the leader %q of shard %d, and the slot map", p, leader, shard)
			}
		}
		start := time.Now()
		wantLeader(try(k2).err, 2, "http://n2")
		wantLeader(c.n1.NotLeaderForKey("", k2), 2, "http://n2")
		c.setLeader(2, "")
		wantLeader(c.n1.NotLeaderForKey("", k2), 2, "")
		try(k2).want("failed: no-leader")
		testutil.Equal(t, "the time spent waiting for a leader", time.Since(start), 0)
		try(k1).want("allowed 99")

		// The node loses its leadership while the proposal waits.
		c.injectFaults(1, refusedDraining)
		time.AfterFunc(time.Millisecond, func() { c.setLeader(1, "n3") })
		wantLeader(try(k1).err, 1, "http://n3")
		c.wantCounts(2, 0)
	})
}

func TestRefusedAtomicBatchIsAnError(t *testing.T) {
	c := newFakeCluster(t)
	c.injectFaults(1, refusedByMachine, refusedByMachine)
	c.n2.ask(atomically(batchOf(take("api", k1), take("api", k1)))).want("failed: request-id-reused")
	c.n2.run(take("api", k1), take("api", k1)).want("request-id-reused, request-id-reused")
}

func TestFailedShardFailsOnlyItsOwnTakes(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.setLeader(2, "")
		c.injectFaults(3, claimedForever)
		c.n3.run(take("api", k1), take("api", k2), take("api", k3), take("api", k2)).
			want("allowed 99, no-leader, outcome-unknown, no-leader")
	})
}

func TestChargedTakeIsNotReportedAsFailed(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.n1.warm("soft", k1)
		c.injectFaults(2, refusedOverloaded)
		b := batchOf(take("soft", k1), take("api", k2))
		c.n1.ask(b).want("allowed 89 by soft, overloaded")
		c.n1.askWith(t.Context(), b, Options{NoForward: true}).want("allowed 88 by soft, not-leader")
	})
}
