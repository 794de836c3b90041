package limiter

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func leased(s *wire.SetInfo) {
	s.Mode, s.LeaseTTLMS = wire.ModeLeased, 5000
	s.Limits[0].PerNS = int64(time.Hour)
}

func soft(s *wire.SetInfo) {
	s.Mode, s.SyncIntervalMS = wire.ModeSoft, 1000
	s.Limits[0].PerNS = int64(time.Hour)
}

// tokensLeft returns how many tokens a bucket has according to its shard.
func (c *fakeCluster) tokensLeft(shard uint32, policy, key string) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	r, err := wire.DecodeReply(c.machines[shard].StalePeek(wire.Op{Kind: wire.Peek, Key: key}, c.nodes["n1"].sets[policy]))
	if err != nil {
		panic(err)
	}
	var res wire.Result
	r.Next(&res)
	return res.Limits[0].Remaining
}

func TestLeasesSaveProposalsAndReturnUnusedTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.addPolicy("l", 10_000, leased)
		k := keyIn(1, 0)
		var mu sync.Mutex
		var wg sync.WaitGroup
		allowed := map[wire.Source]int64{}
		for _, n := range c.nodes { // each node holds leases of its own
			for range 4 {
				wg.Go(func() {
					for range 60 {
						res, source, err := n.doOne(t, take("l", k))
						if err != nil {
							t.Error(err)
							return
						}
						mu.Lock()
						if res.Status == wire.StatusAllowed {
							allowed[source]++
						}
						if source == wire.FromLease && res.Commit.Index == 0 {
							t.Errorf("got %+v, want the commit that granted the lease", res)
						}
						mu.Unlock()
						time.Sleep(10 * time.Millisecond)
					}
				})
			}
		}
		wg.Wait()
		submits, _ := c.counts()
		if n := allowed[wire.FromLease]; n < 500 || n+allowed[wire.FromStore] != 720 {
			t.Errorf("allowed by source: %v; want all 720, at least 500 of them leased", allowed)
		}
		if submits > 200 {
			t.Errorf("%d proposals for 720 takes, want at most 200", submits)
		}
		c.giveBack()
		if got := c.tokensLeft(1, "l", k); got != 10_000-720 {
			t.Errorf("the store has %d tokens left, want 10000-720", got)
		}
		c.nodes["n1"].wantSource(t, take("l", k), wire.FromStore)
	})
}

func TestLeasesOfManyNodesNeverExceedTheBurst(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.addPolicy("l", 100, leased)
		k := keyIn(2, 0)
		var mu sync.Mutex
		var wg sync.WaitGroup
		passed := int64(0)
		for _, n := range c.nodes {
			for range 8 {
				wg.Go(func() {
					for range 50 {
						if res, _, err := n.doOne(t, take("l", k)); err != nil {
							t.Error(err)
						} else if res.Status == wire.StatusAllowed {
							mu.Lock()
							passed++
							mu.Unlock()
						}
						time.Sleep(time.Millisecond)
					}
				})
			}
		}
		wg.Wait()
		if passed > 100 || passed < 30 {
			t.Errorf("%d takes passed, want 30 to 100", passed)
		}
	})
}

func TestSoftTakesAreChargedByTheNextSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.addPolicy("s", 100, soft)
		k := keyIn(1, 0)
		for id, n := range c.nodes {
			for i := range 30 {
				if res, source, err := n.doOne(t, take("s", k)); err != nil || res.Status != wire.StatusAllowed || source != wire.FromSoft {
					t.Fatalf("%s, take %d: got %+v from source %d, error %v; want it allowed by the soft bucket", id, i, res, source, err)
				}
			}
		}
		if submits, _ := c.counts(); submits != 0 {
			t.Errorf("%d proposals before the first sync, want none", submits)
		}
		time.Sleep(2 * time.Second)
		if got := c.tokensLeft(1, "s", k); got != 10 {
			t.Errorf("the store has %d tokens left, want 10", got)
		}
		c.nodes["n1"].wantSource(t, take("s", k), wire.FromSoft)
		c.giveBack()
		if got := c.tokensLeft(1, "s", k); got != 9 {
			t.Errorf("at the end the store has %d tokens left, want 9", got)
		}
	})
}

func TestRetriedSyncIsChargedOnce(t *testing.T) {
	for name, faults := range map[string][]fault{
		"unknown several times":   {unknownApplied, unknownLost, unknownApplied},
		"unknown, then no leader": append([]fault{unknownApplied}, repeat(refusedNoLeader, 150)...), // longer than two attempts
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newFakeCluster(t)
				c.addPolicy("s", 100, soft)
				k := keyIn(1, 0)
				n := c.nodes["n1"]
				c.injectFaults(1, faults...)
				for range 30 {
					if _, _, err := n.doOne(t, take("s", k)); err != nil {
						t.Fatal(err)
					}
				}
				time.Sleep(time.Minute)
				c.giveBack()
				if got := c.tokensLeft(1, "s", k); got != 70 {
					t.Errorf("the store has %d tokens left, want 70", got)
				}
			})
		})
	}
}

// The test also fails if a goroutine remains, because synctest waits for all of them.
func TestAbandonReturnsNoLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.addPolicy("s", 100, soft)
		c.addPolicy("l", 100, leased)
		n, k := c.nodes["n1"], keyIn(1, 0)
		for range 30 {
			for _, p := range []string{"s", "l"} {
				if res, _, err := n.doOne(t, take(p, k)); err != nil || res.Status != wire.StatusAllowed {
					t.Fatalf("%s: got %+v, error %v; want the take allowed", p, res, err)
				}
			}
		}
		before := c.applied(1)
		c.removeLeaders() // so the sync waits
		time.Sleep(3 * time.Second)
		n.Close()
		c.setLeader(1, "n1")
		time.Sleep(time.Minute)
		if after := c.applied(1); before == 0 || after != before {
			t.Errorf("%d operations are applied after Abandon and %d before; want the same number, above 0", after, before)
		}
	})
}

func TestSomeTakesAlwaysGoToTheLog(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.addPolicy("s", 100, soft)
		n, k := c.nodes["n1"], keyIn(1, 0)
		waits := take("s", k)
		waits.MaxWaitMS = 5
		for name, b := range map[string]*wire.Batch{
			"request id": batchOf(take("s", k).id("x")),
			"max wait":   batchOf(waits),
			"atomic":     atomically(batchOf(take("s", k))),
			"session":    inSession(batchOf(take("s", k)), 1),
			"mixed":      batchOf(take("s", k), peek("s", k)),
		} {
			reply, err := n.Do(t.Context(), b, Options{})
			if err != nil {
				t.Fatal(name, err)
			}
			r, all := decodeReply(t, reply)
			if r.Sets[all[0].Set].Source != wire.FromStore || all[0].Commit.Index == 0 && r.Commit.Index == 0 {
				t.Errorf("%s: got %+v with sets %+v, want a decision from the log", name, all[0], r.Sets)
			}
		}
		// A forwarded take goes to the log, too.
		body := wire.AppendBatch(nil, batchOf(take("s", k)))
		reply, err := n.DoForwarded(t.Context(), 1, body)
		if err != nil {
			t.Fatal(err)
		}
		if r, _ := decodeReply(t, reply); r.Sets[0].Source != wire.FromStore || r.Commit.Index == 0 {
			t.Errorf("a forwarded take was decided from memory: %+v", r)
		}
	})
}

func TestBatchIsPartlyDecidedFromMemory(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.addPolicy("s", 5, soft)
		n := c.nodes["n3"]
		var ops []namedOp
		for i := range 40 {
			k := keyIn(uint32(i%3)+1, i/12)
			ops = append(ops, take([]string{"s", "api"}[i%2], k))
		}
		ops = append(ops, take("s", "bad\n"), take("s", "k").cost(6))
		r, all := n.mustDo(t, batchOf(ops...))
		for i, res := range all[:40] {
			set := r.Sets[res.Set]
			if set.Policy != ops[i].policy || (set.Source == wire.FromSoft) != (ops[i].policy == "s") || res.Status != wire.StatusAllowed {
				t.Errorf("take %d of %s: got %+v with set %+v, want it allowed in its policy's mode", i, ops[i].policy, res, set)
			}
		}
		if all[40].Code != api.InvalidRequest || all[41].Code != api.CostExceedsBurst {
			t.Errorf("got %+v, want invalid-request and cost-exceeds-burst", all[40:])
		}
	})
}

func TestFailureRuleDecidesWhenALeaseIsEmpty(t *testing.T) {
	for name, tc := range map[string]struct {
		rule   wire.FailureRule
		source wire.Source
	}{
		"open":  {wire.FailOpen, wire.FromOpen},
		"local": {wire.FailLocal, wire.FromLocal},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, c *fakeCluster) {
				c.addPolicy("l", 1000, func(s *wire.SetInfo) { leased(s); s.Unavailable = tc.rule })
				n, k := c.nodes["n1"], keyIn(1, 0)
				for range 100 {
					if _, _, err := n.doOne(t, take("l", k)); err != nil {
						t.Fatal(err)
					}
					time.Sleep(time.Millisecond)
				}
				c.removeLeaders()
				sources := map[wire.Source]int{}
				var longest time.Duration
				for range 1000 {
					start := time.Now()
					_, source, err := n.doOne(t, take("l", k))
					if err != nil {
						t.Fatal(err)
					}
					longest = max(longest, time.Since(start))
					sources[source]++
				}
				if sources[wire.FromLease] == 0 || sources[tc.source] < 500 || sources[wire.FromLease]+sources[tc.source] != 1000 {
					t.Errorf("takes by source are %v, want some leased and the rest, at least 500, from source %d", sources, tc.source)
				}
				if longest > ruleTimeout {
					t.Errorf("a take lasted %v, want at most %v", longest, ruleTimeout)
				}
			})
		})
	}
}

func TestChargedTakeIsNotReportedAsFailed(t *testing.T) {
	for name, o := range map[string]Options{"forwarding": {}, "no forwarding": {NoForward: true}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, c *fakeCluster) {
				c.addPolicy("s", 100, soft)
				c.injectFaults(2, refusedOverloaded)
				reply, err := c.nodes["n1"].Do(t.Context(), batchOf(take("s", keyIn(1, 0)), take("api", keyIn(2, 0))), o)
				if err != nil {
					t.Fatalf("the first take was charged, but the whole batch failed: %v", err)
				}
				_, all := decodeReply(t, reply)
				if all[0].Status != wire.StatusAllowed || all[1].Status != wire.StatusError || all[1].Code.Info().Outcome != api.NotApplied {
					t.Errorf("got %+v, want the first take allowed and the second not applied", all)
				}
			})
		})
	}
}

func TestResetEndsTheDenialsOfALease(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.addPolicy("leased", 3, leased)
		n, k := c.nodes["n1"], keyIn(1, 0)
		for range 10 {
			n.mustDo(t, batchOf(take("leased", k)))
		}
		n.mustDo(t, batchOf(take("leased", k).as(wire.Reset).cost(0)))
		_, results := n.mustDo(t, batchOf(take("leased", k)))
		testutil.Equal(t, "status", results[0].Status, wire.StatusAllowed)
	})
}
