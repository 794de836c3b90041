//go:build check

package clustertest

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// A node is down until the other nodes have deleted the log entries that it needs.
func TestANodeCatchesUpFromASnapshot(t *testing.T) {
	t.Parallel()
	c := startCluster(t, snapshotOften)
	c.waitBalanced(t)
	away := c.nodes[2]
	p := c.putTokens(t, 1_000_000)
	h, cl := newHistory(p), c.client(t)
	keys := keyPerShard("away")
	take := func() {
		t.Helper()
		for _, key := range keys {
			h.mustTake(t, cl, p.Name, key, 20)
		}
	}
	take()
	away.kill()
	waitForTwoSnapshots(t, cl, p, keys, c.others(away)...)
	take()

	back := away.Log.Size()
	away.Args = append(away.Args, "--log-level=debug") // shows the messages of the Raft library
	away.startAndWait(t)
	c.nodes[0].waitForStatus(t, "all replicas have applied the same entries", func(s api.Cluster) bool {
		return !slices.ContainsFunc(s.Shards, func(shard api.ShardStatus) bool {
			m := shard.Members
			return len(m) != 3 || m[0].AppliedIndex == 0 ||
				m[1].AppliedIndex != m[0].AppliedIndex || m[2].AppliedIndex != m[0].AppliedIndex
		})
	})
	log := away.Log.Since(back)
	for shard := range shards {
		if !regexp.MustCompile(fmt.Sprintf(`(?mi)installed remote snapshot.* shard=%d\b`, shard+1)).MatchString(log) {
			t.Errorf("the node got no snapshot of shard %d, so this test shows nothing", shard+1)
		}
	}
	for _, key := range keys {
		if s, err := away.peek(p.Name, key, "?consistency=stale"); err != nil || s.Remaining != p.Limits[0].Burst-40 {
			t.Errorf("its own copy of %s has %d left (%v), want %d", key, s.Remaining, err, p.Limits[0].Burst-40)
		}
	}

	c.waitBalanced(t) // so that it leads a shard again
	take()
	for _, key := range keys {
		c.wantSpent(t, h, p, key, 60)
	}
}

// waitForTwoSnapshots fills the logs of the keys' shards until the nodes have truncated each of them twice. It
// takes from other keys.
func waitForTwoSnapshots(t *testing.T, cl *client.Client, p api.Policy, keys []string, nodes ...*node) {
	t.Helper()
	// The entries are small, so that the log behind a damaged snapshot isn't enough to replace it.
	var filler []client.Request
	for _, key := range keys {
		sameShard := strings.Repeat("x", 200) + "{" + key + "}"
		filler = append(filler, client.Request{Policy: p.Name, Key: sameShard, Cost: 1})
	}
	from := map[*node]int{}
	for _, n := range nodes {
		from[n] = n.Log.Size()
	}
	testutil.EventuallyOK(t, "the logs are truncated twice", func() error {
		for range 50 {
			if _, err := cl.TakeBatch(t.Context(), filler); err != nil {
				return err
			}
		}
		for _, key := range keys {
			snapshot := regexp.MustCompile(fmt.Sprintf(`msg="snapshot taken".* shard=%d `, shardOf(key)))
			for _, n := range nodes {
				if taken := len(snapshot.FindAllString(n.Log.Since(from[n]), -1)); taken < 2 {
					return fmt.Errorf("%s has written %d snapshots of shard %d", n.ID, taken, shardOf(key))
				}
			}
		}
		return nil
	})
}
