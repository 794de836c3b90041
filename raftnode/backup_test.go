package raftnode

import (
	"bytes"
	"testing"

	"github.com/rlstore/rlstore/fsm"
)

func TestASnapshotHasEveryConfirmedTake(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	for want := int64(9); want >= 5; want-- {
		c.mustTake(1)
		c.mustTake(2)
		for i, n := range c.nodes { // at least one is a follower of each shard
			var file bytes.Buffer
			mustSucceed(t, func() error { file.Reset(); return n.SaveSnapshot(t.Context(), &file) })
			shard := uint32(0)
			_, err := readBackup(&file, func(b *fsm.Machine) error {
				shard++
				if got := tokensLeft(t, b, keyOf(n, shard)); got != want {
					t.Errorf("node %d saved shard %d with %d tokens left, want %d", i+1, shard, got, want)
				}
				return nil
			})
			if err != nil || shard != 2 {
				t.Fatalf("got %d shards and error %v, want 2 shards", shard, err)
			}
		}
	}
}
