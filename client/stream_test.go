package client_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// keepTaking takes ten times a second, and returns the longest wait.
func keepTaking(t *testing.T, c *wiredClient, d time.Duration) (longest time.Duration) {
	t.Helper()
	for start := time.Now(); time.Since(start) < d; time.Sleep(100 * time.Millisecond) {
		longest = max(longest, timeOfTake(t, c.Client))
	}
	return longest
}

func TestOnlyAClientInUseKeepsAConnectionToEachNode(t *testing.T) {
	withBothNodes(t, func(t *testing.T, w *wired) {
		command, server := w.clientOf(wiredURLs[:1]), w.clientOf(wiredURLs[:1])
		wantAllowed(t, command.Client, "k")
		keepTaking(t, server, 3100*time.Millisecond)
		testutil.Equal(t, "connections after three seconds", server.open.Load(), 3)
		for range 30 {
			time.Sleep(10 * time.Second)
			wantAllowed(t, server.Client, "k")
		}
		testutil.Equal(t, "connections in five minutes", server.opened.Load(), 3)
		testutil.Equal(t, "connections of a command", command.opened.Load(), 1)

		w.leader.Store(1)
		w.nodes[0].server.Close()
		keepTaking(t, server, time.Second)
		testutil.Equal(t, "connections after a failover", server.opened.Load(), 3)
		time.Sleep(95 * time.Second)
		testutil.Equal(t, "connections of idle clients", command.open.Load()+server.open.Load(), 0)
	})
}

func TestALostAnswerIsChargedOnce(t *testing.T) {
	withBothNodes(t, func(t *testing.T, w *wired) {
		c := w.client()
		w.delayCommits(func(uint32) time.Duration { return rand.N(10 * time.Millisecond) })
		for range 20 {
			w.eachConn(func(conn *wiredConn) { conn.losesAnswer.Store(true) })
			var takes sync.WaitGroup
			for _, key := range crowdKeys {
				takes.Go(func() { wantAllowed(t, c.Client, key) })
			}
			takes.Wait()
		}
		testutil.Equal(t, "charged", w.spent(crowdKeys...), 60)
	})
}

func TestACallerWhoLeavesClosesNothingAndALateAnswerReachesNobody(t *testing.T) {
	withBothNodes(t, func(t *testing.T, w *wired) {
		c := w.clientOf(wiredURLs[:1])
		wantAllowed(t, c.Client, "k")
		w.delayCommits(func(uint32) time.Duration { return 300 * time.Millisecond })
		wantError(t, "an impatient take", takeWithin(10*time.Millisecond, c.Client, "k"),
			client.ErrOutcomeUnknown, context.DeadlineExceeded)
		time.Sleep(200 * time.Millisecond)
		testutil.Equal(t, "left after the third take", mustTake(t, c.Client, "api", "k").Remaining, wiredTokens-3)
		testutil.Equal(t, "closed connections", c.opened.Load()-c.open.Load(), 0)
	})
}

// The batch of a caller who has left is canceled a little later, even if it has been answered by then.
func TestALateCancelNeverReachesTheNextBatch(t *testing.T) {
	withBothNodes(t, func(t *testing.T, w *wired) {
		c := w.clientOf(wiredURLs[:1])
		keepTaking(t, c, time.Second)
		w.delayCommits(func(uint32) time.Duration { return 70 * time.Millisecond })
		for range 3 {
			wantError(t, "an impatient take", takeWithin(10*time.Millisecond, c.Client, "k"),
				client.ErrOutcomeUnknown, context.DeadlineExceeded)
			time.Sleep(70 * time.Millisecond)
			wantError(t, "the next take", takeWithin(75*time.Millisecond, c.Client, "k"))
		}
	})
}

func TestAStuckShardHoldsUpNoOther(t *testing.T) {
	withBothNodes(t, func(t *testing.T, w *wired) {
		c := w.client()
		w.delayCommits(func(shard uint32) time.Duration { return map[uint32]time.Duration{1: 10 * time.Second}[shard] })
		for range 50 {
			go takeWithin(100*time.Millisecond, c.Client, keyIn(1))
			time.Sleep(50 * time.Millisecond)
			wantError(t, "a take of a healthy shard", takeWithin(time.Millisecond, c.Client, keyIn(2)))
		}
	})
}

func TestAStoppingNodeLeavesNoOutcomeUnknown(t *testing.T) {
	withWired(t, true, func(t *testing.T, w *wired) {
		w.delayBytes(func() time.Duration { return 5 * time.Millisecond })
		c := w.client()
		keepTaking(t, c, time.Second)
		w.delayCommits(func(uint32) time.Duration { return 700 * time.Millisecond })
		var takes sync.WaitGroup
		takes.Go(func() { wantAllowed(t, c.Client, keyIn(1)) })
		time.Sleep(20 * time.Millisecond)
		takes.Go(func() { wantAllowed(t, c.Client, keyIn(2)) }) // it crosses the node's notice
		time.Sleep(time.Millisecond)
		stopped := make(chan error)
		go func() { stopped <- w.nodes[0].server.Shutdown(t.Context()) }()
		time.Sleep(20 * time.Millisecond)
		w.leader.Store(-1) // so a retry would fail
		var stream *wiredConn
		w.eachConn(func(conn *wiredConn) {
			if conn.node == w.nodes[0] && !conn.isClosed.Load() {
				stream = conn
			}
		})
		before := stream.writes.Load()
		takeWithin(50*time.Millisecond, c.Client, keyIn(3))
		takes.Wait()
		testutil.Must(t, <-stopped)
		testutil.Equal(t, "calls after the notice", stream.writes.Load(), before)
	})
}

func TestAStreamFollowsTokenChanges(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	withWired(t, true, func(t *testing.T, w *wired) {
		useToken := func(name string) {
			w.addToken(name)
			testutil.Must(t, os.WriteFile(file, []byte(name), 0o600))
		}
		revoke := func(name string) { w.change(catalogfsm.Command{RevokeToken: &catalogfsm.RevokeToken{Name: name}}) }
		w.addToken("admin")
		useToken("first")
		c := w.clientOf(wiredURLs[:1], client.WithTokenFile(file))
		wantAllowed(t, c.Client, "k")

		w.delayCommits(func(uint32) time.Duration { return 50 * time.Millisecond })
		var takes sync.WaitGroup
		takes.Go(func() { wantAllowed(t, c.Client, keyIn(1)) }) // it is still open when the stream retires
		synctest.Wait()
		useToken("second")
		revoke("first")
		wantAllowed(t, c.Client, keyIn(2))
		takes.Wait()
		wantAllowed(t, c.Client, "k")
		testutil.Equal(t, "connections", c.open.Load(), 1)

		revoke("second")
		c.opened.Store(0)
		for range 200 {
			wantError(t, "a take with a revoked token", takeWithin(time.Second, c.Client, "k"), client.ErrUnauthorized)
			time.Sleep(100 * time.Millisecond)
		}
		testutil.Between(t, "new connections for 200 rejected takes", c.opened.Load(), 1, 3)
	})
}

func TestConnectionsThatAFirewallHasForgottenAreReplacedTogether(t *testing.T) {
	withBothNodes(t, func(t *testing.T, w *wired) {
		c := w.client()
		w.delayCommits(func(uint32) time.Duration { return 14 * time.Millisecond })
		slowest(1000, 4*time.Second, func() { wantAllowed(t, c.Client, crowdKeys[rand.IntN(3)]) }) // for a large pool
		w.eachConn(func(conn *wiredConn) { conn.isForgotten.Store(true) })
		start := time.Now()
		for time.Since(start) < time.Second { // the first take may get through at a node that had no connection yet
			timeOfTake(t, c.Client)
		}
		testutil.Between(t, "the end of the long waits", time.Since(start), 0, 3500*time.Millisecond)
		testutil.Between(t, "a later wait", keepTaking(t, c, 10*time.Second), 0, 350*time.Millisecond)
	})
}

func TestAFrozenNodeIsLeftQuicklyButKeepsItsConnection(t *testing.T) {
	withBothNodes(t, func(t *testing.T, w *wired) {
		c := w.client()
		keepTaking(t, c, 4*time.Second)
		w.nodes[0].freeze(1500 * time.Millisecond)
		w.leader.Store(1)
		testutil.Between(t, "the wait", timeOfTake(t, c.Client), 300*time.Millisecond, 450*time.Millisecond)
		time.Sleep(5 * time.Second)
		testutil.Equal(t, "closed connections", c.opened.Load()-c.open.Load(), 0)
		testutil.Equal(t, "charged", w.spent("k"), 41)
	})
}

func TestBehindOneAddressAClientLeavesANodeThatIsFrozenOrCannotServe(t *testing.T) {
	withBothNodes(t, func(t *testing.T, w *wired) {
		w.leader.Store(2)
		c := w.balancedClient()
		keepTaking(t, c, time.Second)
		w.nodes[0].freeze(30 * time.Second)
		w.balanced.Store(1)
		testutil.Between(t, "the wait", keepTaking(t, c, 5*time.Second), 300*time.Millisecond, 350*time.Millisecond)

		w.nodes[1].cannotServe.Store(true)
		w.balanced.Store(2)
		testutil.Equal(t, "the wait", keepTaking(t, c, 2*time.Second), 0)
		w.eachConn(func(conn *wiredConn) {
			testutil.Equal(t, "a connection is open", !conn.isClosed.Load(), conn.node == w.nodes[2])
		})
	})
}

func TestAFarNodeGetsWarmConnectionsUnlessItHasAStream(t *testing.T) {
	withBothNodes(t, func(t *testing.T, w *wired) {
		const trip = 80 * time.Millisecond
		w.delayBytes(func() time.Duration { return trip / 2 })
		c := w.clientOf(wiredURLs[:1])
		wantAllowed(t, c.Client, "k")
		time.Sleep(5 * time.Minute)
		want := map[bool]int64{true: 1, false: 14}[w.hasStreams()]
		testutil.Equal(t, "connections", c.opened.Load(), want)
		took := slowest(200, 3*trip, func() { wantAllowed(t, c.Client, "k") })
		testutil.Between(t, "the slowest take", took, trip, trip*11/10)
	})
}

// takeSteadily takes 100 times a second, and returns how many takes have missed their deadline of a second.
func takeSteadily(d time.Duration, take func(context.Context) error) (failed int64) {
	var count atomic.Int64
	slowest(int(100*d.Seconds()), d, func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if take(ctx) != nil {
			count.Add(1)
		}
	})
	return count.Load()
}

func TestAPoolGrowsOnlyWhileAnswersAreQuickAndOtherwiseBatchesDo(t *testing.T) {
	for _, tc := range []struct {
		commit      time.Duration
		least, most int64 // connections to the leader
	}{{40 * time.Millisecond, 4, 8}, {60 * time.Millisecond, 2, 4}, {150 * time.Millisecond, 2, 4}} {
		withWired(t, false, func(t *testing.T, w *wired) {
			w.delayCommits(func(uint32) time.Duration { return tc.commit })
			c := w.balancedClient()
			failed := takeSteadily(3*time.Second, func(ctx context.Context) error {
				_, err := c.Take(ctx, "api", "k", 1)
				return err
			})
			testutil.Equal(t, fmt.Sprint("failed takes at ", tc.commit), failed, 0)
			testutil.Between(t, fmt.Sprint("connections at ", tc.commit), c.opened.Load(), tc.least, tc.most)
		})
	}
}

func TestAtomicBatchesDoNotWaitForAPool(t *testing.T) {
	withWired(t, false, func(t *testing.T, w *wired) {
		w.delayCommits(func(uint32) time.Duration { return 60 * time.Millisecond })
		c := w.client()
		testutil.Equal(t, "failed batches", takeSteadily(3*time.Second, func(ctx context.Context) error {
			_, err := c.TakeBatch(ctx, []client.Request{{Policy: "api", Key: "k"}}, client.Atomic())
			return err
		}), 0)
	})
}

// Such a balancer chooses a node for each request, so a new connection doesn't help.
func TestRequestsThatHangBehindAnHTTPBalancerGiveUpTheirPlaces(t *testing.T) {
	withWired(t, false, func(t *testing.T, w *wired) {
		c := w.balancedClient()
		wantAllowed(t, c.Client, "k")
		var batches atomic.Int64
		w.delayCommits(func(uint32) time.Duration { return time.Duration(batches.Add(1)%2) * 20 * time.Second })
		testutil.Between(t, "the longest wait", keepTaking(t, c, 10*time.Second), 300*time.Millisecond, 350*time.Millisecond)
	})
}
