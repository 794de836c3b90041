package raftnode

import (
	"bytes"
	"context"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/group"
)

func putPolicy(name string) catalogfsm.Command {
	return catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: testPolicy(name)}}
}

// wantNeverUsable fails if node i begins to use its catalog after it has looked for a leader.
func (c *testCluster) wantNeverUsable(i int) {
	c.t.Helper()
	if poll.Within(c.t.Context(), 4*time.Second, 50*time.Millisecond, c.nodes[i].CatalogUsable) {
		c.t.Errorf("node %d decides by its catalog", i+1)
	}
}

func TestWithoutALeaderARestartedNodeUsesTheCatalogThatItHad(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2)
	c.mustTransfer(0, "n1")
	catalog, _ := c.nodes[0].groups.Catalog()
	c.mustChange(putPolicy("in-the-snapshot"))
	testutil.Must(t, catalog.Replica.Snapshot(t.Context(), 0))
	c.mustChange(putPolicy("in-the-log"))
	had, logged := c.nodes[0].CatalogView(), catalog.Replica.LastIndex()
	c.close(1)
	entry, err := catalogfsm.Encode(1, putPolicy("uncommitted"))
	testutil.Must(t, err)
	catalog.Replica.Propose(entry)
	poll.Within(t.Context(), time.Second, time.Millisecond, func() bool { return catalog.Replica.LastIndex() > logged })
	c.close(0)

	n := c.open(0)
	testutil.Equal(t, "it is usable before the node has looked for a leader", n.CatalogUsable(), false)
	testutil.Eventually(t, "the node uses its catalog", n.CatalogUsable)
	testutil.Equal(t, "the revision", n.CatalogView().Revision, had.Revision)
	testutil.Equal(t, "the number of policies", n.CatalogView().PolicyCount(), 2)
	testutil.Equal(t, "it is current", n.CatalogCurrent(), false)

	c.open(1)
	c.awaitReady()
	c.mustChange(putPolicy("later"))
	testutil.Equal(t, "the revision afterwards", n.CatalogView().Revision, c.nodes[1].CatalogView().Revision)
}

// copyOf returns a copy of a data directory, as a crash would leave it.
func copyOf(t *testing.T, dir string) string {
	to := t.TempDir()
	testutil.Must(t, os.CopyFS(to, os.DirFS(dir)))
	return to
}

func TestACrashRightAfterAChangeBringsNoOlderCatalogBack(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2)
	c.close(1)
	crashed := make(chan string, 1)
	c.open(1, func(cfg *Config) {
		cfg.OnApply = func(id uint32, l *raft.Log) {
			if id == group.CatalogID && bytes.Contains(l.Data, []byte(`"delete_policy":`)) {
				crashed <- copyOf(t, cfg.DataDir)
			}
		}
	})
	c.awaitReady()
	c.mustChange(putPolicy("p"))
	testutil.Eventually(t, "the node has the policy", func() bool { return c.nodes[1].CatalogView().Policy("p") != nil })
	c.mustChange(catalogfsm.Command{DeletePolicy: &catalogfsm.DeletePolicy{Name: "p"}})
	dir := <-crashed
	c.closeAll()
	if view := c.open(1, inDir(dir)).CatalogView(); view.SlotMapVersion() == 0 || view.Policy("p") != nil {
		t.Errorf("got revision %d, want the one without the policy", view.Revision)
	}
}

func TestWhatExpiresWhileANodeIsDownStaysExpired(t *testing.T) {
	t.Parallel()
	c, p := startCluster(t, 2), testPolicy("p")
	c.mustChange(putPolicy("p"))
	const ttl = 2 * time.Second
	expiring := api.Override{Key: "k", Limits: p.Limits, TTL: api.Duration(ttl)}
	c.mustChange(catalogfsm.Command{PutOverride: &catalogfsm.PutOverride{Policy: "p", Override: expiring}})
	expires := c.nodes[0].CatalogView().NextExpiry()
	c.closeAll()
	downtime, cancel := context.WithTimeout(t.Context(), ttl)
	defer cancel()
	<-downtime.Done()
	if n := c.open(0); n.CatalogView().NextExpiry() == expires && n.CatalogTime() < expires {
		t.Errorf("it has %v left", time.Duration(expires-n.CatalogTime()))
	}
}

// Such a node has never had a catalog that it could use, and the first entries of the log require no tokens.
func TestANodeThatNeverCaughtUpSavesNoProgress(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.mustTransfer(0, "n1")
	c.close(2)
	d, err := disk.Open(c.dataDir(2))
	testutil.Must(t, err)
	log, err := d.OpenLog(group.CatalogID, false)
	testutil.Must(t, err)
	testutil.Must(t, log.SetUint64(disk.KeyCommitted, 0)) // as after an upgrade
	testutil.Must(t, log.Close())
	testutil.Must(t, d.Close())

	n := c.open(2, intercept(callsHandshake, func() error { return os.ErrClosed }))
	testutil.Eventually(t, "the node follows the leader", func() bool { return n.CatalogView().SlotMapVersion() > 0 })
	c.close(2)
	catalog, _ := c.open(2).groups.Catalog()
	testutil.Equal(t, "the state that it resumes", catalog.Replica.Resumed(), nil)
}

// A stopping node closes its logs before the port on which others ask for entries.
func TestAClosedReplicaLendsNothingAndReportsNoDamage(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	c.close(0) // empties the cache of entries
	n := c.open(0)
	c.awaitReady()
	catalog, _ := n.groups.Catalog()
	testutil.Equal(t, "it lends while it runs", len(catalog.Replica.Lend(0)) > 0, true)
	c.close(0)
	testutil.Equal(t, "commands lent afterward", len(catalog.Replica.Lend(0)), 0)
}

func TestARestartedNodeBorrowsWhatItHasMissedFromAnyNode(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 5)
	c.mustChange(putPolicy("old"))
	testutil.Eventually(t, "the node has the policy", func() bool { return c.nodes[4].CatalogView().Policy("old") != nil })
	c.close(4)
	c.mustChange(catalogfsm.Command{DeletePolicy: &catalogfsm.DeletePolicy{Name: "old"}})
	for i := 1; i < 4; i++ {
		c.close(i)
	}
	c.awaitGroups(0, "there is no leader", func(g *group.Group) bool { return g.Replica.Leader() == "" })
	n := c.open(4)
	testutil.Eventually(t, "the node uses its catalog", n.CatalogUsable)
	testutil.Equal(t, "it has the deleted policy", n.CatalogView().Policy("old") != nil, false)

	c.close(0)
	c.close(4)
	// It resumes nothing if it has borrowed the deletion. But a late message of the old leader may have brought that, too.
	n = c.open(4)
	if catalog, _ := n.groups.Catalog(); catalog.Replica.Resumed() != nil {
		t.Log("it has resumed revision", n.CatalogView().Revision)
		testutil.Equal(t, "it has the deleted policy again", n.CatalogView().Policy("old") != nil, false)
	}
	for i := range 4 {
		c.open(i)
	}
	c.awaitReady()
}

// hangingDisk lets writes of entries wait while its lock is held.
type hangingDisk struct {
	disk.Disk
	lock *sync.RWMutex
}

func (d hangingDisk) OpenLog(id uint32, create bool) (disk.Log, error) {
	log, err := d.Disk.OpenLog(id, create)
	return hookedLog{log, func() error { d.lock.RLock(); defer d.lock.RUnlock(); return nil }}, err
}

func TestANodeWhoseDiskHangsFollowsChangesOfTheCatalog(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.close(2)
	var hang sync.RWMutex
	n := c.open(2, func(cfg *Config) {
		cfg.OpenDisk = func() (disk.Disk, error) { d, err := disk.Open(cfg.DataDir); return hangingDisk{d, &hang}, err }
	})
	c.awaitReady()
	hang.Lock()
	resume := sync.OnceFunc(hang.Unlock)
	defer resume()
	c.mustChange(putPolicy("p"))
	testutil.Eventually(t, "the node has the policy", func() bool { return n.CatalogView().Policy("p") != nil && n.CatalogCurrent() })
	resume()

	c.mustChange(putPolicy("later"))
	revision := c.nodes[0].CatalogView().Revision
	catalog, _ := n.groups.Catalog()
	testutil.Eventually(t, "its log catches up", func() bool {
		return n.CatalogView().Revision == revision && catalog.Replica.SaveProgress()
	})
	c.closeAll()
	testutil.Equal(t, "the revision after a restart", c.open(2).CatalogView().Revision, revision)
}
