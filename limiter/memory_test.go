package limiter

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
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

// Every change of an override is a revision of its policy.
func TestARevisionEndsALeaseOnlyIfItChangesTheKeysLimits(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		const doc = "{limits: [{rate: 10000, per: 1h}], mode: leased, lease_ttl: 5s}"
		c.putPolicy("leased", doc)
		c.n1.sources(take("leased", k1), 100, time.Millisecond)
		for range 5 {
			c.putPolicy("leased", doc)
			testutil.Equal(t, "the source after a new revision", c.n1.run(take("leased", k1)).source(0), "lease")
		}
		c.putPolicy("leased", strings.Replace(doc, "10000", "9000", 1))
		testutil.Equal(t, "the source after an edit", c.n1.run(take("leased", k1)).source(0), "store")
	})
}

func TestSoftTakesAreChargedByTheNextSync(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		for _, n := range c.nodes {
			n.warm("soft", k1)
		}
		testutil.Equal(t, "soft takes", c.takeEverywhere(take("soft", k1), 1, 20, 0)["soft"], 60)
		c.n1.stalePeek("soft", k1).want("state 70")
		time.Sleep(time.Second)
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
			c.n1.warm("soft", k1)
			c.injectFaults(1, faults...)
			c.n1.sources(take("soft", k1), 20, 0)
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
		c.n1.warm("soft", k1)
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
		c.n1.stalePeek("soft", k1).want("state 90")
	})
}

func TestSomeTakesAlwaysGoToTheLog(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		soft := take("soft", k1)
		c.n1.warm("soft", k1)
		c.n1.run(soft.id("x")).want("allowed 89")
		c.n1.ask(atomically(batchOf(soft))).want("allowed 88")
		c.n1.ask(inSession(batchOf(soft), 1)).want("allowed 87")
		c.n1.run(soft, peek("soft", k1)).want("allowed 86, state 86")
		c.n1.run(soft).want("allowed 85 by soft")
	})
}

func TestBatchIsPartlyDecidedFromMemory(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.n3.warm("soft", k1)
		c.n3.warm("soft", k2)
		c.n3.run(
			take("soft", k1), take("small", k2), take("soft", k2).cost(2), take("small", k3).cost(2),
			take("soft", k1), take("soft", "bad\n"), take("soft", k1).cost(101),
		).want("allowed 89 by soft, allowed 2, allowed 88 by soft, allowed 1, " +
			"allowed 88 by soft, invalid-request, cost-exceeds-burst")
	})
}

func TestAQuietSoftKeyIsDecidedInAnOutageAndChargedAfterIt(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.n1.run(take("soft", k1).cost(60)).want("allowed 40")
		c.removeLeaders()
		c.n1.run(take("soft", k1).cost(30)).want("allowed 10 by soft")
		c.n1.run(take("soft", k1).cost(30)).want("denied 10 by soft")
		c.n1.run(take("soft", k1).id("x")).want("failed: no-leader")
		c.setLeader(1, "n1")
		time.Sleep(10 * time.Second)
		c.n1.stalePeek("soft", k1).want("state 10")
	})
}

func TestASoftTakeThatTimesOutAtANodeCountsOnce(t *testing.T) {
	for _, f := range []fault{claimedForever, appliedInSilence} {
		for _, idPrefix := range []string{"", api.DisposableID} {
			runInBubble(t, fmt.Sprint(f, "/", idPrefix), func(t *testing.T, c *fakeCluster) {
				c.injectFaults(1, slices.Repeat([]fault{f}, 3)...)
				var callers sync.WaitGroup
				other := keyIn(1, 1)
				for i := range 8 { // the first goes alone, and the others are combined
					own, next := take("soft", k1).cost(int64(1+i)), take("soft", other)
					if idPrefix != "" {
						own, next = own.id(fmt.Sprint(idPrefix, i)), next.id(fmt.Sprint(idPrefix, "next", i))
					}
					callers.Go(func() {
						a := c.n2.run(next.cost(30), own) // from the fourth on, that first take is denied
						testutil.Equal(t, "the source", a.source(1), api.SourceSoft)
					})
					time.Sleep(10 * time.Millisecond)
				}
				callers.Wait()
				time.Sleep(time.Minute)
				c.n1.stalePeek("soft", k1).want("state 64")
				c.n1.stalePeek("soft", other).want("state 10")
			})
		}
	}
}

func TestARefundInAMixedBatchSeesTakesFromMemory(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		for _, policy := range []string{"leased", "soft"} {
			c.n2.warm(policy, k1)
			testutil.Equal(t, "takes that the store decided", c.n2.sources(take(policy, k1), 20, 0)["store"], 0)
			c.n3.run(take(policy, k1).as(wire.Refund).cost(30), peek(policy, k1)).want("refunded 100, state 100")
			time.Sleep(time.Minute)
			c.n1.stalePeek(policy, k1).want("state 100")
		}
	})
}

func TestFallbackDecidesWhenALeaseIsEmpty(t *testing.T) {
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
