package limiter

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// takeEverywhere sends takes from several goroutines on each node. It counts the allowed ones by who decided.
func (c *fakeCluster) takeEverywhere(op namedOp, goroutines, times int, pause time.Duration) map[string]int {
	counts := make(chan map[string]int)
	for _, n := range c.nodes {
		for range goroutines {
			go func() { counts <- n.sources(op, times, pause) }()
		}
	}
	allowed := map[string]int{}
	for range len(c.nodes) * goroutines {
		for source, n := range <-counts {
			allowed[source] += n
		}
	}
	return allowed
}

func TestLeasesSaveProposalsAndReturnUnusedTokens(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.putPolicy("leased", "{limits: [{rate: 10000, per: 1h}], mode: leased, lease_ttl: 5s}")
		allowed := c.takeEverywhere(take("leased", k1), 4, 60, 10*time.Millisecond)
		if allowed["lease"] < 500 || allowed["lease"]+allowed["store"] != 720 {
			t.Errorf("allowed by source: %v; want all 720, at least 500 of them leased", allowed)
		}
		c.stopLeasing()
		if c.submits > 200 {
			t.Errorf("%d proposals for 720 takes, want at most 200", c.submits)
		}
		c.n1.run(take("leased", k1)).want("allowed 9279")
	})
}

func TestALeasedTakeHasTheCommitOfItsLease(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.n1.sources(take("leased", k1), 20, time.Millisecond)
		if a := c.n1.run(take("leased", k1)); a.source(0) != "lease" || a.results[0].Commit.Index == 0 {
			t.Errorf("got %q with %+v, want a leased take with a commit", a, a.results[0].Commit)
		}
	})
}

func TestSoftTakesAreChargedByTheNextSync(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		testutil.Equal(t, "soft takes", c.takeEverywhere(take("soft", k1), 1, 30, 0)["soft"], 90)
		c.wantCounts(0, 0)
		time.Sleep(2 * time.Second)
		c.n1.stalePeek("soft", k1).want("state 10")
		testutil.Equal(t, "later soft takes", c.n1.sources(take("soft", k1), 1, 0)["soft"], 1)
		c.stopLeasing()
		c.n1.stalePeek("soft", k1).want("state 9")
	})
}

func TestRetriedSyncIsChargedOnce(t *testing.T) {
	for name, faults := range map[string][]fault{
		"unknown several times":   {unknownApplied, unknownLost, unknownApplied},
		"unknown, then no leader": append([]fault{unknownApplied}, repeat(refusedNoLeader, 150)...), // over 2 attempts
		"every commit is slow":    repeat(verySlowCommit, 1000),
	} {
		runInBubble(t, name, func(t *testing.T, c *fakeCluster) {
			c.injectFaults(1, faults...)
			c.n1.sources(take("soft", k1), 30, 0)
			time.Sleep(10 * time.Minute)
			c.stopLeasing()
			c.n1.stalePeek("soft", k1).want("state 70")
		})
	}
}

func TestTheLastSyncWaitsForANewLeader(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.removeLeaders()
		c.n1.run(take("open", k1)).want(allowedByRule) // opens the breaker
		c.n1.sources(take("soft", k1), 30, 0)
		time.AfterFunc(500*time.Millisecond, func() { c.setLeader(1, "n1") })
		c.n1.StopSpending(within(t, time.Second))
		c.n1.stalePeek("soft", k1).want("state 70")
	})
}

// The test also fails if a goroutine remains, because synctest waits for all of them.
func TestCloseSendsNothingMore(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.n1.sources(take("soft", k1), 30, 0)
		c.n1.sources(take("leased", k1), 30, 0)
		c.removeLeaders() // so the sync waits
		time.Sleep(3 * time.Second)
		c.n1.Close()
		synctest.Wait()
		before := c.submits
		c.setLeader(1, "n1")
		time.Sleep(time.Minute)
		c.wantCounts(before, 0)
		c.n1.stalePeek("soft", k1).want("state 100")
	})
}

func TestSomeTakesAlwaysGoToTheLog(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		soft, waits := take("soft", k1), take("soft", k1)
		waits.MaxWaitMS = 5
		c.n1.run(soft.id("x")).want("allowed 99")
		c.n1.run(waits).want("allowed 98")
		c.n1.ask(atomically(batchOf(soft))).want("allowed 97")
		c.n1.ask(inSession(batchOf(soft), 1)).want("allowed 96")
		c.n1.run(soft, peek("soft", k1)).want("allowed 95, state 95")
		c.wantCounts(5, 0)
	})
}

func TestBatchIsPartlyDecidedFromMemory(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.n3.run(
			take("soft", k1), take("small", k2), take("soft", k2).cost(2), take("small", k3).cost(2),
			take("soft", k1), take("soft", "bad\n"), take("soft", k1).cost(101),
		).want("allowed 99 by soft, allowed 2, allowed 98 by soft, allowed 1, " +
			"allowed 98 by soft, invalid-request, cost-exceeds-burst")
	})
}

func TestFailureRuleDecidesWhenALeaseIsEmpty(t *testing.T) {
	for _, rule := range []string{"open", "local"} {
		runInBubble(t, rule, func(t *testing.T, c *fakeCluster) {
			const leased = "limits: [{rate: 1000, per: 1h}], mode: leased, lease_ttl: 5s"
			c.putPolicy("leased", "{"+leased+", on_unavailable: "+rule+"}")
			c.n1.sources(take("leased", k1), 100, time.Millisecond)
			c.removeLeaders()
			decided := map[string]int{}
			for range 1000 {
				start := time.Now()
				decided[c.n1.run(take("leased", k1)).source(0)]++
				if took := time.Since(start); took > shardTimeout {
					t.Errorf("a take lasted %v, want at most %v", took, shardTimeout)
				}
			}
			if decided["lease"] == 0 || decided[rule] < 500 || decided["lease"]+decided[rule] != 1000 {
				t.Errorf("takes by source are %v, want some leased and the rest, at least 500, by the rule", decided)
			}
		})
	}
}

func TestResetEndsTheDenialsOfALease(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		allowed := c.n1.sources(take("leased", k1), 110, 0)
		testutil.Equal(t, "takes allowed before the reset", allowed["lease"]+allowed["store"], 100)
		c.n1.run(take("leased", k1).as(wire.Reset).cost(0)).want("reset")
		testutil.Equal(t, "status", c.n1.run(take("leased", k1)).results[0].Status, wire.StatusAllowed)
	})
}
