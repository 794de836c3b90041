package raftnode

import (
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
)

// slowDisk blocks the log writes of shard 1 while held is locked.
type slowDisk struct {
	disk.Disk
	held *sync.RWMutex
}

func (d slowDisk) OpenLog(group uint32, create bool) (disk.Log, error) {
	b, err := d.Disk.OpenLog(group, create)
	if err == nil && group == 1 {
		b = slowLog{b, d.held}
	}
	return b, err
}

type slowLog struct {
	disk.Log
	held *sync.RWMutex
}

func (l slowLog) StoreLogs(logs []*raft.Log) error {
	l.held.RLock()
	defer l.held.RUnlock()
	return l.Log.StoreLogs(logs)
}

// If the leader's disk is slow, the followers store an entry first, and the library counts it as committed.
// No node may apply or confirm the entry until the leader has stored it, too.
func TestAnEntryIsDoneOnceItsLeaderHasItOnDisk(t *testing.T) {
	t.Parallel()
	held := make([]sync.RWMutex, 3)
	c := newCluster(t)
	c.electionTimeout = slowTimeout
	c.openDisk = func(i int) (disk.Disk, error) {
		d, err := disk.Open(filepath.Join(c.dir, fmt.Sprint(i)))
		return slowDisk{d, &held[i]}, err
	}
	c.start(3, joinAll)
	c.mustTake(1)
	i := c.awaitPreferredLeader(1)
	n := c.nodes[i]
	leader := n.groups().shard(1)

	held[i].Lock()
	first := leader.Raft.LastIndex() + 1
	result := submit(n, 1, "slow")
	testutil.Eventually(t, "the library counts it as committed", func() bool { return leader.Raft.CommitIndex() >= first })
	// The next entry would carry the new commit index to the followers.
	second := leader.Raft.LastIndex() + 1
	leader.Raft.Apply(fsm.EncodeTick(leader.Time.Now()), time.Minute)
	for _, n := range c.nodes {
		g := n.groups().shard(1)
		testutil.Eventually(t, "every node has the next entry", func() bool { return g.Raft.LastIndex() >= second })
		if _, applied := g.Machine.Last(); applied >= first {
			t.Errorf("a node has applied entry %d, although the leader might lose %d", applied, first)
		}
		if g != leader && g.Raft.CommitIndex() >= first {
			t.Errorf("a follower knows entry %d as committed, although the leader might lose %d", g.Raft.CommitIndex(), first)
		}
	}
	select {
	case r := <-result:
		t.Errorf("the take returned before the leader stored it, with error %v", r.err)
	default:
	}

	held[i].Unlock()
	if r := <-result; r.err != nil {
		t.Error(r.err)
	}
	for _, n := range c.nodes {
		testutil.Eventually(t, "every node has applied it", func() bool {
			_, applied := n.groups().shard(1).Machine.Last()
			return applied >= second
		})
	}
}
