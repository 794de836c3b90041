//go:build check

package sim

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// setMTU sets the MTU between a node and the others.
func (c scene) setMTU(n *node, bytes int) {
	for _, other := range c.nodes {
		c.net.setMTU(n.id, other.id, bytes)
	}
}

// failedChecks adds up a node's rlstore_peer_check_failed.
func (c scene) failedChecks(n *node) (sum float64) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(n.proc.srv.Node().Collectors()...)
	families, err := registry.Gather()
	testutil.Must(c.t, err)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == "rlstore_peer_check_failed" {
				sum += m.GetGauge().GetValue()
			}
		}
	}
	return sum
}

// wantTakesAtEachNode fails the test unless all takes succeed for some seconds.
func (c scene) wantTakesAtEachNode() {
	takers := c.takersAtEachNode("HTTP")
	l := c.startLoad(takers...)
	time.Sleep(3 * time.Second)
	l.stop()
	for _, tk := range takers {
		c.checkTakes(tk, time.Second)
	}
}

func TestTheFirstTakesPassAFirewallForNewConnections(t *testing.T) {
	setup{nodes: 3, configure: withDefaultSnapshots}.run(t, func(t *testing.T, c scene) {
		terms := c.terms()
		c.net.guardPort(c.leaderOf(1).raft(), true)
		time.Sleep(10 * time.Second)
		c.wantTakesAtEachNode()
		testutil.Equal(t, "the terms", c.terms(), terms)

		time.Sleep(time.Minute)
		testutil.Equal(t, "the status once the nodes have tried a new connection", c.nodes[0].health().Status, "degraded")
	})
}

func TestALastingFaultThatPingsPassMovesTheLeaderOnce(t *testing.T) {
	for cause, begin := range map[string]func(scene, *node) (mend func()){
		"a new connection failed: it did not respond in time": func(c scene, n *node) func() {
			c.net.guardPort(n.raft(), true)
			c.net.resetIdle(n.raft(), 300*time.Millisecond)
			return func() { c.net.guardPort(n.raft(), false) }
		},
		"large packets get no answer": func(c scene, n *node) func() {
			c.setMTU(n, 1500)
			return func() { c.setMTU(n, 0) }
		},
	} {
		t.Run(cause, func(t *testing.T) {
			setup{nodes: 3, configure: withDefaultSnapshots}.run(t, func(t *testing.T, c scene) {
				leader := c.leaderOf(1)
				term := leader.group(1).Replica.Term()
				time.Sleep(upTo(c.w.rng, 3*time.Second))
				mend := begin(c, leader)
				time.Sleep(15 * time.Second)
				c.wantTakesAtEachNode()
				time.Sleep(time.Minute)
				testutil.Equal(t, "new leaders", c.leaderOf(1).group(1).Replica.Term()-term, 1)
				for _, n := range c.nodes {
					problems := strings.Join(n.health().Problems, "\n")
					for _, follower := range without(c.nodes, leader) {
						testutil.Contains(t, "the problems at "+n.id, problems,
							follower.id+" needs attention: it can't forward takes to "+leader.id+" ("+cause+")")
					}
				}
				warning := "peer=" + leader.id + " raft=" + leader.raft() + ` cause="` + cause
				testutil.Equal(t, "warnings in the logs", c.logged(warning), 2)

				mend()
				c.await("the shard has its first leader again", func() bool { return leader.group(1).Serving() })
				c.await("the cluster is healthy", func() bool { return leader.health().Healthy })
			})
		})
	}
}

// Large packets are lost everywhere, so each node has failed its checks.
func TestAFailedCheckBarsNoLeaderAndStopsNoSmallTake(t *testing.T) {
	setup{nodes: 3, configure: withDefaultSnapshots}.run(t, func(t *testing.T, c scene) {
		terms := c.terms()
		for _, n := range c.nodes {
			c.setMTU(n, 2000)
		}
		time.Sleep(20 * time.Second)
		testutil.Equal(t, "the status", c.nodes[0].health().Status, "degraded")
		testutil.Equal(t, "the metric", c.failedChecks(c.nodes[0]), 2)
		testutil.Equal(t, "the terms", c.terms(), terms)
		c.wantTakesAtEachNode()

		leader := c.leaderOf(1)
		c.down(leader, false)
		testutil.Equal(t, "another node leads", c.leaderOf(1) != leader, true)
	})
}

// All disks are so slow that the callers give up on each forwarded take.
func TestAnOverloadMovesNoLeader(t *testing.T) {
	setup{nodes: 3, configure: withDefaultSnapshots}.run(t, func(t *testing.T, c scene) {
		terms, takers := c.terms(), c.takersAtEachNode("HTTP")
		defer c.infect(syncsOf(200*time.Millisecond), c.nodes...)()
		for _, tk := range takers {
			take := tk.take
			tk.take = func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
				defer cancel()
				return take(ctx)
			}
		}
		l := c.startLoad(takers...)
		time.Sleep(15 * time.Second)
		l.stop()
		for _, tk := range takers {
			testutil.Between(t, tk.name+": failed takes", len(tk.errs), 100, 1000)
		}
		testutil.Equal(t, "the terms", c.terms(), terms)
		testutil.Equal(t, "warnings about links", c.logged("cannot forward takes"), 0)
	})
}
