package group

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// The tests in this package need only one node. Those with several are in package raftnode.

// startAlone returns the catalog and the shard of node n1, which is their only member and is serving. Its
// cluster time advances by 100 ms whenever it is read.
func startAlone(t *testing.T) (*Catalog, *Shard) {
	t.Helper()
	self, logger := member.Member{ID: "n1", Raft: "n1:9101"}, slog.New(slog.DiscardHandler)
	dir, err := disk.Open(t.TempDir())
	testutil.Must(t, err)
	t.Cleanup(func() { dir.Close() })
	plan := &member.Plan{ClusterID: member.NewClusterID(), Shards: 1, Members: []member.Member{self}}
	testutil.Must(t, disk.NodeState{MemberID: self.ID, ClusterID: plan.ClusterID, Shards: 1, Plan: plan}.Save(dir))
	nodeFile, err := disk.OpenNodeFile(dir, "")
	testutil.Must(t, err)

	var clock atomic.Int64
	port, machine := unconnectedPort(t, syscall.ECONNREFUSED), catalogfsm.New()
	removed := func(id member.ID) bool { return machine.View().IsRemoved(string(id)) }
	gs := New(Config{
		Self: self, Disk: dir, NodeFile: nodeFile, Port: port, CatalogMachine: machine, Logger: logger,
		Peers: peers.New(peers.Config{Self: self, Port: port, RemovalBegun: removed}), RemovalBegun: removed,
		SteadyClock: clustertime.NewSteadyClock(func() int64 { return clock.Add(int64(100 * time.Millisecond)) }),
		WallClock:   clustertime.WallClock, ElectionTimeout: 50 * time.Millisecond,
		DiskFull: func() bool { return false },
		OnApply:  func(uint32, *raft.Log, any) {},
		OnFatal:  func(err error) { t.Error(err) },
	})
	testutil.Must(t, gs.Open())
	t.Cleanup(func() { testutil.Must(t, gs.Close()) })
	catalog, err := gs.Catalog()
	testutil.Must(t, err)
	testutil.Eventually(t, "the node serves", func() bool { return catalog.Serving() && gs.Shard(1).Serving() })
	return catalog, gs.Shard(1)
}

// unconnectedPort returns a port whose calls fail with dialErr.
func unconnectedPort(t *testing.T, dialErr error) *mesh.Port {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	port := mesh.New(mesh.Config{
		Listener: l, Advertise: "n1:9101", Self: func() mesh.Identity { return mesh.Identity{} },
		Dial: func(context.Context, string) (net.Conn, error) { return nil, dialErr },
	})
	t.Cleanup(func() { port.Close() })
	return port
}

// wantCode fails the test unless err is a problem with this code.
func wantCode(t *testing.T, what string, err error, want api.Code) {
	t.Helper()
	if err == nil || api.AsProblem(err).Code != want {
		t.Errorf("%s: got %v, want %s", what, err, want)
	}
}
