package dashboard

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTheTableOfShardsShowsAssignedNodesAndMoves(t *testing.T) {
	c := api.Cluster{Shards: []api.ShardStatus{{
		ID: 1, Leader: new("n1"), MovingFrom: []string{"n2"}, MovingTo: []string{"n4"},
		Members: []api.MemberStatus{{ID: "n1", Voter: true}, {ID: "n2", Voter: true}, {ID: "n3", Voter: true}},
	}}}
	for i := 1; i <= 5; i++ {
		c.Nodes = append(c.Nodes, api.ClusterNode{ID: fmt.Sprint("n", i), Reachable: i != 3})
	}
	testutil.Equal(t, "the cells", fmt.Sprint(shardRows(&c)[0].Replicas),
		"[{leader good} {leaving warn} {down bad} {arriving warn} { }]")
}
