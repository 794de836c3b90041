package limiter

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestLeaderChangesAreRetried(t *testing.T) {
	for _, tc := range []struct {
		name   string
		faults []fault
	}{
		{"not the leader after all", []fault{refusedNotLeader, refusedNotLeader}},
		{"a leader that cannot serve yet", []fault{refusedNoLeader, refusedNoLeader, refusedNoLeader}},
		{"a leader that hands over", []fault{refusedDraining, refusedNotLeader}},
	} {
		for _, node := range []string{"n1", "n2"} { // the leader, and one that forwards
			t.Run(tc.name+" at "+node, func(t *testing.T) {
				inBubble(t, func(t *testing.T, c *fakeCluster) {
					c.injectFaults(1, tc.faults...)
					_, all := c.nodes[node].mustDo(t, batchOf(take("api", keyIn(1, 0))))
					if all[0].Status != wire.StatusAllowed || all[0].Limits[0].Remaining != 99 {
						t.Errorf("got %+v, want it allowed with 99 tokens left", all[0])
					}
					if n := c.applied(1); n != 1 {
						t.Errorf("the take was charged %d times, want once", n)
					}
				})
			})
		}
	}
}

func TestWrongLeaderIsRetriedWithoutASecondHop(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.nodes["n1"].wrongLeader[2] = "n3"
		c.nodes["n1"].mustDo(t, batchOf(take("api", keyIn(2, 0))))
		if submits, forwards := c.counts(); submits != 1 || forwards != 2 {
			t.Errorf("%d proposals, %d hops; want 1 and 2, both from n1", submits, forwards)
		}
	})
}

func TestUnknownOutcomeIsRetriedOnlyIfSafe(t *testing.T) {
	k := keyIn(1, 0)
	for _, tc := range []struct {
		name    string
		batch   *wire.Batch
		retried bool
	}{
		{"take", batchOf(take("api", k)), false},
		{"take with a request id", batchOf(take("api", k).id("a")), true},
		{"refund", batchOf(take("api", k).as(wire.Refund)), false},
		{"refund with a request id", batchOf(take("api", k).as(wire.Refund).id("b")), true},
		{"peek", batchOf(peek("api", k)), true},
		{"reset", batchOf(take("api", k).as(wire.Reset).cost(0)), false},
		{"lease", batchOf(take("api", k).lease()), false},
		{"lease in a session", inSession(batchOf(take("api", k).lease()), 1), true},
		{"one of two with an id", batchOf(take("api", k).id("c"), take("api", k)), false},
		{"take with an id and a peek", batchOf(take("api", k).id("d"), peek("api", k)), true},
		{"take beside a bad one", batchOf(take("api", k), take("nope", k)), false},
		{"take with a request id beside a bad one", batchOf(take("api", k).id("g"), take("nope", k)), true},
		{"session with a bad one", inSession(batchOf(take("api", k), take("nope", k)), 2), true},
		{"takes in a session", inSession(batchOf(take("api", k), take("api", k)), 1), true},
		{"atomic", atomically(batchOf(take("api", k), take("api", k))), false},
		{"atomic with ids", atomically(batchOf(take("api", k).id("e"), take("api", k).id("f"))), true},
	} {
		for _, lost := range []fault{unknownApplied, unknownLost} {
			for _, node := range []string{"n1", "n3"} {
				name := tc.name + ", applied, at " + node
				if lost == unknownLost {
					name = tc.name + ", lost, at " + node
				}
				t.Run(name, func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						once := newFakeCluster(t) // without a fault, for comparison
						once.nodes[node].mustDo(t, tc.batch)
						c := newFakeCluster(t)
						c.injectFaults(1, lost)
						_, err := c.nodes[node].Do(t.Context(), tc.batch, Options{})
						submits, _ := c.counts()
						if !tc.retried {
							wantProblem(t, err, api.OutcomeUnknown)
							if submits != 1 {
								t.Errorf("the batch was sent %d times, want once", submits)
							}
							return
						}
						if err != nil {
							t.Fatal(err)
						}
						if submits != 2 || c.applied(1) != once.applied(1) {
							t.Errorf("%d attempts charged %d operations; want 2 and %d", submits, c.applied(1), once.applied(1))
						}
					})
				})
			}
		}
	}
}

func TestUnknownOutcomeStaysUnknown(t *testing.T) {
	for name, faults := range map[string][]fault{
		"then overloaded":  {unknownApplied, refusedOverloaded},
		"then no leader":   append([]fault{unknownApplied}, repeat(refusedNoLeader, 1000)...),
		"then never taken": {unknownApplied, neverClaimed},
		"then a bug":       {unknownApplied, refusedInternal},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, c *fakeCluster) {
				c.injectFaults(1, faults...)
				_, err := c.nodes["n1"].Do(shortDeadline(t), batchOf(take("api", keyIn(1, 0)).id("x")), Options{})
				wantProblem(t, err, api.OutcomeUnknown)
			})
		})
	}
}

// If the first attempt to change a hold had an unknown outcome and the second one is refused,
// the first one may still have been applied.
func TestRefusedRetryOfAHoldIsUnknown(t *testing.T) {
	k := keyIn(1, 0)
	hold := &wire.Hold{ID: wire.NewHoldID(k, [14]byte{1}), TTLMS: 1000}
	held := func(o namedOp) namedOp { o.Hold = hold; return o }
	for name, tc := range map[string]struct {
		batch       *wire.Batch
		wantUnknown bool
	}{
		"a reservation":                   {batchOf(held(take("api", k).as(wire.Reserve))), true},
		"a permit":                        {batchOf(held(take("api", k).as(wire.Acquire))), true},
		"a renewal":                       {&wire.Batch{N: 1, Ops: wire.AppendOp(nil, wire.Op{Kind: wire.Renew, Hold: hold})}, true},
		"a reservation with a request id": {batchOf(held(take("api", k).as(wire.Reserve).id("x"))), false},
		"a reservation in a session":      {inSession(batchOf(held(take("api", k).as(wire.Reserve))), 1), false},
		"a take with a request id":        {batchOf(take("api", k).id("y")), false},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, c *fakeCluster) {
				c.injectFaults(1, unknownLost, refusedByMachine)
				reply, err := c.nodes["n1"].Do(t.Context(), tc.batch, Options{})
				if tc.wantUnknown {
					wantProblem(t, err, api.OutcomeUnknown)
					return
				}
				if err != nil {
					t.Fatal(err)
				}
				if _, all := decodeReply(t, reply); all[0].Code != api.RequestIDReused {
					t.Errorf("got %+v, want request-id-reused", all[0])
				}
			})
		})
	}
}

func TestQueuedProposalIsWithdrawnAtTheDeadline(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.injectFaults(1, neverClaimed)
		_, err := c.nodes["n1"].Do(shortDeadline(t), batchOf(take("api", keyIn(1, 0))), Options{})
		if p := wantProblem(t, err, api.Overloaded); p.RetryAfter == 0 {
			t.Error("the problem has no RetryAfter")
		}
		if c.last.Claim() {
			t.Error("the log can still claim the proposal")
		}
	})
}

func TestClaimedProposalIsUnknownAtTheDeadline(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.injectFaults(1, claimedForever)
		_, err := c.nodes["n1"].Do(shortDeadline(t), batchOf(take("api", keyIn(1, 0))), Options{})
		wantProblem(t, err, api.OutcomeUnknown)
		c.last.Done(nil, nil) // a late answer must not block the log
	})
}

func TestWaitsForAnElectionButNotForTheEndOfAnOutage(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		do := func(ctx context.Context) (took time.Duration, err error) {
			start := time.Now()
			_, err = c.nodes["n2"].Do(ctx, batchOf(take("api", keyIn(1, 0))), Options{})
			return time.Since(start), err
		}
		c.setLeader(1, "")
		time.AfterFunc(3*time.Second, func() { c.setLeader(1, "n3") })
		if _, err := do(t.Context()); err != nil {
			t.Errorf("got %v, although a leader was elected in time", err)
		}

		c.setLeader(1, "")
		for _, tc := range []struct {
			name        string
			ctx         context.Context
			least, most time.Duration
		}{
			{"with a deadline", shortDeadline(t), 1, 150*time.Millisecond - answerMargin},
			{"without a deadline", t.Context(), defaultTimeout - 150*time.Millisecond - maxRetryWait - answerMargin, defaultTimeout},
			{"after that", t.Context(), 0, maxRetryWait + answerMargin},
			{"in a long outage", t.Context(), 0, 0},
		} {
			took, err := do(tc.ctx)
			if p := wantProblem(t, err, api.NoLeader); p.Outcome != api.NotApplied || p.RetryAfter == 0 {
				t.Errorf("%s: got %+v, want not applied, with a RetryAfter", tc.name, p)
			}
			if took < tc.least || took > tc.most {
				t.Errorf("%s: gave up after %v, want %v to %v", tc.name, took, tc.least, tc.most)
			}
		}
		c.setLeader(1, "n3")
		if _, err := do(t.Context()); err != nil {
			t.Errorf("after the outage: %v", err)
		}
	})
}

func TestNoForwardReturnsTheLeader(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		n := c.nodes["n1"]
		noForward := Options{NoForward: true}
		wantLeader := func(err error, leader string) {
			t.Helper()
			p := wantProblem(t, err, api.NotLeader)
			testutil.Equal(t, "leader", p.Leader, leader)
			testutil.Equal(t, "shard", *p.Shard, 2)
			testutil.Equal(t, "slot map", p.SlotMapVersion, 42)
		}
		start := time.Now()
		_, err := n.Do(t.Context(), batchOf(take("api", keyIn(2, 0))), noForward)
		wantLeader(err, "http://n2")
		wantLeader(n.NotLeaderForKey("", keyIn(2, 0)), "http://n2")
		c.setLeader(2, "")
		wantLeader(n.NotLeaderForKey("", keyIn(2, 0)), "")
		_, err = n.Do(t.Context(), batchOf(take("api", keyIn(2, 0))), noForward)
		wantProblem(t, err, api.NoLeader)
		if time.Since(start) != 0 {
			t.Error("Do waited for a leader despite NoForward")
		}
		if _, err := n.Do(t.Context(), batchOf(take("api", keyIn(1, 0))), noForward); err != nil {
			t.Errorf("as the leader: %v", err)
		}
		// The node loses its leadership while the proposal waits.
		c.injectFaults(1, refusedDraining)
		go func() {
			time.Sleep(time.Millisecond)
			c.setLeader(1, "n3")
		}()
		_, err = n.Do(t.Context(), batchOf(take("api", keyIn(1, 0))), noForward)
		if p := wantProblem(t, err, api.NotLeader); p.Leader != "http://n3" {
			t.Errorf("after a transfer: got %+v, want leader n3", p)
		}
		if _, forwards := c.counts(); forwards != 0 {
			t.Error("a batch was forwarded despite NoForward")
		}
	})
}
