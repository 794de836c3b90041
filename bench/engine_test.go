//go:build check

package bench

import (
	"fmt"
	"io"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
)

// BenchmarkEngine measures the Raft library alone, with the same log store, transport and fsync as a shard. No take can
// be faster.
func BenchmarkEngine(b *testing.B) {
	// Allow as many threads as three nodes and a client would have, because goroutines that wait for the disk block
	// their processor for a while.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4 * runtime.NumCPU()))
	leader := startEngine(b)
	var latencies []time.Duration
	for b.Loop() {
		start := time.Now()
		testutil.Must(b, leader.Apply(make([]byte, 100), time.Second).Error()) // about as large as a take
		latencies = append(latencies, time.Since(start))
	}
	slices.Sort(latencies)
	b.ReportMetric(float64(latencies[len(latencies)/2].Microseconds()), "p50-µs")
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
		testutil.Must(b, err)
		trans[i] = t
		first.Servers = append(first.Servers, raft.Server{ID: raft.ServerID(fmt.Sprint(i)), Address: t.LocalAddr()})
	}
	var rafts [nodes]*raft.Raft
	for i := range nodes {
		dir, err := disk.Open(b.TempDir())
		testutil.Must(b, err)
		log, err := dir.OpenLog(0, true)
		testutil.Must(b, err)
		store, err := disk.NewLogStore("engine", log, disk.LogStoreOptions{
			OnFatal: func(err error) { b.Error(err) },
		})
		testutil.Must(b, err)
		c := raft.DefaultConfig()
		c.LocalID = first.Servers[i].ID
		c.Logger = hclog.NewNullLogger()
		c.CommitTimeout = 200 * time.Millisecond
		c.NoLegacyTelemetry = true
		snaps := raft.NewInmemSnapshotStore()
		testutil.Must(b, raft.BootstrapCluster(c, store, store, snaps, trans[i], first))
		rafts[i], err = raft.NewRaft(c, discard{}, store, store, snaps, trans[i])
		testutil.Must(b, err)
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
