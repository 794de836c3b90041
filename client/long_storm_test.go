//go:build check

package client_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// A failure outlasts its cause if clients answer slowness with more work. The busy clients take 100 times a second.
func TestConnectionsAndRequestsAreBoundedHoweverLongTheStoreIsSlow(t *testing.T) {
	const phase = 10 * time.Second
	seed := testutil.Seed(t)
	// Each node may get a request for each shard, a question, and a few spare ones. In an outage, it closes
	// each connection after a second.
	ofRequests := cost{open: 33, opened: 100, perSecond: 70}
	for _, way := range []struct {
		name                   string
		hasStreams, isBalanced bool
		bound                  cost
	}{
		{"streams", true, false, cost{open: 3, opened: 0, perSecond: 50}},
		// A client looks for a better node once a second.
		{"streams through a balancer", true, true, cost{open: 15, opened: 35, perSecond: 50}},
		{"requests", false, false, ofRequests},
	} {
		t.Run(way.name, func(t *testing.T) {
			withWired(t, way.hasStreams, func(t *testing.T, w *wired) {
				newClient := w.client
				if way.isBalanced {
					newClient = w.balancedClient
				}
				cr := startCrowd(t, seed, newClient)
				wantBounded := func(what string, bound cost) {
					t.Helper()
					got, _ := cr.watch(phase)
					t.Logf("%s: %+v", what, got)
					if got.open > bound.open || got.opened > bound.opened || got.perSecond > bound.perSecond {
						t.Errorf("%s: a client caused %+v, want at most %+v", what, got, bound)
					}
				}
				wantHealthy := func(what string) {
					t.Helper()
					_, failed := cr.watch(3 * time.Second)
					testutil.Equal(t, "failed takes "+what, failed, 0)
				}
				wantHealthy("at first")
				time.Sleep(phase)

				w.delayCommits(func(uint32) time.Duration { return 1200 * time.Millisecond })
				wantBounded("late answers", way.bound)
				w.delayCommits(func(uint32) time.Duration { return 0 })
				w.delayBytes(func() time.Duration { return rand.N(800 * time.Millisecond) })
				bound := way.bound
				if way.isBalanced { // if a new connection's upgrade takes over a second, the client sends requests
					bound.open, bound.opened = ofRequests.open, ofRequests.opened
				}
				wantBounded("busy nodes", bound)
				w.delayBytes(func() time.Duration { return 0 })
				time.Sleep(3 * time.Second)
				wantHealthy("afterwards")

				w.leader.Store(-1)
				w.nodes[0].server.Close()
				w.balanced.Store(1)
				time.AfterFunc(200*time.Millisecond, func() { w.leader.Store(1) })
				wantHealthy("in a failover")

				w.leader.Store(-1)
				wantBounded("an outage", way.bound)
				w.leader.Store(2)
				time.Sleep(2 * time.Second)
				wantHealthy("after the outage")

				cr.stop()
				time.Sleep(10 * time.Second)
				allowed := cr.allowed.Load()
				testutil.Between(t, "charged", w.spent(crowdKeys...), allowed, allowed+cr.unknown.Load())
			})
		})
	}
}
