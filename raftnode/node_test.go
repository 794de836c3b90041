package raftnode

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
)

// watchedDisk is a disk that calls opening before it opens the snapshots of a group.
type watchedDisk struct {
	disk.Disk
	opening func(group uint32) error
}

func (d watchedDisk) OpenSnapshots(group uint32, log hclog.Logger) (disk.Snapshots, error) {
	if err := d.opening(group); err != nil {
		return nil, err
	}
	return d.Disk.OpenSnapshots(group, log)
}

// stoppedNode returns the configuration of a stopped node, the only one of its cluster. The
// next start calls opening for each group.
func stoppedNode(t *testing.T, opening func(group uint32) error) Config {
	t.Helper()
	c := startCluster(t, 1)
	c.close(0)
	cfg := c.config(0)
	cfg.OpenDisk = func() (disk.Disk, error) {
		d, err := disk.Open(cfg.DataDir)
		return watchedDisk{d, opening}, err
	}
	return cfg
}

func tryOpen(t *testing.T, cfg Config) (*Node, error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cfg.Listener = l
	return Open(cfg)
}

// This test may change GOMAXPROCS, so it doesn't run in parallel.
func TestGroupsOpenConcurrently(t *testing.T) {
	if runtime.GOMAXPROCS(0) < 2 {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	}
	second := make(chan struct{})
	cfg := stoppedNode(t, func(group uint32) error {
		switch group {
		case 0:
			<-second
		case 1:
			close(second)
		}
		return nil
	})
	n, err := tryOpen(t, cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	for i, g := range n.groups().all {
		if g.ID != uint32(i) {
			t.Errorf("group %d has index %d", g.ID, i)
		}
	}
	testutil.Eventually(t, "the node is ready", func() bool { return isReady(n) })
}

func TestAFailedOpenNamesTheGroupAndCanBeRetried(t *testing.T) {
	t.Parallel()
	var broken []uint32
	cfg := stoppedNode(t, func(group uint32) error {
		if slices.Contains(broken, group) {
			return errors.New("the snapshots can't be opened")
		}
		return nil
	})
	for _, broken = range [][]uint32{{1, 2}, {1}, {2}} {
		n, err := tryOpen(t, cfg)
		if err == nil {
			n.Close()
			t.Fatalf("the node started without shards %v", broken)
		}
		isNamed := func(shard uint32) bool {
			return strings.Contains(err.Error(), fmt.Sprint("snapshots of shard ", shard))
		}
		if !slices.ContainsFunc(broken, isNamed) {
			t.Errorf("got %q, want an error that names one of the shards %v", err, broken)
		}
	}
	broken = nil
	n, err := tryOpen(t, cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Close(); err != nil {
		t.Error(err)
	}
}

// TestMain checks that no goroutine is left.
func TestANodeCanStopWhileItStartsItsCluster(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	l := c.listen(0)
	cfg := c.config(0)
	for range 10 {
		cfg.BootstrapExpect, cfg.Listener = 1, l
		n, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if err := n.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
		l = c.listen(0)
	}
	cfg.Listener = l
	c.nodes = []*Node{c.open(cfg, l)}
	c.awaitReady()
	c.mustTake(1)
}

func TestOpenExplainsProblemsOfTheDataDirectory(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	l := c.listen(0)
	cfg := c.config(0)
	unconfigured := cfg // without --bootstrap-expect and --join
	cfg.BootstrapExpect = 1
	c.nodes = []*Node{c.open(cfg, l)}
	<-c.nodes[0].Formed()

	checkFails := func(cfg Config, want string) {
		t.Helper()
		other, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		cfg.Listener = other
		n, err := Open(cfg)
		if err == nil {
			n.Close()
			t.Fatalf("it started; want %q", want)
		}
		if !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("got %q; want one line with %q", err, want)
		}
		if _, err := other.Accept(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("the listener was left open: %v", err)
		}
	}
	checkFails(cfg, "in use by another process")
	unconfigured.DataDir = t.TempDir()
	checkFails(unconfigured, "is not in a cluster yet")
	c.close(0)
	renamed := cfg
	renamed.Name = "n2"
	checkFails(renamed, "belongs to node n1, but --node-id is n2; use --node-id n1 or an empty directory")

	file := filepath.Join(cfg.DataDir, "node.json")
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	write := func(s string) {
		if err := os.WriteFile(file, []byte(s), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(strings.Replace(string(b), `"format": 4`, `"format": 2`, 1))
	checkFails(cfg, "has format 2, but this version of rlstore uses format 4")
	for _, torn := range []string{
		string(b[:len(b)/2]),
		`{"format": 4}`,
		strings.Replace(string(b), `"node_id": "n1`, `"node_id": "n2`, 1),
	} {
		write(torn)
		checkFails(cfg, "node.json is damaged")
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	checkFails(cfg, "no node.json")
	write(string(b))
	if err := os.Remove(filepath.Join(cfg.DataDir, "groups", "001", "votes.db")); err != nil {
		t.Fatal(err)
	}
	checkFails(cfg, "votes.db is missing")
}
