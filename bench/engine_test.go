package bench

import (
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
)

// BenchmarkEngine measures the Raft library alone, with the same log store, transport and fsync as a shard. No take can
// be faster.
func BenchmarkEngine(b *testing.B) {
	leader := startEngine(b)
	entry := make([]byte, 100) // similar to a take
	drive(b, 1, 1, func(int) error {
		return leader.Apply(append([]byte(nil), entry...), time.Second).Error()
	})
}

// startEngine starts three Raft nodes and returns the leader.
func startEngine(b *testing.B) *raft.Raft {
	b.Helper()
	const nodes = 3
	var trans [nodes]*raft.NetworkTransport
	var first raft.Configuration
	for i := range nodes {
		t, err := raft.NewTCPTransportWithConfig("127.0.0.1:0", nil, &raft.NetworkTransportConfig{
			MaxPool: 2, MaxRPCsInFlight: 1, Timeout: 3 * time.Second, Logger: hclog.NewNullLogger(),
		})
		if err != nil {
			b.Fatal(err)
		}
		trans[i] = t
		first.Servers = append(first.Servers, raft.Server{ID: raft.ServerID(fmt.Sprint(i)), Address: t.LocalAddr()})
	}
	var rafts [nodes]*raft.Raft
	for i := range nodes {
		dir, err := disk.Open(b.TempDir())
		if err != nil {
			b.Fatal(err)
		}
		log, err := dir.OpenLog(0, true)
		if err != nil {
			b.Fatal(err)
		}
		store, err := disk.NewLogStore("engine", log, disk.LogStoreOptions{
			OnFatal: func(err error) { b.Error(err) },
		})
		if err != nil {
			b.Fatal(err)
		}
		c := raft.DefaultConfig()
		c.LocalID = first.Servers[i].ID
		c.Logger = hclog.NewNullLogger()
		c.CommitTimeout = 200 * time.Millisecond
		c.NoLegacyTelemetry = true
		snaps := raft.NewInmemSnapshotStore()
		if err := raft.BootstrapCluster(c, store, store, snaps, trans[i], first); err != nil {
			b.Fatal(err)
		}
		if rafts[i], err = raft.NewRaft(c, discard{}, store, store, snaps, trans[i]); err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() {
			if err := rafts[i].Shutdown().Error(); err != nil {
				b.Error(err)
			}
			trans[i].Close()
			store.Close()
			dir.Close()
		})
	}
	var leader int
	testutil.Eventually(b, "there is a leader", func() bool {
		leader = slices.IndexFunc(rafts[:], func(r *raft.Raft) bool { return r.Barrier(time.Second).Error() == nil })
		return leader >= 0
	})
	return rafts[leader]
}

// discard is a state machine without state.
type discard struct{}

func (discard) Apply(*raft.Log) any                 { return nil }
func (discard) Restore(r io.ReadCloser) error       { return r.Close() }
func (discard) Snapshot() (raft.FSMSnapshot, error) { return discard{}, nil }
func (discard) Persist(s raft.SnapshotSink) error   { return s.Close() }
func (discard) Release()                            {}
