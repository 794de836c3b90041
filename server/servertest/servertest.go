// Package servertest runs real nodes inside a test.
package servertest

import (
	"cmp"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/raftnode"
	"github.com/rlstore/rlstore/server"
	"github.com/rlstore/rlstore/server/config"
)

// electionTimeout is long, because no node fails here, and a busy machine stalls all of them at once. It also delays
// the first election.
const electionTimeout = 4 * time.Second

// Start runs a cluster of n nodes until the test ends. It returns them when they are ready. cfg holds their
// settings, except for ids, directories and the addresses of the API and Raft. Unless cfg.Shards is set, the cluster
// has three shards, so that tests cover sharding.
func Start(t testing.TB, n int, cfg config.Config) (nodes []*server.Server) {
	t.Helper()
	cfg.HTTPAddr, cfg.RaftAddr, cfg.BootstrapExpect = "127.0.0.1:0", "127.0.0.1:0", n
	cfg.Shards = cmp.Or(cfg.Shards, 3)
	cfg.Logger = slog.New(slog.DiscardHandler)
	var options []server.Option
	if _, measures := t.(*testing.B); n > 1 && !measures {
		options = append(options, server.WithNode(func(c *raftnode.Config) { c.ElectionTimeout = electionTimeout }))
	}
	dir := t.TempDir()
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for i := range n {
		cfg.NodeID = fmt.Sprint("n", i+1)
		cfg.DataDir = filepath.Join(dir, cfg.NodeID)
		s, err := server.New(cfg, options...)
		if err != nil {
			t.Fatal(err)
		}
		running.Go(func() {
			if err := s.Run(t.Context()); err != nil {
				t.Errorf("%s ended with %v", s.Name(), err)
			}
		})
		nodes = append(nodes, s)
		cfg.Join = append(slices.Clip(cfg.Join), s.RaftAddr())
	}
	for _, s := range nodes {
		select {
		case <-s.Ready():
		case <-time.After(time.Minute):
			t.Fatalf("%s was not ready within a minute", s.Name())
		}
	}
	return nodes
}

// Client returns a client for a node's cluster, with a timeout long enough for slow machines.
func Client(t testing.TB, s *server.Server, opts ...client.Option) *client.Client {
	t.Helper()
	c, err := client.New([]string{s.HTTPURL()}, append(opts, client.WithTimeout(time.Minute))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}
