package health

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAWipedNodeIsReplacedOnlyIfThatIsSafe(t *testing.T) {
	for want, change := range map[string]func(*api.Cluster, *SilentNode){
		"will replace n3 with the empty node now":   func(*api.Cluster, *SilentNode) {},
		"will replace n3 with the empty node in 4m": func(_ *api.Cluster, n *SilentNode) { n.Silence = time.Minute },
		"it is off":            func(_ *api.Cluster, n *SilentNode) { n.RepairAfter = 0 },
		"without certificates": func(_ *api.Cluster, n *SilentNode) { n.HasCertificates = false },
		"several nodes":        func(c *api.Cluster, _ *SilentNode) { c.Waiting = append(c.Waiting, c.Waiting[0]) },
		"no empty node":        func(c *api.Cluster, _ *SilentNode) { c.Waiting[0].ID = "n4" },
		"n1 must first be up":  func(c *api.Cluster, _ *SilentNode) { c.Shards[0].Members[0].Repairing = true },
		"n2 must first be up":  func(c *api.Cluster, _ *SilentNode) { c.Shards[0].Members[1].Voter = false },
	} {
		c := &api.Cluster{
			Nodes:   []api.ClusterNode{{ID: "n1", Reachable: true}, {ID: "n2", Reachable: true}, {ID: "n3"}},
			Shards:  []api.ShardStatus{{Members: []api.MemberStatus{{ID: "n1", Voter: true}, {ID: "n2", Voter: true}, {ID: "n3", Voter: true}}}},
			Waiting: []api.MemberRequest{{ID: "n3"}},
		}
		n := SilentNode{ID: "n3", Silence: 5 * time.Minute, RepairAfter: 5 * time.Minute, HasCertificates: true}
		change(c, &n)
		plan, ok := PlanRepair(c, n)
		testutil.Equal(t, "there is something to say", ok, true)
		c.Repairs = []api.Repair{plan}
		testutil.Contains(t, "the status", repairProblems(c)[0], want)
	}
}

func TestANodeThatKeepsOnlyItsVoteInTheCatalogHasMoved(t *testing.T) {
	members := []api.MemberStatus{{ID: "n1", Voter: true}, {ID: "n2", Voter: true}, {ID: "n3", Voter: true}}
	c := &api.Cluster{
		Nodes:             []api.ClusterNode{{ID: "n1", Reachable: true}, {ID: "n2", Reachable: true}, {ID: "n3"}},
		Shards:            []api.ShardStatus{{Members: members}, {ID: 1, Members: members[:2]}},
		ReplicationFactor: "3",
	}
	plan, _ := PlanRepair(c, SilentNode{ID: "n3", Silence: time.Hour, RepairAfter: time.Minute, IsAway: true})
	testutil.Equal(t, "the plan", plan, api.Repair{Node: "n3", Action: api.RepairMoved})
}

func TestARepairThatKeepsFailingSaysWhy(t *testing.T) {
	c := &api.Cluster{Repairs: []api.Repair{{Node: "n3", Action: api.RepairReplace, Reason: "its port is closed"}}}
	testutil.Contains(t, "the status", repairProblems(c)[0], "keeps trying to repair n3", "its port is closed")
}
