package clustertest

import (
	"context"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// The leader dies after 40 to 89 takes, while others are in flight. Callers of the Go client see no error.
func TestAThousandTakesAdmitExactlyAHundredWhileTheLeaderIsKilled(t *testing.T) {
	c := sharedCluster(t)
	p := c.putTokens(t, 100)
	h, cl := newHistory(p), c.client(t)
	c.whileTheLeaderIsKilled(t, "k", 50, 40, func(_ int, progress func()) error {
		for range 20 {
			if err := h.take(cl, p.Name, "k"); err != nil {
				return err
			}
			progress()
		}
		return nil
	})
	c.wantSpent(t, h, p, "k", 100)
}

// Afterwards, the leaders are spread evenly again.
func TestARollingRestartUnderLoadFailsNoTake(t *testing.T) {
	c := sharedCluster(t)
	c.waitBalanced(t)
	p := c.putTokens(t, 1_000_000)
	h, cl := newHistory(p), c.client(t)
	keys := keyPerShard("rolling")
	l := startLoad(t, cl, h, p.Name, keys, 12)
	for _, n := range c.nodes {
		l.waitForAnswers(t, 200)
		n.terminate(t)
		l.waitForAnswers(t, 200)
		n.startAndWait(t)
	}
	l.waitForAnswers(t, 200)
	l.finish(t)
	c.checkCharges(t, h, p, keys...)
	c.waitBalanced(t)
}

// After kill -9 of all nodes, every charge and request id is still there, and the outage refills no
// bucket.
func TestKillingAllNodesLosesAndRefillsNothing(t *testing.T) {
	c := sharedCluster(t)
	slow := c.putTokens(t, 1_000_000)
	fast := c.nodes[0].putBucketPolicy(t, unique("killed-fast"), 10, time.Second, 100)
	h, cl := newHistory(slow), c.client(t)

	request := api.TakeRequest{Policy: slow.Name, Key: "id", Cost: new(int64(7)), RequestID: unique("before")}
	first := c.nodes[0].mustTake(t, request)
	called := h.now()
	drained, err := cl.Take(context.Background(), fast.Name, "k", 100)
	testutil.Must(t, err)
	if !drained.Allowed || drained.Remaining != 0 {
		t.Fatalf("a take of the whole burst returned %+v", drained)
	}
	l := startLoad(t, cl, h, slow.Name, []string{"a", "b", "c"}, 12)
	l.waitForAnswers(t, 200)
	c.killAll()
	killed := h.now()
	outage(2 * time.Second) // would refill 20 tokens
	restarted := h.now()
	c.startAll(t)
	l.waitForAnswers(t, 200)
	l.finish(t)

	c.checkCharges(t, h, slow, "a", "b", "c")
	again := c.nodes[1].mustTake(t, request)
	if !again.Duplicate || again.Commit != first.Commit || !again.Allowed {
		t.Errorf("repeating the take after the restart returned %+v, want a duplicate of %+v", again, first)
	}
	c.nodes[2].wantLeft(t, slow.Name, "id", slow.Limits[0].Burst-7)
	s := c.nodes[2].mustPeek(t, fast.Name, "k")
	uptime := h.now() - restarted + killed - called
	passed := time.Duration(s.Commit.TimeNS - drained.Commit.TimeNS)
	if passed > uptime {
		t.Errorf("%v of cluster time passed, but the nodes only ran for %v", passed, uptime)
	}
	if want := min(100, int64(10*passed/time.Second)); s.Remaining != want {
		t.Errorf("%d tokens left after %v, want %d", s.Remaining, passed, want)
	}
}

// The second answer is the first decision, and says that it is a duplicate. A block survives the change, too.
func TestATakeRepeatedAfterALeaderChangeIsChargedOnce(t *testing.T) {
	c := sharedCluster(t)
	p := c.putTokens(t, 100)
	leader := c.leaderOf(t, "k")
	others := c.others(leader)
	request := api.TakeRequest{Policy: p.Name, Key: "k", Cost: new(int64(30)), RequestID: unique("once")}
	first := others[0].mustTake(t, request)
	login := others[0].putPolicy(t, api.Policy{
		Name: unique("login"), Limits: oneBucket(1, time.Hour, 5), BlockFor: []api.Duration{api.Duration(time.Hour)},
	})
	for _, allowed := range []bool{true, false} {
		d := others[0].mustTake(t, api.TakeRequest{Policy: login.Name, Key: "k", Cost: new(int64(3))})
		testutil.Equal(t, "a take of 3 from 5 tokens is allowed", d.Allowed, allowed)
	}
	leader.kill()
	var again api.Decision
	testutil.EventuallyOK(t, "the new leader answers", func() (err error) {
		again, err = others[1].take(request)
		return err
	})
	testutil.Equal(t, "the first answer is a duplicate", first.Duplicate, false)
	testutil.Equal(t, "the second answer is a duplicate", again.Duplicate, true)
	testutil.Equal(t, "its commit", again.Commit, first.Commit)
	testutil.Equal(t, "it is allowed", again.Allowed, true)
	testutil.Equal(t, "its tokens left", again.Remaining, 70)
	others[0].wantLeft(t, p.Name, "k", 70)
	if d := others[1].mustTake(t, api.TakeRequest{Policy: login.Name, Key: "k"}); d.Allowed || d.RetryAfterMS < 3e6 {
		t.Errorf("a blocked key with 2 tokens left got %+v, want a denial for almost an hour", d)
	}
	// A different request must not use the same id.
	request.Cost = new(int64(31))
	if _, err := others[0].take(request); api.AsProblem(err).Code != api.RequestIDReused {
		t.Errorf("another cost under the same request id: %v, want %s", err, api.RequestIDReused)
	}
}

// The leader wakes up after another node has taken over.
func TestAFrozenLeaderChargesNothingTwice(t *testing.T) {
	c := sharedCluster(t)
	p := c.putTokens(t, 1_000_000)
	h, cl := newHistory(p), c.client(t)
	leader := c.leaderOf(t, "k")
	l := startLoad(t, cl, h, p.Name, []string{"k"}, 12)
	l.waitForAnswers(t, 200)
	leader.freeze(t)
	outage(3 * time.Second)
	c.leader(t, shardOf("k"), c.others(leader)...)
	l.waitForAnswers(t, 200)
	leader.thaw(t)
	leader.waitReady(t)
	l.waitForAnswers(t, 200)
	l.finish(t)
	c.checkCharges(t, h, p, "k")
}
