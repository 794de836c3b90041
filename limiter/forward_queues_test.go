package limiter

import (
	"fmt"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/limiter/delivery"
)

// share makes the node remember another caller.
func (n *fakeNode) share() { n.delivery.NoteCaller(1) }

// start sends operations in the background, and returns when they wait for something.
func (n *fakeNode) start(timeout time.Duration, ops ...namedOp) (await func() answer) {
	done, ctx := make(chan answer, 1), within(n.t, timeout)
	go func() { done <- n.askWith(ctx, batchOf(ops...), Options{}) }()
	synctest.Wait()
	return sync.OnceValue(func() answer { return <-done })
}

func TestRequestsThatWaitShareAHopAndKeepTheirOwnResults(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.injectFaults(1, slowCommit)
		first := c.n2.start(time.Second, take("api", k1))
		pair := c.n2.start(time.Second, take("small", k1), take("api", k1))
		late := c.n2.start(time.Millisecond, take("api", k1))
		unknown := c.n2.start(time.Second, take("deleted", k1).id("id")) // only the shard can reject it
		last := c.n2.start(time.Second, take("two", k1))

		first().want("allowed 99")
		pair().want("allowed 2, allowed 98")
		late().want("failed: overloaded")
		unknown().want("unknown-policy")
		last().want("allowed 19")
		c.wantCounts(2, 2)
		testutil.Equal(t, "charges", c.applied(1), 4)
		testutil.Equal(t, "the sets in the last reply", len(last().Sets), 1)
		testutil.Equal(t, "the offset of the last take", last().results[0].Commit.Offset, 3)
		forwardQueues := reflect.ValueOf(c.n2.delivery).Elem().FieldByName("forwardQueues").FieldByName("byID")
		testutil.Equal(t, "lanes that are left", forwardQueues.Len(), 0)
	})
}

func TestAPolicyThatTheLeaderLacksDoesNotFailItsNeighbors(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.n1.lacksPolicy = "small"
		c.n1.outdated.Store(true)
		c.injectFaults(1, slowCommit)
		c.n2.start(time.Second, take("api", k1))
		lacking, neighbor := c.n2.start(time.Second, take("small", k1)), c.n2.start(time.Second, take("api", k1))
		neighbor().want("allowed 98")
		lacking().want("failed: no-leader")
	})
}

func TestCombinedTakesGetTheirOwnResultsAfterALostReply(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.injectFaults(1, slowCommit, unknownApplied)
		c.n2.start(time.Second, take("small", k1))
		plain, withID := c.n2.start(time.Second, take("api", k1)), c.n2.start(time.Second, take("api", k1).id("id"))
		plain().want("allowed 99")
		withID().want("allowed 98")
		testutil.Equal(t, "charges", c.applied(1), 3)
	})
}

func TestManyWaitingRequestsGoInSeveralBatchesAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.injectFaults(1, repeat(slowCommit, 100)...)
		start := time.Now()
		var answers []func() answer
		for i := range 20 {
			peeks := slices.Repeat([]namedOp{peek("api", keyIn(1, i))}, 1000)
			answers = append(answers, c.n2.start(time.Second, peeks...))
		}
		for _, a := range answers {
			testutil.Equal(t, "results", len(a().results), 1000)
		}
		testutil.Equal(t, "the time of two commits", time.Since(start), 4*time.Millisecond)
	})
}

func TestAStuckShardHoldsUpOnlyItsOwnKeys(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.n2.share()
		c.injectFaults(1, repeat(claimedForever, 1000)...)
		var open []func() answer
		for range 2 * c.n2.delivery.QueueUnits {
			c.n2.start(5*time.Second, take("api", k1))
			open = append(open, c.n2.start(time.Second, take("open", k1)))
		}
		start := time.Now()
		c.n2.run(take("api", k2), take("api", k3)).want("allowed 99, allowed 99")
		testutil.Equal(t, "the wait for healthy shards", time.Since(start), 0)
		for _, a := range open {
			a().want("allowed 3 by open")
		}

		c.injectFaults(1)
		c.setLeader(1, "n3")
		start = time.Now()
		c.n2.run(take("small", k1)).want("allowed 2")
		testutil.Equal(t, "the wait for the new leader", time.Since(start), 0)
		time.Sleep(time.Minute) // ends the stuck requests
	})
}

// If its own flood made its takes time out, a caller would pass by the rule open.
func TestAGreedyCallerWaitsAloneAndGainsNothing(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.n2.share()
		c.n2.delivery.QueueUnits = 2
		c.injectFaults(1, repeat(slowCommit, 1000)...)
		var flood []func() answer
		for range 200 {
			flood = append(flood, c.n2.start(100*time.Millisecond, take("open", k1)))
		}
		start := time.Now()
		c.n2.askAs(api.Caller{Token: "other"}, take("api", k1)).want("allowed 99")
		testutil.Equal(t, "the other caller's wait", time.Since(start), 2*time.Millisecond)
		counts := map[string]int{}
		for _, a := range flood {
			counts[a().String()]++
		}
		if counts["failed: too-many-requests"] == 0 || counts["allowed 3 by open"] > 0 {
			t.Error("want some to be rejected, and none to pass unchecked; got", fmt.Sprint(counts))
		}
	})
}

// A take that has lost most of its time to an outage gets its outage fallback, even if it ends up waiting in a
// forwarding queue.
func TestACallerIsBlamedOnlyIfItsOwnRequestsTookMostOfTheTime(t *testing.T) {
	for name, test := range map[string]struct {
		leaderless time.Duration
		commits    int // before the leader freezes
		want       string
	}{
		"a late election":       {800 * time.Millisecond, 1000, "allowed 3 by open"},
		"a leader that freezes": {0, 3, "allowed 3 by open"},
		"a quick election":      {50 * time.Millisecond, 1000, "failed: too-many-requests"},
	} {
		runInBubble(t, name, func(t *testing.T, c *fakeCluster) {
			c.n2.share()
			c.n2.delivery.QueueUnits = 1
			c.injectFaults(1, append(repeat(slowCommit, test.commits), repeat(claimedForever, 1000)...)...)
			flood := func() {
				for range 500 {
					c.n2.start(5*time.Second, take("open", k1))
				}
			}
			if test.leaderless > 0 {
				c.setLeader(1, "")
			} else {
				flood()
			}
			open := c.n2.start(time.Second, take("open", k1))
			if test.leaderless > 0 {
				time.Sleep(test.leaderless - delivery.MaxRetryWait/2)
				c.announce[1] = func() {} // so that the flood gets there first
				c.setLeader(1, "n3")
				flood()
			}
			got := open()
			time.Sleep(time.Minute) // ends the flood
			got.want(test.want)
		})
	}
}

func TestNoIdentityNoAccess(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.decode(c.n1.Do(t.Context(), nil, batchOf(take("api", k1)), Options{})).want("failed: unauthorized")
		c.wantCounts(0, 0)
	})
}

func TestACallerDecodesOneLargeBodyAtATime(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.n1.run(take("api", k1)).want("allowed 99") // another caller
		decode := func(token string, work func() error) error {
			return c.n1.RunQueued(within(t, time.Second), api.Caller{Token: token}, api.MaxBody, work)
		}
		nothing := func() error { return nil }
		testutil.Must(t, decode("greedy", func() error {
			testutil.Equal(t, "its second body", decode("greedy", nothing), error(delivery.ErrQueueTimeout))
			return decode("other", nothing)
		}))
	})
}
