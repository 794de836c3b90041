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
	c := &testCluster{t: t, dir: t.TempDir()}
	l := c.listen(0)
	cfg := c.config(0)
	cfg.BootstrapExpect = 1
	c.nodes = []*Node{c.open(cfg, l)}
	c.ready()
	c.close(0)
	cfg.OpenDisk = func() (disk.Disk, error) {
		d, err := disk.Open(cfg.DataDir)
		return watchedDisk{d, opening}, err
	}
	return cfg
}

func reopen(t *testing.T, cfg Config) (*Node, error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cfg.Listener = l
	return Open(cfg)
}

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
	n, err := reopen(t, cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	for i, g := range n.groupList() {
		if g.ID != uint32(i) {
			t.Errorf("group %d has index %d", g.ID, i)
		}
	}
	testutil.Eventually(t, "the node serves", func() bool {
		return !slices.ContainsFunc(n.Ready(), func(c Check) bool { return !c.OK })
	})
}

func TestOpenFailsWithTheErrorOfTheFirstGroup(t *testing.T) {
	bad := map[uint32]bool{1: true, 2: true}
	cfg := stoppedNode(t, func(group uint32) error {
		if bad[group] {
			return errors.New("the snapshots can't be opened")
		}
		return nil
	})
	for len(bad) > 0 {
		first := uint32(2)
		if bad[1] {
			first = 1
		}
		n, err := reopen(t, cfg)
		if err == nil {
			n.Close()
			t.Fatal("it started without one of its groups")
		}
		if want := fmt.Sprintf("snapshots of shard %d", first); !strings.Contains(err.Error(), want) {
			t.Errorf("it said %q, want %q", err, want)
		}
		delete(bad, first)
	}
	n, err := reopen(t, cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Close(); err != nil {
		t.Error(err)
	}
}

// TestMain checks that no goroutine is left.
func TestANodeCanStopWhileItStartsItsCluster(t *testing.T) {
	c := &testCluster{t: t, dir: t.TempDir()}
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
	defer c.close(0)
	c.ready()
	c.mustTake(1)
}

func TestOpenExplainsProblemsOfTheDataDirectory(t *testing.T) {
	c := &testCluster{t: t, dir: t.TempDir()}
	l := c.listen(0)
	cfg := c.config(0)
	unconfigured := cfg // without --bootstrap-expect and --join
	cfg.BootstrapExpect = 1
	c.nodes = []*Node{c.open(cfg, l)}
	<-c.nodes[0].Formed()

	try := func(cfg Config, want string) {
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
			t.Errorf("it said %q; want one line with %q", err, want)
		}
		if _, err := other.Accept(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("the listener was left open: %v", err)
		}
	}
	try(cfg, "in use by another process")
	unconfigured.DataDir = t.TempDir()
	try(unconfigured, "is not in a cluster yet")
	c.close(0)
	renamed := cfg
	renamed.NodeID = "n2"
	try(renamed, "belongs to node n1, but --node-id is n2; use --node-id n1 or an empty directory")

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
	try(cfg, "has format 2, but this version of rlstore uses format 4")
	for _, torn := range []string{
		string(b[:len(b)/2]),
		`{"format": 4}`,
		strings.Replace(string(b), `"node_id": "n1`, `"node_id": "n2`, 1),
	} {
		write(torn)
		try(cfg, "node.json is damaged")
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	try(cfg, "no node.json")
	write(string(b))
	if err := os.Remove(filepath.Join(cfg.DataDir, "groups", "001", "votes.db")); err != nil {
		t.Fatal(err)
	}
	try(cfg, "votes.db is missing")
}
