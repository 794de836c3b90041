package raftnode

import (
	"fmt"
	"path/filepath"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/observe/health"
)

// Even a single entry counts, because the last one of a restore may take many seconds.
func TestANodeThatIsStillApplyingItsLogIsNeitherReadyNorASpare(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	leader := c.awaitPreferredLeader(1)
	lastCommand := func(n *Node) uint64 { return n.groups.Shard(1).Machine.Stats().Index }
	c.mustTake(1)
	held := lastCommand(leader)
	c.mustTake(1)
	testutil.Eventually(t, "n3 has both takes", func() bool { return lastCommand(c.nodes[2]) > held })
	c.close(2)

	goOn := make(chan bool)
	release := sync.OnceFunc(func() { close(goOn) })
	defer release()
	n := c.open(2, func(cfg *Config) {
		cfg.OnApply = func(group uint32, l *raft.Log) {
			if group == 1 && l.Index == held {
				<-goOn
			}
		}
	})
	testutil.Eventually(t, "the library has passed on both takes", func() bool {
		return lastCommand(n) == held && n.groups.Shard(1).Replica.Dispatched() > held && len(failedChecks(n)) <= 1
	})
	c.awaitCheck(2, "shard-1", "behind")
	testutil.Eventually(t, "the leader knows", func() bool {
		m := leader.Cluster().Shards[1].Members[2]
		return m.Behind && m.AppliedIndex >= held
	})
	testutil.Equal(t, "n1 can stop", health.CanStop(new(leader.Cluster()), "n1"), false)

	release()
	c.awaitReady()
	testutil.Eventually(t, "n3 is a spare", func() bool { return health.HasSpareNode(new(leader.Cluster())) })
}

func TestTicksAloneLeadToASnapshot(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, func(cfg *Config) { cfg.Shards = 6 })
	_, n := c.leader(1)
	for batch := range 5 {
		ops := make([]wire.Op, 1000)
		for i := range ops {
			ops[i] = wire.Op{Kind: wire.Take, Cost: 1, Key: fmt.Sprintf("{%s}%d-%d", keyOf(n, 1), batch, i)}
		}
		mustSucceed(t, func() error { return <-submit(n, ops...) })
	}
	shard := n.groups.Shard(1)
	for applySeconds(t, n) < 0.3 { // each of six shards may replay for 0.25 s
		for range 20 {
			shard.Replica.Propose(fsm.EncodeTick(shard.Time()))
		}
		testutil.Must(t, shard.Replica.Barrier(t.Context()))
	}
	testutil.Eventually(t, "the shard has a snapshot", func() bool {
		found, _ := filepath.Glob(filepath.Join(c.dataDir(0), "groups/001/snapshots/*/meta.sum"))
		return len(found) > 0
	})
}

// applySeconds returns how long a node has needed to apply the entries of shard 1.
func applySeconds(t *testing.T, n *Node) float64 {
	registry := prometheus.NewRegistry()
	registry.MustRegister(n.Groups())
	families, err := registry.Gather()
	testutil.Must(t, err)
	for _, f := range families {
		if f.GetName() == "rlstore_apply_seconds" {
			return f.GetMetric()[1].GetHistogram().GetSampleSum()
		}
	}
	t.Fatal("the metric is missing")
	return 0
}
