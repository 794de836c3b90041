package health

import (
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Values for the hasLeader parameter of fakeCluster.
const withLeader, leaderless = true, false

// fakeCluster returns the status of a cluster of voters named n1, n2 and so on.
func fakeCluster(nodes int, hasLeader bool, down ...string) *api.Cluster {
	leader := "n1"
	c := &api.Cluster{ClusterID: "c", NodeID: "n1", Shards: []api.ShardStatus{{ID: 0}, {ID: 1}}}
	for _, id := range []string{"n1", "n2", "n3", "n4", "n5"}[:nodes] {
		c.Nodes = append(c.Nodes, api.ClusterNode{ID: id, Reachable: !slices.Contains(down, id)})
		for i := range c.Shards {
			if hasLeader {
				c.Shards[i].Leader = &leader
			}
			c.Shards[i].Members = append(c.Shards[i].Members, api.MemberStatus{ID: id, Voter: true})
		}
	}
	return c
}

func TestAssessNamesWhatIsWrong(t *testing.T) {
	rejected, expired := fakeCluster(3, withLeader, "n2"), fakeCluster(3, withLeader)
	downWithoutVote, needed := fakeCluster(4, withLeader, "n4"), fakeCluster(3, withLeader)
	needed.Shards[1].Members[2].Voter = false
	partial := fakeCluster(5, withLeader, "n4", "n5")
	partial.ReplicationFactor = "3"
	partial.Shards[1] = api.ShardStatus{ID: 1, Members: partial.Shards[1].Members[2:]}
	for i := range downWithoutVote.Shards {
		downWithoutVote.Shards[i].Members[3].Voter = false
	}
	rejected.Nodes[1].Problem, expired.Nodes[1].Problem = "its certificate is wrong", "tls.crt has expired"
	repairing, diskFull := fakeCluster(5, withLeader), fakeCluster(1, withLeader)
	repairing.Shards[0].Members[1].Repairing, repairing.Shards[1].Members[2].Repairing = true, true
	diskFull.Nodes[0].Draining, diskFull.Nodes[0].Problem = true, "its disk is full"
	diskFull.Nodes[0].Host = api.Host{DiskFree: 400 << 20, DiskSize: 10 << 30}
	drained := fakeCluster(1, withLeader)
	drained.Nodes[0].Draining, drained.Nodes[0].Problem = true, "tls.crt has expired"
	drained.Nodes[0].Host = api.Host{DiskFree: 5 << 30, DiskSize: 10 << 30}
	followersFull, followerFull := fakeCluster(3, withLeader), fakeCluster(3, withLeader)
	for _, n := range []*api.ClusterNode{&followersFull.Nodes[1], &followersFull.Nodes[2], &followerFull.Nodes[1]} {
		n.Draining, n.Problem, n.DiskSize = true, "its disk is full", 10<<30
	}
	wiped := fakeCluster(3, leaderless, "n2", "n3")
	wiped.Waiting = []api.MemberRequest{{ID: "n2"}, {ID: "n3"}}
	oneWiped := fakeCluster(5, withLeader, "n2", "n3")
	oneWiped.Waiting = []api.MemberRequest{{ID: "n2"}}
	awaiting, awaitingEmpty := fakeCluster(3, leaderless, "n3"), fakeCluster(3, leaderless, "n3")
	awaiting.Shards[1].Members[0].MayHaveLostEntries, awaitingEmpty.Shards[1].Members[0].MayHaveLostEntries = true, true
	awaitingEmpty.NodeID, awaitingEmpty.Waiting = "n3", []api.MemberRequest{{ID: "n3"}}
	for _, tt := range []struct {
		c    *api.Cluster
		want string // prefix of the status and the problems; a blank line ends them
	}{
		{awaiting, "unhealthy: the cluster is waiting for n3, because the other nodes may lack the last takes."},
		{awaitingEmpty, "unhealthy: n3 restarted without any data. Check its --data-dir. If the data is lost, " +
			"run 'rlstore cluster replace n3'.\nn3 can't tell whether the cluster works."},
		{rejected, "degraded: n1 can't connect to n2: its certificate is wrong.\n"},
		{expired, "degraded: n2 needs attention: tls.crt has expired.\n"},
		{repairing, "degraded: n2 had damaged files and is copying them from the other nodes. Check its disk.\n" +
			"n3 had damaged files"},
		{diskFull, "unhealthy: n1 needs attention: its disk is full.\n\n"},
		{drained, "degraded: n1 needs attention: tls.crt has expired.\n"},
		{followersFull, "unhealthy: n2 needs attention: its disk is full.\nn3 needs attention"},
		{followerFull, "degraded: n2 needs attention: its disk is full.\n"},
		{wiped, "unhealthy: the cluster has lost its majority: n2 and n3 restarted without any data"},
		{partial, "unhealthy: some shards have lost their majority: n4 and n5 are not responding."},
		{oneWiped, "degraded: n2 restarted without any data. Check its --data-dir. If the data is lost, " +
			"run 'rlstore cluster replace n2'.\nn3 is not"},
		{needed, "degraded: n3 has just joined and is copying the data. Wait until it can vote.\n"},
		{downWithoutVote, "degraded: n4 is not responding. Check its log and restart it."},
		{fakeCluster(3, withLeader), "healthy: 3 nodes are up"},
		{fakeCluster(3, withLeader, "n2"),
			"degraded: n2 is not responding. Check its log and restart it. If the machine is lost, start a node with " +
				"the same --node-id, an empty data directory and --join, but no --bootstrap-expect. Then run 'rlstore cluster replace n2'.\n"},
		{fakeCluster(5, withLeader, "n2", "n3"),
			"degraded: n2 and n3 are not responding. Check their logs and restart them. If a machine is lost, "},
		{fakeCluster(5, withLeader), "healthy: 5 nodes are up, and the cluster can lose any 2 of them"},
		{fakeCluster(2, withLeader), "healthy: 2 nodes are up, with no redundancy"},
		{fakeCluster(2, leaderless, "n2"), "unhealthy: the cluster has lost its majority: " +
			"n2 is not responding. Restart it."},
		{fakeCluster(3, leaderless, "n2", "n3"), "unhealthy: the cluster has lost its majority: " +
			"n2 and n3 are not responding. Restart them."},
		{fakeCluster(3, leaderless), "unhealthy: no leader for the catalog and shard 1."},
		{&api.Cluster{NodeID: "n9"}, "unhealthy: n9 is not in a cluster yet"},
	} {
		h := Assess(tt.c)
		lines := h.Problems
		if h.Healthy {
			lines = []string{h.Summary()}
		}
		if got := h.Status + ": " + strings.Join(lines, "\n") + "\n\n"; !strings.HasPrefix(got, tt.want) {
			t.Errorf("got %q, want %q", got, tt.want)
		}
	}
}

func TestOnlyANodeThatKnowsTheVotersAdvisesRecovery(t *testing.T) {
	advises := func(change func(*api.Cluster)) bool {
		c := fakeCluster(5, leaderless, "n3", "n4", "n5")
		change(c)
		return strings.Contains(strings.Join(Problems(c), " "), "rlstore recover")
	}
	testutil.Equal(t, "a member advises it", advises(func(*api.Cluster) {}), true)
	for name, change := range map[string]func(*api.Cluster){
		"was removed":        func(c *api.Cluster) { c.Removed = true },
		"waits for approval": func(c *api.Cluster) { c.NodeID, c.Waiting = "n6", []api.MemberRequest{{ID: "n6"}} },
		"knows no members":   func(c *api.Cluster) { c.Shards[1].Members = nil },
		"has a full disk":    func(c *api.Cluster) { c.Nodes[0].DiskSize = 10 << 30 },
		"hears the leaders":  func(c *api.Cluster) { c.Shards[0].Leader, c.Shards[1].Leader = new("n2"), new("n2") },
	} {
		testutil.Equal(t, "a node advises it that "+name, advises(change), false)
	}
}

func TestAClusterIsNotSettledUntilTheLeadersReachARestartedNode(t *testing.T) {
	restarted, down := fakeCluster(3, withLeader), fakeCluster(3, withLeader, "n2")
	restarted.Shards[1].Members[1].Lag, down.Shards[1].Members[1].Lag = 7, 7
	testutil.Equal(t, "with a restarted node", Stable(restarted), false)
	testutil.Equal(t, "with a node that is down", Stable(down), true)
	restarted.Shards[1].Members[1].CommitIndex = 3
	testutil.Equal(t, "once that node has heard from the leader", Stable(restarted), true)
}
