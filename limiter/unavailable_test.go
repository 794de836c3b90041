package limiter

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/test/identity"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter/fairshare"
)

const allowedByRule = "allowed 3 by open"

func TestFailOpenAllowsTakesUntilTheShardIsBack(t *testing.T) {
	for name, drained := range map[string]bool{"running": false, "drained": true} {
		runInBubble(t, name, func(t *testing.T, c *fakeCluster) {
			if drained {
				c.stopLeasing()
			}
			c.n1.run(take("open", k1)).want("allowed 2")
			c.removeLeaders()
			start := time.Now()
			for range 9 { // more than the burst
				a := c.n1.run(take("open", k1)).want(allowedByRule)
				testutil.Equal(t, "commit", a.results[0].Commit, api.Commit{})
			}
			if waited := time.Since(start); waited > shardTimeout {
				t.Errorf("the takes lasted %v; only the first may wait, for %v", waited, shardTimeout)
			}
			c.setLeader(1, "n2")
			time.Sleep(2 * time.Second) // the documented bound; no take arrives in the meantime
			c.n1.run(take("open", k1)).want("allowed 1")
		})
	}
}

func TestFailLocalContinuesFromTheLastKnownState(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		known, fresh := take("local", k1), take("local", keyIn(1, 1))
		c.n1.run(known.cost(2)).want("allowed 1")
		c.removeLeaders()
		c.n1.run(fresh.cost(3), fresh).want("allowed 0 by local, denied 0 by local")
		c.n1.run(known).want("allowed 0 by local")
		denial := c.n1.run(known).want("denied 0 by local").results[0]
		if denial.Limits[0].RetryAfterUS == 0 || denial.Commit != (api.Commit{}) {
			t.Errorf("got the denial %+v, want a time for the retry, and no commit", denial)
		}
	})
}

func TestALocalBucketLetsTakesWait(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.removeLeaders()
		waits := take("local", k1).cost(3)
		waits.MaxWaitMS = time.Hour.Milliseconds()
		a := c.n1.run(waits, waits, waits).want("allowed 0 by local, allowed 0 by local, denied 0 by local")
		testutil.Equal(t, "wait", wire.FromMicros(a.results[1].WaitUS), time.Hour)
	})
}

func TestADrainedNodeStillHasLocalBuckets(t *testing.T) {
	for _, mode := range []string{"strict", "leased", "soft"} {
		runInBubble(t, mode, func(t *testing.T, c *fakeCluster) {
			c.putPolicy("local", "{limits: [{rate: 2, per: 1h}], on_unavailable: local, mode: "+mode+"}")
			c.stopLeasing()
			c.n1.run(take("local", k1)).want("allowed 1")
			c.removeLeaders()
			c.n1.run(take("local", k1), take("local", k1)).want("allowed 0 by local, denied 0 by local")
		})
	}
}

func TestFallbackExpires(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.putPolicy("open", "{limits: [{rate: 3, per: 1s}], on_unavailable: open, on_unavailable_for: 10s}")
		c.removeLeaders()
		c.n1.run(take("open", k1)).want(allowedByRule)
		time.Sleep(9 * time.Second)
		c.n1.run(take("open", k1)).want(allowedByRule)
		time.Sleep(time.Second)
		start := time.Now()
		c.n1.run(take("open", k1)).want("failed: no-leader")
		testutil.Equal(t, "the wait while the breaker is open", time.Since(start), 0)
	})
}

func TestFallbacksApplyOnlyToTakes(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.removeLeaders()
		open := take("open", k1)
		for name, b := range map[string]*wire.Batch{
			"closed":  batchOf(take("small", k1)),
			"refund":  batchOf(open.as(wire.Refund)),
			"peek":    batchOf(peek("open", k1)),
			"reset":   batchOf(open.as(wire.Reset).cost(0)),
			"atomic":  atomically(batchOf(open)),
			"session": inSession(batchOf(open), 1),
			"mixed":   batchOf(open, peek("open", k1)),
		} {
			testutil.Equal(t, name, c.n1.ask(b).String(), "failed: no-leader")
		}
		// In one batch, each take follows its own policy.
		c.n1.run(take("small", k1), open, take("open", k2), take("small", k2)).
			want("no-leader, allowed 3 by open, allowed 3 by open, no-leader")
	})
}

// Envoy peeks before it takes, and a Redis pipeline may mix both.
func TestFallbacksApplyToPeeksAndTakesOfAdapters(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.removeLeaders()
		for policy, want := range map[string][]bool{
			"open":  {true, true, true, true},
			"local": {true, true, false, false},
		} {
			var calls []adapter.Request
			for _, kind := range []wire.Kind{wire.Peek, wire.Take, wire.Peek, wire.Take, wire.Refund} {
				calls = append(calls, adapter.Request{Policy: policy, Op: wire.Op{Kind: kind, Key: "k", Cost: 3}})
			}
			answers := c.n1.Adapter().Decide(t.Context(), identity.Admin{}, calls)
			for i, allowed := range want {
				if a := answers[i]; a.Err != nil || a.Allowed != allowed {
					t.Errorf("%s, call %d: got %+v, want allowed=%v", policy, i, a, allowed)
				}
			}
			testutil.Equal(t, "the refund's error", api.AsProblem(answers[4].Err).Code, api.NoLeader)
		}
	})
}

// A client applies outage fallbacks itself, so it must get the policies even if the cluster is unavailable
// when it uses them for the first time.
func TestClientsGetPoliciesWithTheError(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.removeLeaders()
		b := inSession(batchOf(take("small", k1), take("open", k1), take("soft", k1), take("nowhere", k1)), 1)
		err := c.n1.askWith(t.Context(), b, Options{Hints: true}).want("failed: no-leader").err
		var got []string
		for _, s := range wire.ProblemPolicies(api.AsProblem(err)) {
			isOpen := s.OnUnavailable == wire.FailOpen
			got = append(got, fmt.Sprint(s.Policy, " ", s.ModeName(), " ", isOpen, s.Limits[0].Burst))
		}
		wantList(t, "policies", got, "small strict false 3", "open strict true 3", "soft soft false 100")
	})
}

func TestFallbackDecidesAfterAnyOutage(t *testing.T) {
	outages := []fault{refusedOverloaded, refusedDraining, unknownLost, unknownApplied, neverClaimed, claimedForever}
	for _, f := range outages {
		runInBubble(t, string(f), func(t *testing.T, c *fakeCluster) {
			c.injectFaults(1, repeat(f, 200)...) // enough for all retries
			c.n1.run(take("open", k1)).want(allowedByRule)
		})
	}
}

func TestAnImpatientCallerDoesNotOpenTheBreaker(t *testing.T) {
	const envoyTimeout = 20 * time.Millisecond // its default
	for _, tc := range []struct {
		name    string
		fault   fault
		timeout time.Duration
		want    string
	}{
		{"a healthy shard", slowCommit, envoyTimeout, "allowed 2"},
		{"a healthy shard and a very short deadline", slowCommit, 5 * time.Millisecond, "allowed 2"},
		{"a long queue", neverClaimed, envoyTimeout, allowedByRule},
		{"a new leader", refusedNotLeader, envoyTimeout, allowedByRule},
		{"a deadline that has already passed", neverClaimed, 0, "failed: overloaded"},
	} {
		runInBubble(t, tc.name, func(t *testing.T, c *fakeCluster) {
			c.putPolicy("open", "{limits: [{rate: 3, per: 1s}], on_unavailable: open, on_unavailable_for: 1s}")
			c.n1.senders.ForShard(1)
			time.Sleep(time.Minute) // so the breaker has seen no success for a long time
			c.injectFaults(1, tc.fault)
			c.n1.askWith(within(t, tc.timeout), batchOf(take("open", k1)), Options{}).want(tc.want)
			c.n1.run(take("open", keyIn(1, 1))).want("allowed 2")
		})
	}
}

func TestCancelledTakeDoesNotOpenTheBreaker(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.injectFaults(1, neverClaimed)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel)
		c.n1.askWith(ctx, batchOf(take("open", k1)), Options{}).want("failed: overloaded")
		c.n1.run(take("open", k1)).want("allowed 2")
	})
}

func TestCancelledWaitForALeaseDoesNotOpenTheBreaker(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.n1.sources(take("leased", k1), 20, 0) // enough to get leases
		c.injectFaults(1, neverClaimed)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(shardTimeout*3/4, cancel)
		for ctx.Err() == nil {
			c.n1.askWith(ctx, batchOf(take("leased", k1)), Options{})
			time.Sleep(time.Millisecond) // virtual time stands still while memory answers
		}
		c.n1.run(take("open", k1)).want("allowed 2")
	})
}

func TestABreakerStaysOpenForItsOwnShardEvenIfThePolicyIsDeleted(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.setLeader(2, "")
		c.n1.run(take("open", k2)).want(allowedByRule)
		c.n1.run(take("open", k1), take("open", k3)).want("allowed 2, allowed 2")
		delete(c.sets, "open")
		time.Sleep(time.Minute)
		for shard := uint32(1); shard <= 3; shard++ {
			isOpen := c.n1.senders.ForShard(shard).Breaker.IsOpen()
			testutil.Equal(t, fmt.Sprint("the breaker is open for shard ", shard), isOpen, shard == 2)
		}
	})
}

// A leader rejects a policy that it doesn't know, until its catalog is current. The shard works all the same.
func TestARefusedSyncDoesNotKeepTheBreakerOpen(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.n2.outdated.Store(true)
		c.n2.lacksPolicy = "soft"
		c.n1.run(take("soft", k2)).want("allowed 99 by soft")
		byRule := 0
		for range 20 {
			time.Sleep(3 * time.Second)
			byRule += c.n1.sources(take("open", k2), 1, 0)["open"]
		}
		if byRule > 5 { // each rejection may open the breaker until the next probe
			t.Errorf("the failure rule decided %d of 20 takes, want at most 5", byRule)
		}
	})
}

func TestARedirectIsNoOutage(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.n1.askWith(t.Context(), batchOf(take("open", k2)), Options{NoForward: true}).want("failed: not-leader")
	})
}

// The node has a hundredth of the usual memory, so 30 takes a second stand for 3,000.
func TestTakesThatWaitInAnOutageDoNotFillTheQuota(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.n1.inFlight = fairshare.NewBudget(fairshare.TotalBytes / 100)
		c.removeLeaders()
		answers := make(chan string, 90)
		for range cap(answers) {
			go func() { answers <- c.n1.run(take("open", k1)).String() }()
			time.Sleep(time.Second / 30)
		}
		for range cap(answers) {
			testutil.Equal(t, "the answer", <-answers, allowedByRule)
		}
	})
}
