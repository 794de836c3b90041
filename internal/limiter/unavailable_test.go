package limiter

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func failOpen(s *wire.SetInfo) { s.Unavailable = wire.FailOpen }

func TestFailOpenAllowsTakesUntilTheShardIsBack(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.addPolicy("open", 3, failOpen)
		n, k := c.nodes["n1"], keyIn(1, 0)
		if res, source, err := n.doOne(t, take("open", k)); err != nil || res.Limits[0].Remaining != 2 || source != wire.FromStore {
			t.Fatalf("got %+v from source %d, error %v; want 2 tokens left in the store", res, source, err)
		}
		c.removeLeaders()
		start := time.Now()
		for i := range 9 { // more than the burst
			res, source, err := n.doOne(t, take("open", k))
			testutil.Must(t, err)
			testutil.Equal(t, "status", res.Status, wire.StatusAllowed)
			testutil.Equal(t, "source", source, wire.FromOpen)
			testutil.Equal(t, "commit", res.Commit, api.Commit{})
			if waited := time.Since(start); waited > ruleTimeout {
				t.Fatalf("take %d came after %v; only the first may wait, for %v", i, waited, ruleTimeout)
			}
		}
		c.setLeader(1, "n1")
		time.Sleep(2 * time.Second) // the documented bound; no take arrives in the meantime
		n.wantSource(t, take("open", k), wire.FromStore)
	})
}

func TestFailLocalContinuesFromTheLastKnownState(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.addPolicy("local", 4, func(s *wire.SetInfo) {
			s.Unavailable = wire.FailLocal
			s.Limits[0].PerNS = int64(time.Hour) // so that the bucket doesn't refill
		})
		n, known, fresh := c.nodes["n1"], keyIn(1, 0), keyIn(1, 1)
		n.wantSource(t, take("local", known).cost(3), wire.FromStore)
		c.removeLeaders()
		for key, left := range map[string]int{known: 1, fresh: 4} {
			for i := range left + 2 {
				res, source, err := n.doOne(t, take("local", key))
				want := wire.StatusAllowed
				if i >= left {
					want = wire.StatusDenied
				}
				testutil.Must(t, err)
				testutil.Equal(t, fmt.Sprintf("take %d of %d", i, left), res.Status, want)
				testutil.Equal(t, "source", source, wire.FromLocal)
				testutil.Equal(t, "commit", res.Commit, api.Commit{})
				if res.Status == wire.StatusDenied && res.Limits[0].RetryAfterUS == 0 {
					t.Errorf("got the denial %+v, want a RetryAfter", res)
				}
			}
		}
	})
}

func TestFailureRuleExpires(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.addPolicy("open", 3, func(s *wire.SetInfo) { s.Unavailable, s.UnavailableForMS = wire.FailOpen, 10_000 })
		c.removeLeaders()
		n, k := c.nodes["n1"], keyIn(1, 0)
		n.wantSource(t, take("open", k), wire.FromOpen)
		time.Sleep(9 * time.Second)
		n.wantSource(t, take("open", k), wire.FromOpen)
		time.Sleep(time.Second)
		start := time.Now()
		_, _, err := n.doOne(t, take("open", k))
		wantProblem(t, err, api.NoLeader)
		if time.Since(start) > 0 {
			t.Error("the take waited although the breaker is open")
		}
	})
}

func TestFailureRulesApplyOnlyToTakes(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.addPolicy("open", 3, failOpen)
		c.removeLeaders()
		n, k := c.nodes["n1"], keyIn(1, 0)
		for name, b := range map[string]*wire.Batch{
			"closed":  batchOf(take("small", k)),
			"refund":  batchOf(take("open", k).as(wire.Refund)),
			"peek":    batchOf(peek("open", k)),
			"reset":   batchOf(take("open", k).as(wire.Reset).cost(0)),
			"atomic":  atomically(batchOf(take("open", k))),
			"session": inSession(batchOf(take("open", k)), 1),
			"mixed":   batchOf(take("open", k), peek("open", k)),
		} {
			if reply, err := n.Do(t.Context(), b, Options{}); err == nil {
				_, all := decodeReply(t, reply)
				t.Errorf("%s: got %+v, want no-leader", name, all)
			} else {
				wantProblem(t, err, api.NoLeader)
			}
		}
		// In one batch, each take follows its own policy.
		r, all := n.mustDo(t, batchOf(take("small", k), take("open", k), take("open", keyIn(2, 0)), take("small", keyIn(2, 0))))
		for i, res := range all {
			if i == 0 || i == 3 {
				if res.Code != api.NoLeader {
					t.Errorf("take %d: got %+v, want no-leader", i, res)
				}
			} else if res.Status != wire.StatusAllowed || r.Sets[res.Set].Source != wire.FromOpen {
				t.Errorf("take %d: got %+v with sets %+v, want it allowed by the rule", i, res, r.Sets)
			}
		}
	})
}

// A client applies failure rules itself, so it must get the policies even if the store is unavailable
// when it uses them for the first time.
func TestClientsGetPoliciesWithTheError(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.addPolicy("open", 3, failOpen)
		c.addPolicy("soft", 5, func(s *wire.SetInfo) { s.Mode, s.SyncIntervalMS = wire.ModeSoft, 100 })
		n, k := c.nodes["n1"], keyIn(1, 0)
		c.removeLeaders()
		b := inSession(batchOf(take("small", k), take("open", k), take("soft", k), take("nowhere", k)), 1)
		_, err := n.Do(shortDeadline(t), b, Options{})
		var got []string
		for _, s := range wire.SetsOf(wantProblem(t, n.AttachPolicies(b, err), api.NoLeader)) {
			got = append(got, fmt.Sprintf("%s %d %d %d", s.Policy, s.Mode, s.Unavailable, s.Limits[0].Burst))
		}
		want := []string{"small 0 0 3", "open 0 1 3", fmt.Sprintf("soft %d 0 5", wire.ModeSoft)}
		if !slices.Equal(got, want) {
			t.Errorf("got the policies %q, want %q", got, want)
		}
	})
}

func TestFailureRuleDecidesAfterAnyOutage(t *testing.T) {
	for name, f := range map[string]fault{
		"overloaded": refusedOverloaded, "draining": refusedDraining, "unknown": unknownLost, "applied": unknownApplied,
		"stuck before": neverClaimed, "stuck after": claimedForever,
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, c *fakeCluster) {
				c.addPolicy("open", 3, failOpen)
				c.injectFaults(1, repeat(f, 200)...) // enough for all retries
				c.nodes["n1"].wantSource(t, take("open", keyIn(1, 0)), wire.FromOpen)
			})
		})
	}
}

func TestCancelledTakeDoesNotOpenTheBreaker(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.addPolicy("open", 3, failOpen)
		c.injectFaults(1, neverClaimed)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel)
		if reply, err := c.nodes["n1"].Do(ctx, batchOf(take("open", keyIn(1, 0))), Options{}); err == nil {
			t.Errorf("got the reply %x, want an error", reply)
		}
		c.nodes["n1"].wantSource(t, take("open", keyIn(1, 1)), wire.FromStore)
	})
}

func TestShortDeadlineDoesNotOpenTheBreaker(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.addPolicy("open", 3, func(s *wire.SetInfo) { s.Unavailable, s.UnavailableForMS = wire.FailOpen, 1000 })
		time.Sleep(time.Minute)
		n := c.nodes["n1"]
		for _, f := range []fault{neverClaimed, refusedNotLeader} {
			c.injectFaults(1, f)
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
			defer cancel()
			reply, err := n.Do(ctx, batchOf(take("open", keyIn(1, 0))), Options{})
			testutil.Must(t, err)
			r, _ := decodeReply(t, reply)
			testutil.Equal(t, "source", r.Sets[0].Source, wire.FromOpen)
			n.wantSource(t, take("open", keyIn(1, 1)), wire.FromStore)
		}
	})
}

// Envoy's default timeout is 20 ms.
func TestShortDeadlineStillWaitsForAHealthyShard(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.addPolicy("open", 3, failOpen)
		for _, timeout := range []time.Duration{5 * time.Millisecond, 20 * time.Millisecond, 50 * time.Millisecond} {
			c.injectFaults(1, slowCommit)
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			reply, err := c.nodes["n1"].Do(ctx, batchOf(take("open", keyIn(1, 0))), Options{})
			testutil.Must(t, err)
			r, _ := decodeReply(t, reply)
			testutil.Equal(t, fmt.Sprint("source with a timeout of ", timeout), r.Sets[0].Source, wire.FromStore)
		}
	})
}

func TestDeletingAPolicyDoesNotEndAnOutage(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.addPolicy("open", 3, failOpen)
		c.setLeader(1, "")
		n := c.nodes["n1"]
		n.wantSource(t, take("open", keyIn(1, 0)), wire.FromOpen)
		delete(n.sets, "open")
		time.Sleep(time.Minute)
		testutil.Equal(t, "ongoing", n.link(1).breaker.IsOpen(), true)
	})
}

func TestEachShardHasItsOwnBreaker(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.addPolicy("open", 3, failOpen)
		c.setLeader(2, "")
		n := c.nodes["n1"]
		for shard, want := range map[uint32]wire.Source{1: wire.FromStore, 2: wire.FromOpen, 3: wire.FromStore} {
			n.wantSource(t, take("open", keyIn(shard, 0)), want)
		}
		for id := uint32(1); id <= 3; id++ {
			if open := n.link(id).breaker.IsOpen(); open != (id == 2) {
				t.Errorf("the breaker of shard %d has open=%v, want only shard 2's open", id, open)
			}
		}
	})
}

// Envoy peeks before it takes, and a Redis pipeline may mix both.
func TestFailureRulesApplyToPeeksAndTakesOfAdapters(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.addPolicy("open", 1, failOpen)
		c.addPolicy("local", 1, func(s *wire.SetInfo) { s.Unavailable, s.Limits[0].PerNS = wire.FailLocal, int64(time.Hour) })
		c.removeLeaders()
		for policy, want := range map[string][]bool{"open": {true, true, true, true}, "local": {true, true, false, false}} {
			var calls []wire.Call
			for _, kind := range []wire.Kind{wire.Peek, wire.Take, wire.Peek, wire.Take, wire.Refund} {
				calls = append(calls, wire.Call{Policy: policy, Op: wire.Op{Kind: kind, Key: "k", Cost: 1}})
			}
			answers := c.nodes["n1"].Decide(t.Context(), calls)
			for i, allowed := range want {
				if a := answers[i]; a.Err != nil || a.Allowed != allowed {
					t.Errorf("%s, call %d: got %+v, want allowed=%v", policy, i, a, allowed)
				}
			}
			wantProblem(t, answers[4].Err, api.NoLeader)
		}
	})
}

func TestADrainedNodeNoticesTheEndOfAnOutage(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.addPolicy("open", 3, failOpen)
		n, k := c.nodes["n1"], keyIn(1, 0)
		n.StopLeasing(t.Context())
		c.removeLeaders()
		n.wantSource(t, take("open", k), wire.FromOpen)
		c.setLeader(1, "n2")
		time.Sleep(2 * time.Second)
		n.wantSource(t, take("open", k), wire.FromStore)
	})
}

func TestADrainedNodeStillHasLocalBuckets(t *testing.T) {
	for _, mode := range []func(*wire.SetInfo){func(*wire.SetInfo) {}, leased, soft} {
		inBubble(t, func(t *testing.T, c *fakeCluster) {
			c.addPolicy("local", 2, func(s *wire.SetInfo) {
				mode(s)
				s.Unavailable, s.Limits[0].PerNS = wire.FailLocal, int64(time.Hour)
			})
			n, k := c.nodes["n1"], keyIn(1, 0)
			n.StopLeasing(t.Context())
			n.wantSource(t, take("local", k), wire.FromStore)
			c.removeLeaders()
			_, results := n.mustDo(t, batchOf(take("local", k), take("local", k)))
			testutil.Equal(t, "first take", results[0].Status, wire.StatusAllowed)
			testutil.Equal(t, "second take", results[1].Status, wire.StatusDenied)
		})
	}
}

func TestFailureRuleDoesNotApplyIfTheDeadlineHadAlreadyPassed(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.addPolicy("open", 3, failOpen)
		c.injectFaults(1, neverClaimed)
		ctx, cancel := context.WithTimeout(t.Context(), 0)
		defer cancel()
		_, err := c.nodes["n1"].Do(ctx, batchOf(take("open", keyIn(1, 0))), Options{})
		wantProblem(t, err, api.Overloaded)
	})
}
