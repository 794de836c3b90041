package raftnode

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode/backup"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/snapshot"
)

// Version 0.2.0 saved format1.backup from a cluster with three shards. Never edit it. Its buckets take a year to refill
// by one token, and its reservation and permit last for an hour.
func TestARecordedBackupCanBeRestored(t *testing.T) {
	t.Parallel()
	savedAt := time.Date(2026, 12, 26, 7, 36, 23, 0, time.UTC)
	c := startCluster(t, 1, func(cfg *Config) { cfg.WallClock = savedAt.Add(time.Minute).UnixNano })
	n, file := c.nodes[0], testutil.ReadFile(t, "testdata/format1.backup")
	saved, err := n.Backups.Restore(t.Context(), strings.NewReader(file), nil, catalogfsm.FinishRestore{})
	testutil.Must(t, err)
	testutil.Equal(t, "the time of the backup", saved.SavedAt, savedAt)
	testutil.Equal(t, "the buckets by policy", fmt.Sprint(saved.Policies),
		"[{api 5 0} {exports 1 0} {shop/pooled 2 0} {windows 1 0}]")

	for _, tt := range []struct{ policy, key, want string }{
		{"api", "alice", "7/10"},
		{"api", "bob", "0/10"},
		{"api", "carol", "4/10"},   // reserved
		{"api", "vip:1", "60/100"}, // an override
		{"api:anonymous", "alice", "2/3"},
		{"exports", "alice", "2/3"}, // a permit
		{"shop/pooled", "alice", "6/10 41/50"},
		{"windows", "alice", "40/100 940/1000"}, // a month in Berlin, and a sliding window
	} {
		testutil.Equal(t, "the tokens of "+tt.key+" in "+tt.policy, tokensLeft(t, n, tt.policy, tt.key), tt.want)
	}
	holds := n.groups.Shard(1).Machine.Stats().Holds + n.groups.Shard(2).Machine.Stats().Holds
	testutil.Equal(t, "the holds", holds, 2)
	testutil.Equal(t, "the burst in the history", n.CatalogView().Policy("api").DocumentAt(4).Limits[0].Burst, 5)
}

// tokensLeft returns "remaining/burst" for each limit of a key.
func tokensLeft(t *testing.T, n *Node, policy, key string) string {
	t.Helper()
	set, ok := n.CatalogView().LimitSet(policy)
	if !ok {
		t.Fatalf("there is no policy %s", policy)
	}
	set = set.ForKey(key)
	shard := n.groups.Shard(n.CatalogView().Route(set.Slot(key)))
	reply, err := wire.DecodeReply(shard.Machine.StalePeek(wire.Op{Kind: wire.Peek, Key: key}, set))
	testutil.Must(t, err)
	var res wire.Result
	_, err = reply.Next(&res)
	testutil.Must(t, err)
	var left []string
	for i, l := range res.Limits {
		left = append(left, fmt.Sprintf("%d/%d", l.Remaining, set.Limits[i].Burst))
	}
	return strings.Join(left, " ")
}

// This test changes header.Newest, so it doesn't run in parallel with others.
func TestABackupInANewerFormatIsRefused(t *testing.T) {
	upgraded := catalogfsm.New()
	applyTo(t, upgraded, catalogfsm.Command{SetFormat: &catalogfsm.SetFormat{Format: 2}})
	var file bytes.Buffer
	w := snapshot.NewBackupWriter(&file, 1)
	testutil.Must(t, w.Add(group.CatalogID, upgraded.Capture()))
	testutil.Must(t, w.Close())

	// This node knows format 2. Its cluster never gets a leader, so it stays at format 1.
	c := newCluster(t)
	defer c.closeAll()
	plan := &member.Plan{ClusterID: member.NewClusterID(), Shards: 1, Members: []member.Member{
		{ID: "n1", Raft: c.addrs[0]}, {ID: "n2", Raft: "127.0.0.1:1"},
	}}
	writeNodeFile(t, c.dataDir(0), disk.NodeState{
		MemberID: "n1", ClusterID: plan.ClusterID, Shards: 1, Members: plan.Members, Plan: plan,
	})
	c.open(0)
	wantRefused(t, api.Conflict, "the snapshot has format 2, but this cluster still uses 1", func() error {
		return c.restore(t.Context(), file.Bytes(), true)
	})
	c.closeAll()

	defer func(newest uint8) { header.Newest = newest }(header.Newest)
	header.Newest = 1
	_, err := backup.Inspect(&file)
	testutil.Contains(t, "the error of an older version", fmt.Sprint(err), "reads only versions up to 1")
}
