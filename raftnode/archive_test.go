package raftnode

import (
	"bytes"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/testutil"
)

func TestASnapshotHasEveryConfirmedTake(t *testing.T) {
	c := startCluster(t, 3)
	for want := int64(9); want >= 5; want-- {
		c.mustTake(1)
		c.mustTake(2)
		for i, n := range c.nodes { // at least one is a follower of each shard
			var file bytes.Buffer
			insist(t, func() error { file.Reset(); return n.SaveSnapshot(t.Context(), &file) })
			shard := uint32(0)
			_, err := readArchive(&file, func(b *fsm.Buckets) error {
				shard++
				if got := remaining(t, b, keyOf(n, shard)); got != want {
					t.Errorf("node %d saved shard %d with %d tokens left, want %d", i+1, shard, got, want)
				}
				return nil
			})
			if err != nil || shard != 2 {
				t.Fatalf("%d shards, %v", shard, err)
			}
		}
	}
}

// remaining returns how many tokens a bucket of testSet has left.
func remaining(t *testing.T, b *fsm.Buckets, key string) int64 {
	t.Helper()
	var res api.Result
	testutil.Eventually(t, "the replica knows its slots", func() bool {
		r, err := api.DecodeReply(b.StalePeek(api.Op{Kind: api.Peek, Key: key}, testSet))
		if err != nil {
			t.Fatal(err)
		}
		ok, err := r.Next(&res)
		return ok && err == nil && res.Status == api.StatusState
	})
	return res.Limits[0].Remaining
}
