package raftnode

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// Each event begins as soon as the split is committed, which is when the replicas start to divide their tables. The nodes
// write snapshots all the time.
func TestASplitKeepsEveryCountWhateverHappensDuringItsPreparation(t *testing.T) {
	const keys, takenAgain = 10_000, 60
	backup := makeBackup(t, keys)
	for name, event := range map[string]func(c *testCluster, leader int){
		"the leader restarts": func(c *testCluster, leader int) {
			c.close(leader)
			c.open(leader)
		},
		"the leader changes": func(c *testCluster, leader int) {
			_, _ = c.nodes[0].Transfer(c.t.Context(), 1, c.nodes[(leader+1)%3].Name()) // the fork may make it fail
		},
		"a follower is down": func(c *testCluster, leader int) { c.close(1 + leader%2) },
		"the memory is full": func(c *testCluster, _ int) {
			tiny := api.Settings{BucketMemory: 1 << 20}
			c.mustChange(catalogfsm.Command{SetSettings: &catalogfsm.SetSettings{Settings: tiny}})
			for k := range takenAgain {
				c.mustTakeOnce("new", takeFrom(keys+k, 1))
			}
		},
		"a policy is edited": func(c *testCluster, _ int) {
			edited := testPolicy("p")
			edited.Limits[0].Per *= 5000
			c.mustChange(catalogfsm.Command{PutPolicy: &catalogfsm.PutPolicy{Policy: edited}})
		},
		"a backup is restored": func(c *testCluster, _ int) {
			err := finalError(c.t, func() error { return c.restore(c.t.Context(), backup, true) })
			if err != nil { // it succeeds only if the split is over, and has the same counts
				testutil.Contains(c.t, "the refusal", err.Error(), "being split, so nothing was restored")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, 3, func(cfg *Config) { cfg.Shards, cfg.SnapshotBytes = 1, 2<<10 })
			var takes []wire.Op
			for k := range keys {
				takes = append(takes, takeFrom(k, 3))
			}
			for batch := range slices.Chunk(takes, api.MaxBatch) {
				c.mustTakeOnce("fill", batch...)
			}
			leader, _ := c.leader(1)
			c.mustChange(splitTo(2))
			testutil.Eventually(t, "the split is committed", func() bool {
				view := c.nodes[0].CatalogView()
				return view.SplitCommitted() || view.Shards() == 2
			})
			event(c, leader)
			for k := range takenAgain {
				c.mustTakeOnce("again", takeFrom(k, 1))
			}
			c.awaitShards(2)
			if down := slices.Index(c.nodes[:3], nil); down >= 0 {
				c.open(down) // it has missed the fork
			}

			c.awaitRest(2, 2, 2)
			for _, n := range c.nodes[:3] {
				for k := range keys {
					want := int64(7)
					if k < takenAgain {
						want--
					}
					testutil.EventuallyOK(t, "the replica has the count", func() error { return hasTokens(n, k, want) })
				}
			}
		})
	}
}

// mustTakeOnce sends takes of one shard with request ids, and repeats them until they have an answer.
func (c *testCluster) mustTakeOnce(idPrefix string, takes ...wire.Op) {
	c.t.Helper()
	for i := range takes {
		takes[i].RequestID = idPrefix + takes[i].Key
	}
	testutil.EventuallyOK(c.t, "the takes succeed", func() error {
		_, leader := c.leader(c.nodes[0].CatalogView().Route(api.Slot(takes[0].Key)))
		return <-submit(leader, takes...)
	})
}

// hasTokens returns an error unless a node's own replica has this many tokens for a key of [takeFrom].
func hasTokens(n *Node, k int, want int64) error {
	peek := wire.Op{Kind: wire.Peek, Key: fmt.Sprint("k", k)}
	shard := n.groups.Shard(n.CatalogView().Route(api.Slot(peek.Key)))
	var res wire.Result
	reply, err := wire.DecodeReply(shard.Machine.StalePeek(peek, testSet))
	if err == nil {
		_, err = reply.Next(&res)
	}
	if err != nil || res.Status != wire.StatusState || res.Limits[0].Remaining != want {
		return fmt.Errorf("%s has %+v for %s (%v), want %d tokens", n.Name(), res, peek.Key, err, want)
	}
	return nil
}
