package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/server"
)

const keys = 100_000

// cluster has three nodes in this process. All benchmarks share it.
var cluster struct {
	once sync.Once
	urls []string
	err  error
	stop func()
}

// TestMain sets GOMAXPROCS as high as for four processes, because goroutines that wait for the disk block their
// processor for a while.
func TestMain(m *testing.M) {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(4 * runtime.NumCPU())
	}
	m.Run()
	if cluster.stop != nil {
		cluster.stop()
	}
}

// startCluster returns the URLs of a cluster with the policy "bench", which allows everything.
func startCluster(b *testing.B) []string {
	b.Helper()
	cluster.once.Do(func() { cluster.err = launch() })
	if cluster.err != nil {
		b.Fatal(cluster.err)
	}
	return cluster.urls
}

func launch() error {
	dir, err := os.MkdirTemp("", "rlstore-bench-")
	if err != nil {
		return err
	}
	const nodes = 3
	var join []string
	for range nodes {
		join = append(join, process.FreeAddr())
	}
	shards, _ := strconv.Atoi(os.Getenv("RLSTORE_BENCH_SHARDS")) // 0 is the default
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	cluster.stop = func() { cancel(); wg.Wait(); os.RemoveAll(dir) }
	for i := range nodes {
		s, err := server.New(server.Config{
			NodeID: fmt.Sprintf("n%d", i+1), DataDir: filepath.Join(dir, fmt.Sprint(i)),
			HTTPAddr: "127.0.0.1:0", RaftAddr: join[i], BootstrapExpect: nodes, Join: join, Shards: shards,
			Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			return err
		}
		cluster.urls = append(cluster.urls, s.HTTPURL())
		wg.Go(func() {
			if err := s.Run(ctx); err != nil {
				panic(err)
			}
		})
	}
	c, err := client.New(cluster.urls, client.WithTimeout(2*time.Minute)) // it retries until the cluster has formed
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.PutPolicy(ctx, api.Policy{Name: "bench", Limits: []api.Limit{{Rate: 1, Per: api.Duration(time.Hour), Burst: 2e9}}})
	return err
}

func newClient(b *testing.B) *client.Client {
	b.Helper()
	c, err := client.New(startCluster(b), client.WithTimeout(10*time.Second))
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { c.Close() })
	if _, err := c.Take(context.Background(), "bench", "warm-up", 1); err != nil {
		b.Fatal(err)
	}
	return c
}

func key(i int) string { return fmt.Sprintf("bench:key:%09d", i%keys) }

// BenchmarkClusterOneCaller makes one take at a time. Compare its p50 with that of BenchmarkEngine.
func BenchmarkClusterOneCaller(b *testing.B) {
	c := newClient(b)
	drive(b, 1, 1, func(i int) error {
		_, err := c.Take(context.Background(), "bench", key(i), 1)
		return err
	})
}

// BenchmarkCluster64Callers makes single takes, which the Go client sends in batches.
func BenchmarkCluster64Callers(b *testing.B) {
	c := newClient(b)
	drive(b, 64, 1, func(i int) error {
		_, err := c.Take(context.Background(), "bench", key(i*7919), 1)
		return err
	})
}

func BenchmarkClusterBatches(b *testing.B) { driveBatches(b, 8) }

// BenchmarkClusterManyBatches has enough callers to use all processors.
func BenchmarkClusterManyBatches(b *testing.B) { driveBatches(b, 64) }

func driveBatches(b *testing.B, callers int) {
	const size = 1000
	c := newClient(b)
	drive(b, callers, size, func(i int) error {
		reqs := make([]client.Request, size)
		for j := range reqs {
			reqs[j] = client.Request{Policy: "bench", Key: key((i*size + j) * 7919), Cost: 1}
		}
		res, err := c.TakeBatch(context.Background(), reqs)
		if err != nil {
			return err
		}
		for _, r := range res {
			if r.Err != nil {
				return r.Err
			}
		}
		return nil
	})
}

// BenchmarkClusterJSON sends single takes as JSON to one node.
func BenchmarkClusterJSON(b *testing.B) {
	url := startCluster(b)[0] + "/v1/take"
	hc := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}}
	drive(b, 64, 1, func(i int) error {
		body, err := json.Marshal(map[string]any{"policy": "bench", "key": key(i * 7919)})
		if err != nil {
			return err
		}
		resp, err := hc.Post(url, "application/json", bytes.NewReader(body))
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		answer, err := io.ReadAll(resp.Body)
		if err == nil && resp.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s: %s", resp.Status, answer)
		}
		return err
	})
}
