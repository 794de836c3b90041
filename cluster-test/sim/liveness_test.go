//go:build check

package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// n3 is down while the shard splits, and while a new shard moves to n1, n3 and n4. Then n1 goes down, and n3 comes back.
// It has never heard that n4 is a voter, and only n4 has the new shard's log.
func TestANodeThatMissedASplitAndAMoveHelpsToElectALeader(t *testing.T) {
	for _, tc := range []struct {
		name    string
		miss    func(c scene, n3 *node) // stops n3, and splits the shard
		hasFork bool                    // in the end, n3 has created shard 2 from the log of its parent
	}{
		{"it finds the fork in the log", func(c scene, n3 *node) {
			n3.kill(false)
			c.splitInto(4)
		}, true},
		{"it gets the parent as a snapshot from after the fork", func(c scene, n3 *node) {
			n3.kill(false)
			c.splitInto(4)
			c.compactLog(1)
		}, false},
		{"it has stored the fork but no snapshot", func(c scene, n3 *node) {
			c.makeLeader(c.nodes[0], 0)
			c.makeLeader(c.nodes[0], 1)
			c.traps.add(childListed, &trap{victims: 1, only: n3})
			c.splitInto(2)
			c.await("n3 has crashed", func() bool { return !n3.running() })
			testutil.Equal(c.t, "snapshots of shard 2", len(n3.disk.snapshots()[2]), 0)
			c.splitInto(4)
		}, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			// In about one run of 100, n3 learns of shard 2 from the catalog before it gets the parent's log. That must work,
			// too, but it isn't this case.
			for range 3 {
				if missSplitAndMove(t, tc.miss) == tc.hasFork {
					return
				}
			}
			t.Errorf("in three runs, whether n3 has forked was never %t", tc.hasFork)
		})
	}
}

// missSplitAndMove checks that all groups get leaders, and reports whether n3 has created shard 2 from its parent's log.
func missSplitAndMove(t *testing.T, miss func(c scene, n3 *node)) (hasFork bool) {
	setup{nodes: 3, factor: "3"}.run(t, func(t *testing.T, c scene) {
		n3 := c.nodes[2]
		miss(c, n3)
		c.newNode()
		n4 := c.nodes[3]
		third := c.awaitNewShardOn(n3, n4)
		third.kill(false)
		testutil.Must(t, n3.start())

		start := time.Now()
		for id := range uint32(5) {
			c.leaderOf(id)
		}
		testutil.Between(t, "the time until all groups have leaders", time.Since(start), 0, 10*time.Second)
		n3.disk.change(func(d *drive) { hasFork = d.logs[2] != nil && d.logs[2].seedIndex > 0 })
		c.takeFromAllShards()
	})
	return hasFork
}

func (c scene) splitInto(shards int) {
	testutil.Must(c.t, requestSplit(c.t.Context(), c.op.cl, shards))
	c.await("the splits are done", func() bool {
		status := c.nodes[0].proc.srv.Cluster()
		return len(status.Shards) == 1+shards && status.PendingSplits == 0
	})
}

// requestSplit repeats a split whose outcome is unknown. The client doesn't, even if it has sent it to a node that had just died.
func requestSplit(ctx context.Context, cl *client.Client, shards int) (err error) {
	for range 5 {
		if _, err = cl.Split(ctx, api.SplitRequest{To: shards, Force: true}); !errors.Is(err, client.ErrOutcomeUnknown) {
			break
		}
	}
	return err
}

func (c scene) takeFromAllShards() {
	for i := range 40 {
		_, err := c.op.cl.Take(c.t.Context(), "api", fmt.Sprint(i), 1)
		testutil.Must(c.t, err)
	}
}

// compactLog takes until the running nodes have deleted the entries that a shard has so far.
func (c scene) compactLog(id uint32) {
	last := c.leaderOf(id).group(id).Replica.LastIndex()
	keepsEntries := func(n *node) (keeps bool) {
		n.disk.change(func(*drive) {
			first, err := n.proc.mount.wals[id].FirstIndex()
			keeps = err == nil && first <= last
		})
		return keeps && n.running()
	}
	c.await("the log is compacted", func() bool {
		c.takeFromAllShards()
		time.Sleep(200 * time.Millisecond)
		return !slices.ContainsFunc(c.nodes, keepsEntries)
	})
}

// awaitNewShardOn waits until a new shard has moved to two nodes and a third, which it returns. The second is running.
func (c scene) awaitNewShardOn(a, b *node) (third *node) {
	c.await("the moves are done, and a new shard is on "+a.id+" and "+b.id, func() bool {
		status := b.proc.srv.Cluster()
		for _, s := range status.Shards {
			voters := slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool {
				return !slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.ID == n.id && m.Voter })
			})
			if others := without(voters, a, b); s.ID > 1 && len(voters) == 3 && len(others) == 1 && !status.Moving {
				third = others[0]
				return true
			}
		}
		return false
	})
	return third
}
