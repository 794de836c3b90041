package raftnode

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/member"
)

// This test may change GOMAXPROCS, so it doesn't run in parallel.
func TestGroupsOpenConcurrently(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(max(2, runtime.GOMAXPROCS(0))))
	second := make(chan struct{})
	startCluster(t, 1, hookedDisk{beforeOpen: func(group uint32) error {
		switch group {
		case 0:
			select {
			case <-second:
			case <-time.After(time.Minute):
				return errors.New("shard 1 has not begun to open")
			}
		case 1:
			close(second)
		}
		return nil
	}}.use)
}

// The listener and the data directory are free again after each failure, or the next attempt would fail, too.
func TestAFailedOpenSaysWhyAndCanBeRetried(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	c.close(0)
	wantOpenError := func(want string, options ...option) {
		t.Helper()
		if err := c.tryOpen(0, options...); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("got %v, want an error with %q", err, want)
		}
	}
	for broken := range uint32(3) {
		wantOpenError("open the log of "+describe.ShardName(broken), hookedDisk{beforeOpen: func(group uint32) error {
			if group == broken {
				return syscall.EIO
			}
			return nil
		}}.use)
	}
	for file, want := range map[string]string{
		"node.json":           "holds logs but no node.json",
		"groups/001/votes.db": "votes.db is missing. This is the only node in its cluster",
	} {
		file = filepath.Join(c.dataDir(0), file)
		testutil.Must(t, os.Rename(file, file+".away"))
		wantOpenError(want)
		testutil.Must(t, os.Rename(file+".away", file)) // fails if the only copy was set aside
	}
	c.open(0, func(cfg *Config) { cfg.Name = "" }) // the name is on disk
	c.awaitReady()
}

// TestMain checks that no goroutine is left.
func TestANodeCanStopWhileItStartsItsCluster(t *testing.T) {
	t.Parallel()
	c := newCluster(t, founding(1))
	for range 10 {
		c.open(0)
		c.close(0)
	}
	c.open(0)
	c.awaitReady()
	c.mustTake(1)
}

// Right after a replacement, a node knows both the old and the new member.
func TestMetricsWorkWhileTwoPeersShareAName(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 1).nodes[0]
	registry := prometheus.NewRegistry()
	registry.MustRegister(n.Collectors()...)
	n.peers.Track([]member.Member{{ID: "n2#old"}, {ID: "n2#new"}})
	if _, err := registry.Gather(); err != nil {
		t.Error(err)
	}
}
