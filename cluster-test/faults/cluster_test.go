//go:build check

package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cluster-test/send"
	"github.com/rlstore/rlstore/cluster-test/testnode"
	"github.com/rlstore/rlstore/cluster-test/workload"
	"github.com/rlstore/rlstore/internal/test/evidence"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// timeout is how long nodes may take to start, stop or repair themselves. It is long, so that no run fails because
// the machine is slow.
const timeout = 2 * time.Minute

// cluster is the nodes of one run.
type cluster struct {
	t      *testing.T
	dir    string // has the nodes' data, their logs, and what they applied
	begun  time.Time
	shards int
	nodes  process.Cluster

	journal *workload.Journal
}

// startCluster starts three or five nodes and waits until they are ready.
func startCluster(t *testing.T, rng *rand.Rand, roundTrip time.Duration) *cluster {
	dir, err := os.MkdirTemp("", "rlstore-faults-")
	testutil.Must(t, err)
	c := &cluster{t: t, dir: dir, begun: time.Now(), shards: 2 + rng.IntN(3)}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the files of this run are in %s", dir)
		} else {
			c.report(os.RemoveAll(dir))
		}
	})
	size := []int{3, 3, 3, 5}[rng.IntN(4)]
	c.nodes = process.NewCluster("", dir, size, fmt.Sprint("--shards=", c.shards))
	for _, n := range c.nodes {
		// These sizes are so small that nodes need snapshots within seconds.
		testnode.Use(n, testnode.Options{
			SnapshotBytes: 256 << 10, TrailingBytes: 64 << 10, AppliedDir: dir, RoundTrip: roundTrip,
		})
	}
	if sandboxed {
		c.isolate()
	}
	t.Cleanup(func() {
		c.nodes.Kill()
		for _, n := range c.nodes {
			if log := n.Log.Since(0); strings.Contains(log, "\ngoroutine ") {
				t.Errorf("%s has panicked; see %s", n.ID, n.Log)
			}
		}
		for _, n := range c.nodes {
			if t.Failed() {
				evidence.Save(t, n.ID+".log", []byte(n.Log.Since(0)))
			}
		}
	})
	c.logf("%d nodes, %d shards, round trips of %v", size, c.shards, roundTrip)
	testutil.Must(t, c.nodes.Start(t.Context()))
	return c
}

// logf logs an event with its time.
func (c *cluster) logf(format string, args ...any) {
	fmt.Fprintf(c.t.Output(), "%8.3f  %s\n", time.Since(c.begun).Seconds(), fmt.Sprintf(format, args...))
}

// report fails the test if err is not nil. The run continues, and any goroutine may call it.
func (c *cluster) report(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Error(err)
	}
}

func (c *cluster) addrs() (list []string) {
	for _, n := range c.nodes {
		list = append(list, n.HTTP)
	}
	return list
}

func (c *cluster) client(timeout time.Duration) *send.Client {
	return &send.Client{Client: process.NewClient(c.t, c.nodes.URLs(), client.WithTimeout(timeout))}
}

// status returns what a node knows about the cluster. It gives up soon, because faults may hide the node.
func status(ctx context.Context, n *process.Node) (api.Cluster, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return n.Status(ctx)
}

// start starts the nodes that are down, and gives them some time to get ready. Network faults can prevent that.
func (c *cluster) start() {
	for _, n := range c.nodes {
		if !n.Proc.Running() {
			c.journal.Started(n.HTTP)
			c.report(n.Start())
		}
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
	defer cancel()
	for _, n := range c.nodes {
		_ = n.WaitReady(ctx)
	}
}

// waitReady reports whether all nodes get ready.
func (c *cluster) waitReady() bool {
	for _, n := range c.nodes {
		if err := n.WaitReady(c.t.Context()); err != nil {
			c.t.Errorf("the cluster did not recover after the last fault: %v", err)
			return false
		}
	}
	c.logf("all nodes are ready")
	return true
}

// terminate sends SIGTERM and expects exit code 0.
func (c *cluster) terminate(n *process.Node) {
	c.report(n.Proc.Signal(syscall.SIGTERM))
	if !n.Proc.EndsWithin(timeout) {
		n.Proc.Kill()
	}
	if err := n.Proc.Err(); err != nil {
		c.t.Errorf("%s did not stop cleanly after SIGTERM: %v\n%s", n.ID, err, n.Log.Tail(0, 20))
	}
}
