package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/describe"
)

func TestStatusShowsNoNumbersForUnreachableReplicas(t *testing.T) {
	leader := "n1"
	s := api.Cluster{
		NodeID: "n1",
		Nodes:  []api.ClusterNode{{ID: "n1", Reachable: true}, {ID: "n2", Reachable: true}, {ID: "n3"}, {ID: "n4", Reachable: true}, {ID: "n5", Reachable: true}},
		Shards: []api.ShardStatus{{ID: 1, Leader: &leader, Term: 3, Members: []api.MemberStatus{
			{ID: "n1", Voter: true, CommitIndex: 20, AppliedIndex: 20},
			{ID: "n2", Voter: true, CommitIndex: 20, AppliedIndex: 18, Lag: 2},
			{ID: "n3", Voter: true, Lag: 20},
			{ID: "n4"},
			{ID: "n5", Lag: 20, Repairing: true},
		}}},
		SlotMap: api.EvenSlotMap(1),
	}
	var out strings.Builder
	a := &app{stdout: &out, globals: globals{output: "table"}}
	if err := a.print(s, func(w io.Writer) { writeShards(w, &s) }); err != nil {
		t.Fatal(err)
	}
	want := `SHARD  SLOTS   LEADER  TERM  REPLICA                  COMMIT  APPLIED  LAG
1      0-4095  n1      3     n1                       20      20       0
1      0-4095  n1      3     n2                       20      18       2
1      0-4095  n1      3     n3                       -       -        -
1      0-4095  n1      3     n4 (no vote)             0       0        0
1      0-4095  n1      3     n5 (no vote, repairing)  0       0        20
`
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", out.String(), want)
	}
}

func TestNodesBehindATunnelDoNotCountAsStopped(t *testing.T) {
	c := &api.Cluster{NodeID: "n1", Nodes: []api.ClusterNode{{ID: "n1", HTTP: "http://127.0.0.1:1", Reachable: true}}}
	markStopped(c)
	if !c.Nodes[0].Reachable {
		t.Error("the node that has responded counts as stopped")
	}
}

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

func TestStatusNamesWhatIsWrong(t *testing.T) {
	rejected, expired := fakeCluster(3, withLeader, "n2"), fakeCluster(3, withLeader)
	joining := fakeCluster(4, withLeader, "n4")
	for i := range joining.Shards {
		joining.Shards[i].Members[3].Voter = false
	}
	rejected.Nodes[1].Problem, expired.Nodes[1].Problem = "its certificate is wrong", "tls.crt has expired"
	for _, tt := range []struct {
		c    *api.Cluster
		want string // prefix of the output
	}{
		{rejected, "degraded: other nodes can't connect to n2: its certificate is wrong.\n"},
		{expired, "degraded: n2 needs attention: tls.crt has expired.\n"},
		{joining, "degraded: n4 has just joined and is copying the data. Wait until it can vote.\n\n"},
		{fakeCluster(3, withLeader), "healthy: 3 nodes are up"},
		{fakeCluster(3, withLeader, "n2"), "degraded: n2 is not responding. Start it again. If the machine is lost, start a node with the same --node-id and an empty data directory, then run 'rlstore cluster replace n2'.\n"},
		{fakeCluster(5, withLeader, "n2", "n3"), "degraded: n2 and n3 are not responding. Start them again. If a machine is lost, "},
		{fakeCluster(2, withLeader), "healthy: 2 nodes are up, with no redundancy"},
		{fakeCluster(2, leaderless, "n2"), "unhealthy: the majority is lost: n2 is not responding, so takes and changes fail. Start it again."},
		{fakeCluster(3, leaderless, "n2", "n3"), "unhealthy: the majority is lost: n2 and n3 are not responding, so takes and changes fail. Start them again."},
		{fakeCluster(3, leaderless), "unhealthy: no leader for the catalog and shard 1."},
		{&api.Cluster{NodeID: "n9"}, "unhealthy: n9 is not in a cluster yet"},
	} {
		var out strings.Builder
		writeStatus(&out, describe.Assess(tt.c))
		if got := out.String(); !strings.HasPrefix(got, tt.want) {
			t.Errorf("got %q, want %q", got, tt.want)
		}
	}
}

func TestOnlyAClusterWithASpareVoterSurvivesAFailure(t *testing.T) {
	for _, tt := range []struct {
		name, down, removed string
		want                bool
	}{
		{name: "all nodes are up", want: true},
		{name: "a node is down", down: "n3"},
		{name: "a node is removed", removed: "n3"},
		{name: "the node that is down is removed", down: "n3", removed: "n3"},
	} {
		if got := describe.SurvivesFailure(fakeCluster(3, withLeader, tt.down), tt.removed); got != tt.want {
			t.Errorf("%s: got %v, want %v", tt.name, got, tt.want)
		}
	}
}
