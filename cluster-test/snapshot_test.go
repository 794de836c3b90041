package clustertest

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/client"
)

// A node is down until the other nodes have deleted the log entries that it needs.
func TestANodeCatchesUpFromASnapshot(t *testing.T) {
	t.Parallel()
	c := startCluster(t, snapshotOften)
	c.waitBalanced(t)
	away := c.nodes[2]
	p := c.nodes[0].putBucketPolicy(t, unique("away"), 1, year, 1_000_000)
	h, cl := newHistory(p), c.client(t)
	keys := keyPerShard("away")
	take := func() {
		t.Helper()
		for _, key := range keys {
			h.mustTake(t, cl, p.Name, key, 20)
		}
	}
	take()
	away.kill(t)
	others := map[*node]int{}
	for _, n := range c.others(away) {
		others[n] = n.Log.Size()
	}

	var filler []client.Request
	for _, key := range keys {
		for i := range 5 {
			filler = append(filler, client.Request{Policy: p.Name, Key: fmt.Sprintf("%s{%s}%d",
				strings.Repeat("x", 200), key, i), Cost: 1})
		}
	}
	eventually(t, "the other nodes have truncated every log twice", func() error {
		for range 50 {
			results, err := cl.TakeBatch(context.Background(), filler)
			if err != nil {
				return err
			}
			for _, r := range results {
				if r.Err != nil {
					return r.Err
				}
			}
		}
		for n, from := range others {
			log := n.Log.Since(from)
			for shard := range shards {
				taken := regexp.MustCompile(fmt.Sprintf(`(?m)msg="snapshot taken".* shard=%d `, shard+1)).FindAllString(log, -1)
				if len(taken) < 2 {
					return fmt.Errorf("%s has written %d snapshots of shard %d", n.ID, len(taken), shard+1)
				}
			}
		}
		return nil
	})
	take()

	back := away.Log.Size()
	away.Args = append(away.Args, "--log-level=debug") // shows the messages of the Raft library
	away.start(t)
	away.waitReady(t)
	eventually(t, "all replicas have applied the same entries", func() error {
		s, err := c.nodes[0].status()
		if err != nil {
			return err
		}
		for _, shard := range s.Shards {
			if len(shard.Members) != 3 {
				return fmt.Errorf("shard %d has %d members", shard.ID, len(shard.Members))
			}
			for _, m := range shard.Members {
				if m.AppliedIndex == 0 || m.AppliedIndex != shard.Members[0].AppliedIndex {
					return fmt.Errorf("shard %d: %+v", shard.ID, shard.Members)
				}
			}
		}
		return nil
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
		c.checkSpent(t, h, p, key, 60)
	}
}
