package raftnode

import (
	"fmt"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
)

// filledDisk is a disk of 10 GiB whose free space the test sets.
type filledDisk struct {
	disk.Disk
	free *atomic.Uint64
}

func (d filledDisk) Space() (free, total uint64, err error) { return d.free.Load(), 10 << 30, nil }

// Amounts of free space on a filledDisk.
const enough, low, full = 5 << 30, 400 << 20, 100 << 20

// useFilledDisks gives node i a filledDisk with free(i) bytes left when it next starts.
func (c *testCluster) useFilledDisks(free func(i int) *atomic.Uint64) {
	c.openDisk = func(i int) (disk.Disk, error) {
		d, err := disk.Open(filepath.Join(c.dir, fmt.Sprint(i)))
		return filledDisk{d, free(i)}, err
	}
}

// awaitDiskFull waits until shard 1 rejects takes for lack of space.
func (c *testCluster) awaitDiskFull() {
	c.t.Helper()
	testutil.Eventually(c.t, "takes are rejected", func() bool {
		_, n := c.leader(1)
		_, err := take(c.t, n, 1, "rejected")
		return err != nil && api.AsProblem(err).Code == api.DiskFull
	})
}

func TestANodeWithAFullDiskLetsOthersLead(t *testing.T) {
	t.Parallel()
	var free [3]atomic.Uint64
	c := newCluster(t)
	c.useFilledDisks(func(i int) *atomic.Uint64 { return &free[i] })
	set := func(space uint64) {
		for i := range free {
			free[i].Store(space)
		}
	}
	set(enough)
	c.start(3, joinAll)
	c.mustTake(1)

	first, n := c.leader(1)
	free[first].Store(full)
	testutil.Eventually(t, "the node leads nothing", func() bool {
		return inAllGroups(n, func(g *group) bool { return g.Leader() != n.self.ID && g.Leader() != "" })
	})
	for _, check := range n.Ready() {
		if check.OK == (check.Name == "disk") {
			t.Errorf("check %s has OK = %v (%s), want only the disk check to fail", check.Name, check.OK, check.Detail)
		}
	}
	stuck := n.groups().all[1].Log.AppendedBytes()
	c.mustTake(1)
	if now := n.groups().all[1].Log.AppendedBytes(); now != stuck {
		t.Errorf("the full disk got %d bytes of log", now-stuck)
	}

	set(low)
	c.awaitDiskFull()

	set(enough)
	c.awaitReady()
	c.mustTake(1)
}

func TestAStuckHandoverDoesNotLetTakesFillTheDisk(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2)
	c.closeAll()
	var free atomic.Uint64
	free.Store(enough)
	c.useFilledDisks(func(int) *atomic.Uint64 { return &free })
	for i := range c.nodes {
		cfg := c.config(i)
		cfg.Warnings = func() []string { // blocks the status exchange that precedes a handover
			if free.Load() == low {
				<-t.Context().Done()
			}
			return nil
		}
		c.nodes[i] = c.open(cfg, c.listen(i))
	}
	c.mustTake(1)
	free.Store(low)
	c.awaitDiskFull()
}
