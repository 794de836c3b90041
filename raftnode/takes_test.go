package raftnode

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestOnlyTheLeaderOfAShardDecidesTakes(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	for shard := uint32(1); shard <= 2; shard++ {
		for want := int64(9); want >= 0; want-- {
			res := c.mustTake(shard)
			if res.Status != wire.StatusAllowed || res.Limits[0].Remaining != want {
				t.Fatalf("shard %d: %+v, want allowed with %d left", shard, res, want)
			}
		}
		if res := c.mustTake(shard); res.Status != wire.StatusDenied {
			t.Fatalf("shard %d: %+v, want denied", shard, res)
		}
		at := c.awaitPreferredLeader(shard)
		_, err := take(t, c.nodes[(at+1)%3], shard, "")
		if p := api.AsProblem(err); err == nil || p.Code != api.NotLeader || p.Outcome != api.NotApplied {
			t.Errorf("a follower of shard %d returned %v, want not-leader", shard, err)
		}
	}
}
