package raftnode

import (
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/cluster/diskspace"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/group"
)

// Amounts of free space on a hookedDisk.
const enough, low, full = 5 << 30, 400 << 20, 100 << 20

// awaitDiskFull waits until shard 1 rejects takes for lack of space.
func (c *testCluster) awaitDiskFull() {
	c.t.Helper()
	testutil.Eventually(c.t, "takes are rejected", func() bool {
		_, n := c.leader(1)
		return api.AsProblem(<-submit(n, wire.Op{Kind: wire.Take, Cost: 1, Key: keyOf(n, 1)})).Code == api.DiskFull
	})
}

func TestANodeWithAFullDiskLetsOthersLead(t *testing.T) {
	t.Parallel()
	free := map[string]*atomic.Uint64{"n1": {}, "n2": {}, "n3": {}}
	set := func(space uint64) {
		for _, f := range free {
			f.Store(space)
		}
	}
	set(enough)
	c := startCluster(t, 3, func(cfg *Config) { hookedDisk{free: free[cfg.Name].Load}.use(cfg) })

	at, n := c.leader(1)
	free[n.Name()].Store(full)
	c.awaitCheck(at, "disk", "its disk has only 100 MiB left")
	c.awaitGroups(at, "the node leads nothing", func(g *group.Group) bool {
		return g.Replica.Leader() != n.self.ID && g.Replica.Leader() != ""
	})
	if failed := failedChecks(n); len(failed) != 1 || failed["disk"] == "" {
		t.Errorf("the node fails %q, want only the disk check", failed)
	}
	stuck := n.groups.All()[1].Replica.AppendedBytes()
	c.mustTake(1)
	if now := n.groups.All()[1].Replica.AppendedBytes(); now != stuck {
		t.Errorf("the full disk got %d bytes of log", now-stuck)
	}

	set(low)
	c.awaitDiskFull()

	set(enough)
	c.awaitReady()
	c.mustTake(1)
}

func TestALeaderRejectsTakesIfItsFollowersAreFull(t *testing.T) {
	t.Parallel()
	var roomy atomic.Value // the only node that has space, or "" for all
	roomy.Store("")
	c := startCluster(t, 3, func(cfg *Config) {
		name := cfg.Name
		hookedDisk{free: func() uint64 {
			if only := roomy.Load(); only != "" && only != name {
				return full
			}
			return enough
		}}.use(cfg)
	})
	// A new leader couldn't commit its first entry, so it would answer no-leader instead. If a slow machine causes an
	// election, start over.
	testutil.Eventually(t, "the leader rejects takes", func() (rejected bool) {
		roomy.Store("")
		_, n := c.leader(1)
		roomy.Store(n.Name())
		testutil.Eventually(t, "it rejects a take or stops leading", func() bool {
			select {
			case err := <-submit(n, wire.Op{Kind: wire.Take, Cost: 1, Key: keyOf(n, 1)}):
				rejected = err != nil && api.AsProblem(err).Code == api.DiskFull
			case <-time.After(100 * time.Millisecond): // it waits for the followers
			}
			return rejected || !n.groups.All()[1].Serving()
		})
		return rejected
	})

	roomy.Store("")
	c.awaitReady()
	testutil.Eventually(t, "takes succeed again", func() bool {
		_, n := c.leader(1)
		return <-submit(n, wire.Op{Kind: wire.Take, Cost: 1, Key: keyOf(n, 1)}) == nil
	})
}

func TestAStuckHandoverDoesNotLetTakesFillTheDisk(t *testing.T) {
	t.Parallel()
	var free atomic.Uint64
	free.Store(enough)
	c := startCluster(t, 2, hookedDisk{free: free.Load}.use, func(cfg *Config) {
		cfg.Health = func() Health { // blocks the status exchange that precedes a leadership transfer
			if free.Load() == low {
				<-t.Context().Done()
			}
			return Health{}
		}
	})
	free.Store(low)
	c.awaitDiskFull()
}

// The disks have 10 GiB, so a snapshot must leave 128 MiB.
func TestASnapshotThatDoesNotFitIsNotBegun(t *testing.T) {
	t.Parallel()
	var free atomic.Uint64
	free.Store(enough)
	c := startCluster(t, 1, hookedDisk{free: free.Load}.use)
	n := c.nodes[0]
	r := n.groups.Shard(1).Replica
	for range 2 {
		testutil.Must(t, r.Snapshot(t.Context(), 0))
		c.mustTake(1)
	}
	free.Store(128<<20 + 10)
	if r.Snapshot(t.Context(), 0) == nil {
		t.Error("it was written")
	}
	files, _ := filepath.Glob(filepath.Join(c.dataDir(0), "groups/001/snapshots/*"))
	testutil.Equal(t, "the snapshots that are left", len(files), 1)
	testutil.Eventually(t, "the status says what is missing", func() bool {
		return strings.HasSuffix(n.ownStatus().Problem, "doesn't fit: its disk has only 128 MiB left. Free at least 385 MiB")
	})
	free.Store(enough)
	testutil.Must(t, r.Snapshot(t.Context(), 0))
	testutil.Eventually(t, "the problem ends", func() bool { return n.ownStatus().Problem == "" })
}

// tinyDisk has 40 bytes free, which is more than its reserve, until it is enlarged.
type tinyDisk struct {
	disk.Disk
	enlarged *atomic.Bool
}

func (d tinyDisk) Space() (free, total uint64, err error) {
	if d.enlarged.Load() {
		return d.Disk.Space()
	}
	return 40, 100, nil
}

func TestANodeWithoutSpaceForItsLeadersSnapshotCountsAsFull(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	for range 80 { // more than a snapshot leaves in the log
		c.mustTake(1)
	}
	testutil.Must(t, c.nodes[0].groups.Shard(1).Replica.Snapshot(t.Context(), 0))
	var enlarged atomic.Bool
	n := c.open(1, joining(c.addrs[0]), func(cfg *Config) {
		cfg.OpenDisk = func() (disk.Disk, error) { d, err := disk.Open(cfg.DataDir); return tinyDisk{d, &enlarged}, err }
	})
	c.awaitCheck(1, "disk", "Free at least 1 MiB")
	testutil.Equal(t, "the cluster counts on it", diskspace.CanStore(n.ownStatus().Host), false)
	enlarged.Store(true)
	c.awaitReady()
}
