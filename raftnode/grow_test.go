package raftnode

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/raftnode/recovery"
)

func (c *testCluster) setFactor(factor string) {
	c.t.Helper()
	c.mustChange(catalogfsm.Command{SetSettings: &catalogfsm.SetSettings{Settings: api.Settings{ReplicationFactor: factor}}})
}

// awaitRest waits until nothing moves, and the running nodes have this many replicas of shards, in ascending order.
func (c *testCluster) awaitRest(replicas ...int) {
	c.t.Helper()
	testutil.EventuallyOK(c.t, "the replicas are in place", func() error {
		var open, onDisk []int
		for i, n := range c.nodes {
			if n == nil {
				continue
			}
			if n.Cluster().Moving {
				return fmt.Errorf("%s sees %+v", n.Name(), n.Cluster().Shards)
			}
			dirs, _ := os.ReadDir(filepath.Join(c.dataDir(i), "groups"))
			open, onDisk = append(open, len(n.groups.Shards())), append(onDisk, len(dirs)-1)
		}
		if !slices.Equal(open, onDisk) || !slices.Equal(slices.Sorted(slices.Values(open)), replicas) {
			return fmt.Errorf("the nodes have opened %v, and have %v on disk", open, onDisk)
		}
		return nil
	})
	c.awaitReady()
}

func TestADroppedShardComesBackWithoutAVote(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.mustTake(1)
	c.mustTake(2)
	c.setFactor("3")
	c.mustChange(catalogfsm.Command{BeginSplit: &catalogfsm.BeginSplit{To: 4}})
	c.open(3, joining(c.addrs[0]))
	c.awaitRest(3, 3, 3, 3)

	// The logs still have the forks, which must bring back no dropped shard.
	c.close(1)
	var reopened, mayVote atomic.Bool
	var node atomic.Pointer[Node]
	node.Store(c.open(1, hookedDisk{beforeOpen: func(id uint32) error {
		if n := node.Load(); n != nil && slices.Contains(n.nodeFile.Get().Groups(), id) {
			reopened.Store(true)
			mayVote.Store(!n.nodeFile.RepairState(id).AwaitsDemotion())
		}
		return nil
	}}.use))
	c.awaitRest(3, 3, 3, 3)
	if reopened.Load() {
		t.Error("the restart has created a replica")
	}
	for _, g := range c.nodes[1].groups.All() { // or the removal is rejected
		testutil.Eventually(t, "it has replayed its log", func() bool { return g.Replica.Applied() >= g.Replica.LastIndex() })
	}

	c.mustRemove(3, "n4")
	c.close(3)
	c.awaitRest(4, 4, 4)
	if !reopened.Load() || mayVote.Load() {
		t.Errorf("the replica is back: %v; it may vote at once: %v", reopened.Load(), mayVote.Load())
	}
	buckets := 0
	for _, s := range c.nodes[1].groups.Shards() {
		buckets += s.Machine.Stats().Buckets
	}
	if buckets != 2 {
		t.Errorf("the node has %d buckets, want 2", buckets)
	}
}

func TestAMoveWhoseTargetDiesIsGivenUp(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.setFactor("3")
	testutil.Eventually(t, "there is a placement", func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *Node) bool { return !n.CatalogView().IsPlaced() })
	})
	var chosen atomic.Bool
	c.open(3, joining(c.addrs[0]), hookedDisk{beforeOpen: func(id uint32) error {
		if id == group.CatalogID {
			return nil
		}
		chosen.Store(true)
		return syscall.EIO
	}}.use)
	testutil.Eventually(t, "a shard is moving to the new node", chosen.Load)
	c.close(3)
	c.awaitRest(2, 2, 2)
	c.awaitVoters(0, "n1, n2, n3")

	c.setFactor(api.ReplicateToAll)
	c.open(3)
	c.awaitRest(2, 2, 2, 2)
}

// noNewSnapshots is a disk on which shard 3 can't write a snapshot.
type noNewSnapshots struct {
	disk.Disk
	disk.Snapshots
}

func (d noNewSnapshots) OpenSnapshots(id uint32, log hclog.Logger) (_ disk.Snapshots, err error) {
	if d.Snapshots, err = d.Disk.OpenSnapshots(id, log); id != 3 {
		return d.Snapshots, err
	}
	return d, err
}

func (noNewSnapshots) Create(raft.SnapshotVersion, uint64, uint64, raft.Configuration, uint64,
	raft.Transport) (raft.SnapshotSink, error) {
	return nil, syscall.EIO
}

func TestANewShardSurvivesAStopBeforeItsFirstSnapshot(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	n := c.open(0, founding(1), func(cfg *Config) {
		cfg.OpenDisk = func() (disk.Disk, error) { d, err := disk.Open(cfg.DataDir); return noNewSnapshots{Disk: d}, err }
	})
	c.awaitReady()
	tag := keyOf(n, 1)
	c.mustTake(1)
	c.mustChange(catalogfsm.Command{BeginSplit: &catalogfsm.BeginSplit{Slot: new(api.Slot(tag))}})
	c.awaitRest(3)
	mustSucceed(t, func() error { return <-submit(n, wire.Op{Kind: wire.Take, Cost: 1, Key: "{" + tag + "}later"}) })
	if n.groups.Shard(1).Replica.Snapshot(t.Context(), 0) == nil {
		t.Error("the parent has replaced the fork with a snapshot")
	}
	c.close(0)

	report, err := recovery.Recover(recovery.Options{DataDir: c.dataDir(0)})
	testutil.Must(t, err)
	testutil.Equal(t, "buckets that a recovery finds", report.Groups[3].Buckets, 2)
	n = c.open(0)
	c.awaitReady()
	testutil.Equal(t, "buckets after a restart", n.groups.Shard(3).Machine.Stats().Buckets, 2)
}

func TestNodesStayReadyWhileOnlyAShardIsDown(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.setFactor("3")
	c.awaitRest(2, 2, 2)
	for _, n := range c.nodes[1:] {
		testutil.Must(t, n.groups.Shard(1).Replica.Close())
	}
	testutil.Eventually(t, "the shard has no leader, and its last holder is ready", func() bool {
		return c.nodes[0].groups.Shard(1).Replica.Leader() == "" && len(failedChecks(c.nodes[0])) == 0
	})
}
