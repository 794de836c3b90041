package bootstrap

import (
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// The node restarts before each step, so only what it has written to disk counts.
func TestANodeAcceptsOnlyOnePlan(t *testing.T) {
	cfg := Config{Name: "n1", DataDir: t.TempDir(), Expect: 1}
	data, err := disk.Open(cfg.DataDir)
	testutil.Must(t, err)
	defer data.Close()
	nodeFile, err := LoadOrCreate(data, cfg)
	testutil.Must(t, err)
	cfg.Self = member.Member{ID: nodeFile.Get().MemberID, Raft: "n1:9101"}

	planOf := func(members ...member.Member) *member.Plan {
		return &member.Plan{ClusterID: member.NewClusterID(), Shards: 2, Members: members}
	}
	first, second := planOf(cfg.Self), planOf(cfg.Self)
	oldDisk := member.Member{ID: "n1#old", Raft: cfg.Self.Raft}
	restart := func() *Bootstrap {
		nodeFile, err := LoadOrCreate(data, cfg)
		testutil.Must(t, err)
		return New(cfg, nodeFile, nil, peers.New(peers.Config{Self: cfg.Self}), nil)
	}
	wantRefused := func(p *member.Plan, says string) {
		t.Helper()
		if err := restart().acceptPlan(p); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("got the error %v, want %q", err, says)
		}
	}
	wantRefused(planOf(), "is invalid")
	wantRefused(planOf(oldDisk), "is not in the plan")
	testutil.Must(t, restart().acceptPlan(first))
	testutil.Must(t, restart().acceptPlan(first))
	wantRefused(second, "has agreed to start another")
	testutil.Equal(t, "the cluster before the start", restart().nodeFile.Get().ClusterID, "")

	testutil.Must(t, restart().enterPlannedCluster(first))
	wantRefused(second, "is already in a cluster")
	got := restart().nodeFile.Get()
	testutil.Equal(t, "the cluster", got.ClusterID, first.ClusterID)
	testutil.Equal(t, "the shards", got.Shards, first.Shards)
	testutil.Equal(t, "it has the plan's members", slices.Equal(got.Members, first.Members), true)
}

func TestANewClusterLeavesRoomOnItsSmallestNode(t *testing.T) {
	const gib = 1 << 30
	for _, tt := range []struct {
		memory []int64
		want   api.Bytes
	}{
		{[]int64{8 * gib, 16 * gib}, gib},
		{[]int64{8 * gib, 2 * gib, 4 * gib}, gib / 2},
		{[]int64{0, 0}, gib}, // unknown
		{[]int64{1 << 20}, api.MinBucketMemory},
	} {
		if got := defaultBucketMemory(tt.memory); got != tt.want {
			t.Errorf("nodes with %d bytes start with %s, want %s", tt.memory, got, tt.want)
		}
	}
}
