package health

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// placedCluster has six nodes with one letter of zones each. n1 to n3 hold shard 1, and n4 to n6 hold shard 2.
func placedCluster(zones string) *api.Cluster {
	c := &api.Cluster{ReplicationFactor: "3", SlotMap: api.EvenSlotMap(2), Shards: []api.ShardStatus{
		{Leader: new("n1")}, {ID: 1, Leader: new("n1")}, {ID: 2, Leader: new("n4")},
	}}
	for i, zone := range zones {
		id := fmt.Sprint("n", i+1)
		c.Nodes = append(c.Nodes, api.ClusterNode{ID: id, Reachable: true, Zone: strings.TrimSpace(string(zone))})
		c.Shards[0].Members = append(c.Shards[0].Members, api.MemberStatus{ID: id, Voter: i < 5})
		c.Shards[1+i/3].Members = append(c.Shards[1+i/3].Members, api.MemberStatus{ID: id, Voter: true})
	}
	return c
}

func TestTheSummarySaysHowManyZonesCanFail(t *testing.T) {
	const none = ", but losing a zone can stop it"
	for zones, want := range map[string]string{
		"abcabc": ", or any one zone", "abcaac": none, "      ": "",
		"abcab ": none + "; restart the nodes that lack a zone with --zone",
	} {
		testutil.Equal(t, zones, Assess(placedCluster(zones)).Summary(),
			"6 nodes are up, and the cluster can lose any one of them"+want)
	}
}

func TestMovesAreNoProblemButLostAssignedNodesAre(t *testing.T) {
	c := placedCluster("abcabc")
	s := &c.Shards[1]
	s.Members, s.MovingFrom, s.MovingTo = append(s.Members, api.MemberStatus{ID: "n6"}), []string{"n3"}, []string{"n6"}
	testutil.Equal(t, "healthy", Assess(c).Healthy && !AwaitsVote(c, "n6"), true)
	testutil.Equal(t, "the moves", fmt.Sprint(Assess(c).Moves()), "[shard 1 is moving from n3 to n6]")
	c.Nodes[5].Reachable = false
	testutil.Contains(t, "the problems", fmt.Sprint(Problems(c)), "n6 is not responding", "but shard 2 can't lose")
	c.Nodes[4].Reachable = false
	testutil.Contains(t, "the problems", fmt.Sprint(Problems(c)), "Takes in shard 2 will fail")
	c.Nodes[2].Reachable = false
	testutil.Equal(t, "zones", fmt.Sprint(zoneProblems(c)), "[No node in zone c is responding.]")
}

func TestOnlyReplicasThatCanStoreEntriesAreSpare(t *testing.T) {
	for name, impair := range map[string]func(*api.Cluster){
		"a full disk":   func(c *api.Cluster) { c.Nodes[1].DiskSize, c.Nodes[1].Problem = 10<<30, "its disk is full" },
		"damaged files": func(c *api.Cluster) { c.Shards[1].Members[1].Repairing = true },
	} {
		c := placedCluster("abcabc")
		impair(c)
		r := Assess(c)
		testutil.Equal(t, name, fmt.Sprintln(r.Status, r.SpareNodes, r.SpareZones, CanStop(c, "n3")), "degraded 0 0 false\n")
		testutil.Contains(t, name, fmt.Sprint(r.Problems), "but shard 1 can't lose another node")
	}
}

func TestAPromiseHoldsAtEveryStageOfAMove(t *testing.T) {
	c := placedCluster("abcabc")
	c.Shards[1].MovingFrom, c.Shards[1].MovingTo = []string{"n3"}, []string{"n6"}
	testutil.Contains(t, "the summary", Assess(c).Summary(), "any one of them, but losing a zone can stop it while")
	c.Shards[1].MovingTo = nil
	testutil.Contains(t, "the summary", Assess(c).Summary(), "no redundancy")
}

func TestARemovalIsSafeIfAnotherNodeTakesTheShards(t *testing.T) {
	c := placedCluster("abcabc")
	c.Nodes[4].Leaving, c.Nodes[5].Leaving = true, true
	testutil.Equal(t, "safe with three nodes left", HasSpareNodeWithout(c, "n1"), true)
	c.Nodes[3].Leaving = true
	testutil.Equal(t, "safe with two nodes left", HasSpareNodeWithout(c, "n1"), false)
}

func TestAdviceFitsTheCauseOfAnOverload(t *testing.T) {
	for want, o := range map[string]api.Overload{
		"split --to 4":               {Shard: 1},
		"split --key 'a b'":          {Shard: 1, Key: "a b", Policy: "api"},
		"split --key k --policy api": {Shard: 1, Key: "k", Policy: "api", Pool: true},
		"mode: leased":               {Shard: 2, Key: "k", Policy: "api"},
	} {
		c := placedCluster("abcabc")
		c.SlotMap.Ranges = []api.SlotRange{{From: 0, To: 0, Shard: 2}, {From: 1, To: api.Slots - 1, Shard: 1}}
		c.Nodes[0].Overloads = []api.Overload{o}
		testutil.Contains(t, "the advice", fmt.Sprint(Assess(c).Advice), want)
	}
}

func TestAShardThatAwaitsAReplacedVoterIsDegraded(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*api.Cluster)
		want   string
	}{
		"two of three voters": {func(*api.Cluster) {}, "degraded"},
		"a factor of two":     {func(c *api.Cluster) { c.ReplicationFactor = "2" }, "healthy"},
		"only two nodes stay": {func(c *api.Cluster) {
			for i := range c.Nodes[2:] {
				c.Nodes[2+i].Leaving = true
			}
		}, "healthy"},
		"three of five voters": {func(c *api.Cluster) {
			c.ReplicationFactor, c.Shards[1].Members = "5", c.Shards[2].Members
		}, "healthy"},
	} {
		c := placedCluster("abcabc")
		c.Moving, c.Shards[1].Members = true, c.Shards[1].Members[:2]
		tc.change(c)
		testutil.Equal(t, name, Assess(c).Status, tc.want)
	}
}
