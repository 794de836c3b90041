package raftnode

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func splitTo(shards int) catalogfsm.Command {
	return catalogfsm.Command{BeginSplit: &catalogfsm.BeginSplit{To: shards}}
}

var cancelSplits = catalogfsm.Command{Cancel: &catalogfsm.Cancel{Splits: true}}

// withWaitingSplit returns a cluster whose split to 3 shards can't begin: n3 is lost, and n2 is low on disk. free is
// n2's space.
func withWaitingSplit(t *testing.T, factor string) (c *testCluster, free *atomic.Uint64) {
	free = new(atomic.Uint64)
	free.Store(enough)
	c = startCluster(t, 3, func(cfg *Config) {
		if cfg.Name == "n2" {
			hookedDisk{free: free.Load}.use(cfg)
		}
	})
	c.setFactor(factor)
	c.awaitRest(2, 2, 2)
	c.close(2)
	free.Store(low)
	c.awaitCheck(1, "disk", "left")
	testutil.Eventually(t, "n1 knows of both faults", func() bool {
		nodes := c.nodes[0].Cluster().Nodes
		return nodes[1].DiskFree == low && !nodes[2].Reachable
	})
	c.mustChange(splitTo(3))
	testutil.Contains(t, "the status", c.nodes[0].Cluster().SplitWaitsFor, "disk space", "n2", "n3")
	return c, free
}

// awaitShards waits until the first node has this many shards, and no split is left.
func (c *testCluster) awaitShards(shards int) {
	c.t.Helper()
	testutil.Eventually(c.t, fmt.Sprint("there are ", shards, " shards"), func() bool {
		view := c.nodes[0].CatalogView()
		return view.Shards() == shards && len(view.Splits) == 0
	})
}

func TestAWaitingSplitBlocksNoRepair(t *testing.T) {
	t.Parallel()
	for _, factor := range []string{api.ReplicateToAll, "3"} {
		t.Run("replace with factor "+factor, func(t *testing.T) {
			t.Parallel()
			c, _ := withWaitingSplit(t, factor)
			c.open(2, inDir(c.dataDir(3)), joining(c.addrs[:2]...))
			c.awaitCheck(2, "member", "rlstore cluster replace n3")
			mustSucceed(t, func() error { return c.nodes[0].ReplaceMember(t.Context(), "n3") })
			c.awaitShards(3)
		})
		t.Run("remove with factor "+factor, func(t *testing.T) {
			t.Parallel()
			c, free := withWaitingSplit(t, factor)
			c.mustRemove(0, "n3")
			c.awaitVoters(0, "n1, n2")
			free.Store(enough)
			c.awaitShards(3)
		})
	}
}

func TestAWaitingSplitBlocksNoOtherWorkAndCanBeCanceled(t *testing.T) {
	t.Parallel()
	file := makeBackup(t, 10)
	c, free := withWaitingSplit(t, api.ReplicateToAll)
	n := c.nodes[0]
	testutil.Must(t, c.restore(t.Context(), file, true))
	testutil.Must(t, n.PurgePolicy(t.Context(), "gone", n.CatalogView().Revision))
	c.setFactor("3")
	testutil.Eventually(t, "the factor is in effect", func() bool { return n.CatalogView().IsPlaced() })
	testutil.Equal(t, "cancelable splits", n.Cluster().CancelableSplits, 1)

	c.mustChange(cancelSplits)
	free.Store(enough)
	c.open(2)
	c.awaitRest(2, 2, 2)
	c.wantTokens(10, 7)
}

func TestACancelNeverLeavesAForkBehind(t *testing.T) {
	t.Parallel()
	seed := rand.Uint64()
	t.Log("seed", seed)
	rng, c := rand.New(rand.NewPCG(seed, 0)), startCluster(t, 3)
	n := c.nodes[0]
	for range 12 {
		c.mustChange(splitTo(n.CatalogView().Shards() + 2))
		time.Sleep(time.Duration(rng.IntN(2) * rng.IntN(int(500*time.Millisecond)))) // picks the step that the cancel meets
		c.mustChange(cancelSplits)
		testutil.Eventually(t, "the shards have the slots that the catalog says", func() bool {
			view := n.CatalogView()
			for _, s := range n.groups.Shards() {
				if int(s.ID) > view.Shards() || s.Machine.Stats().Slots != view.SlotCounts()[s.ID] {
					return false
				}
			}
			return len(view.Splits) == 0
		})
	}
}

func TestAnInterruptedRestoreBlocksNoSplit(t *testing.T) {
	t.Parallel()
	file, c := makeBackup(t, 10), startCluster(t, 1)
	n := c.nodes[0]
	for i, nodeDies := range []bool{false, true} {
		ctx, leave := context.WithCancel(t.Context())
		n.Backups.ChangeCatalog = func(ctx context.Context, cmd catalogfsm.Command) (catalogfsm.Result, error) {
			if cmd.AddRestoreChunk != nil || cmd.Cancel != nil && nodeDies {
				leave()
				return catalogfsm.Result{}, context.Canceled
			}
			return n.ChangeCatalog(ctx, cmd)
		}
		if c.restore(ctx, file, true) == nil {
			t.Fatal("the restore has finished")
		}
		testutil.Equal(t, "the status has a restore", n.Cluster().PendingRestore, nodeDies)
		c.mustChange(splitTo(3 + i))
		c.awaitShards(3 + i)
		c.awaitReady()
		c.wantTokens(10, 10)
	}
}

// A status reads the catalog once, and a split can finish before it has described the shards.
func TestAStatusListsOnlyTheShardsOfItsView(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	before := c.nodes[0].CatalogView()
	c.mustChange(splitTo(before.Shards() + 1))
	c.awaitShards(before.Shards() + 1)
	catalog, err := c.nodes[0].groups.Catalog()
	testutil.Must(t, err)
	shards, _ := catalog.ShardStatuses(before)
	testutil.Equal(t, "the shards, with the catalog", len(shards), before.Shards()+1)
}
