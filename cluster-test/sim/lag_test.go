//go:build check

package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/observe/health"
)

func (n *node) isReady() bool {
	fails := func(c api.ReadinessCheck) bool { return !c.OK }
	return n.running() && !slices.ContainsFunc(n.proc.srv.Node().ReadinessChecks(), fails)
}

func (n *node) health() *health.Report { return health.Assess(new(n.proc.srv.Cluster())) }

func (n *node) slowSyncs(d time.Duration) { n.disk.change(func(disk *drive) { disk.slow = d }) }

// shardGauge returns a node's metric for shard 1.
func (c scene) shardGauge(n *node, name string) (value float64) {
	c.t.Helper()
	registry := prometheus.NewRegistry()
	registry.MustRegister(n.proc.srv.Node().Groups())
	families, err := registry.Gather()
	testutil.Must(c.t, err)
	i := slices.IndexFunc(families, func(f *dto.MetricFamily) bool { return f.GetName() == name })
	return families[i].GetMetric()[1].GetGauge().GetValue()
}

func TestARestartedFollowerIsReadyOnlyWhenItHasCaughtUp(t *testing.T) {
	setup{nodes: 3, configure: withDefaultSnapshots}.run(t, func(t *testing.T, c scene) {
		leader := c.leaderOf(1)
		late := without(c.nodes, leader, c.leaderOf(0))[0]
		tk := c.overHTTP("HTTP", leader)
		l := c.startLoad(tk)
		defer l.stop()
		start := c.down(late, false)
		l.busyFor(15 * time.Second)
		missed := leader.group(1).Replica.Committed()

		late.slowSyncs(30 * time.Millisecond)
		start()
		c.await("the follower is ready", late.isReady)
		testutil.Between(t, "its index", late.group(1).Replica.Dispatched(), missed-100, 2*missed)
		c.down(without(c.nodes, leader, late)[0], false)
		time.Sleep(2 * time.Second)
		l.stop()
		c.checkTakes(tk, 500*time.Millisecond)
	})
}

func TestAFollowerThatCannotKeepUpIsNoSpare(t *testing.T) {
	setup{nodes: 3, configure: withDefaultSnapshots}.run(t, func(t *testing.T, c scene) {
		leader := c.leaderOf(1)
		slow := without(c.nodes, leader, c.leaderOf(0))[0]
		good := without(c.nodes, leader, slow)[0]
		l := c.startLoad(c.overHTTP("HTTP", leader))
		defer l.stop()
		slow.disk.hang(9 * time.Second)
		l.busyFor(7 * time.Second)

		testutil.Equal(t, "it is ready", slow.isReady(), false)
		testutil.Equal(t, "its alert's metric", c.shardGauge(slow, "rlstore_shard_behind"), 1)
		testutil.Between(t, "its lag metric", c.shardGauge(slow, "rlstore_shard_applied_lag_entries"), 500, 2000)
		for _, n := range c.nodes {
			report := n.health()
			testutil.Contains(t, "the problems at "+n.id, strings.Join(report.Problems, "\n"), slow.id+" is behind")
			testutil.Equal(t, "the spare nodes at "+n.id, report.SpareNodes, 0)
		}
		advice := "first let " + slow.id + " catch up"
		testutil.Contains(t, "a drain", fmt.Sprint(good.proc.srv.Node().Drain(t.Context())), advice)
		testutil.Contains(t, "a removal", fmt.Sprint(good.proc.srv.Node().RemoveMember(t.Context(), good.id)), advice)

		c.await("it is ready", slow.isReady) // a rolling restart waits for nothing else
		testutil.Must(t, good.proc.srv.Node().Drain(t.Context()))
		testutil.Equal(t, "it is behind", strings.Contains(fmt.Sprint(good.health().Problems), "is behind"), false)
	})
}

func TestAFollowerThatKeepsUpIsASpareAlthoughItIsFarAndSlow(t *testing.T) {
	setup{nodes: 3, configure: withDefaultSnapshots}.run(t, func(t *testing.T, c scene) {
		leader := c.leaderOf(1)
		far := without(c.nodes, leader, c.leaderOf(0))[:1]
		c.delay(far, c.nodes, 20*time.Millisecond)
		c.delay(c.nodes, far, 20*time.Millisecond)
		far[0].slowSyncs(30 * time.Millisecond)
		l := c.startLoad(c.overHTTP("HTTP", leader))
		defer l.stop()
		for range 60 {
			l.busyFor(100 * time.Millisecond)
			testutil.Equal(t, "it is ready", far[0].isReady(), true)
			testutil.Equal(t, "the spare nodes", leader.health().SpareNodes, 1)
		}
		l.busy.Store(true)
		_, err := leader.proc.srv.Node().Transfer(t.Context(), 1, far[0].id)
		testutil.Must(t, err)
	})
}
