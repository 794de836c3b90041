//go:build check

package sim

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// medianWait sends takes at random times, without waiting for earlier ones, and returns the median of their times.
func (c scene) medianWait(tk *taker, perSecond int, length time.Duration) time.Duration {
	var takes sync.WaitGroup
	waits := make([]time.Duration, int(length.Seconds()*float64(perSecond)))
	for i := range waits {
		time.Sleep(time.Duration(c.w.rng.ExpFloat64() * float64(time.Second) / float64(perSecond)))
		takes.Go(func() {
			start := time.Now()
			tk.takeOnce()
			waits[i] = time.Since(start)
		})
	}
	takes.Wait()
	slices.Sort(waits)
	return waits[len(waits)/2]
}

func TestATakeWaitsForTheNetworkAndTheDiskAlone(t *testing.T) {
	const ms = time.Millisecond
	for _, tc := range []struct{ roundTrip, sync time.Duration }{{8 * ms, 0}, {2 * ms, 4 * ms}, {0, 10 * ms}} {
		t.Run(fmt.Sprintf("round trips of %v, syncs of %v", tc.roundTrip, tc.sync), func(t *testing.T) {
			s := setup{nodes: 3, configure: withDefaultSnapshots, distance: tc.roundTrip / 2, syncTime: tc.sync}
			s.run(t, func(t *testing.T, c scene) {
				leader := c.leaderOf(1)
				for _, way := range []struct {
					*taker
					hops time.Duration
				}{
					{c.withClient("client", c.nodes), 2},
					{c.overHTTP("HTTP at the leader", leader), 2},
					{c.overHTTP("HTTP at a follower", without(c.nodes, leader)[0]), 3},
				} {
					// The simulation's own latency adds 0.3 ms to a round trip, and 0.5 ms to a sync.
					network, sync := way.hops*(tc.roundTrip+300*time.Microsecond), tc.sync+ms/2
					median := c.medianWait(way.taker, 600, time.Second)
					t.Logf("%s: the median is %v", way.name, median)
					testutil.Between(t, way.name+": the median", median, 0, network*21/20+2*sync)
					c.checkTakes(way.taker, 10*median)
					way.close()
				}
			})
		})
	}
}

func TestASlowFollowerKeepsUp(t *testing.T) {
	for name, slow := range map[string]func(scene, *node){
		"with syncs of 50 ms": func(_ scene, n *node) { n.slowSyncs(50 * time.Millisecond) },
		"70 ms away": func(c scene, n *node) {
			c.delay(c.nodes, []*node{n}, 35*time.Millisecond)
			c.delay([]*node{n}, c.nodes, 35*time.Millisecond)
		},
	} {
		t.Run(name, func(t *testing.T) {
			setup{nodes: 3, configure: withDefaultSnapshots}.run(t, func(t *testing.T, c scene) {
				leader := c.leaderOf(1)
				follower := without(c.nodes, leader, c.leaderOf(0))[0]
				slow(c, follower)
				tk := c.overHTTP("HTTP", leader)
				defer tk.close()
				c.medianWait(tk, 700, 3*time.Second)
				lag := leader.group(1).Replica.LastIndex() - follower.group(1).Replica.LastIndex()
				testutil.Between(t, "entries behind", lag, 0, 150) // a fifth of a second
			})
		})
	}
}

// All nodes lose power, and the leader stays down. Takes that were answered must be on a follower's disk.
func TestEntriesInFlightSurviveLostPower(t *testing.T) {
	s := setup{nodes: 3, configure: withDefaultSnapshots, distance: 4 * time.Millisecond, syncTime: time.Millisecond}
	s.run(t, func(t *testing.T, c scene) {
		leader := c.leaderOf(1)
		tk := c.withClient("client", c.nodes)
		defer tk.close()
		restarted := make(chan struct{})
		time.AfterFunc(500*time.Millisecond, func() {
			defer close(restarted)
			for _, n := range c.nodes {
				n.proc.cutOff(true)
			}
			for _, n := range c.nodes {
				n.kill(true)
				c.power.cut(n)
			}
			for _, n := range without(c.nodes, leader) {
				c.begin(n)
			}
		})
		c.medianWait(tk, 600, 520*time.Millisecond)
		<-restarted
		c.checkTakes(tk, 10*time.Second)
		testutil.Between(t, overlappingCalls, c.overlaps.Load(), 100, 1000)
	})
}
