package raftnode

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// flipBit changes one bit of a file.
func flipBit(t *testing.T, path string, at int) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b[at] ^= 4
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

// lastMatch returns the last file that matches the pattern in dir.
func lastMatch(t *testing.T, dir, pattern string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil || len(files) == 0 {
		t.Fatalf("no %s in %s: %v", pattern, dir, err)
	}
	return files[len(files)-1]
}

// filesSetAside lists the files that a node has moved to damaged/.
func filesSetAside(t *testing.T, dir string) (list []string) {
	t.Helper()
	root := filepath.Join(dir, "damaged")
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err == nil && !d.IsDir() {
			rel, _ := filepath.Rel(root, path)
			_, rel, _ = strings.Cut(rel, "/")
			list = append(list, rel)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return list
}

func TestDamagedFilesAreRepairedByTheLeader(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.electionTimeout = time.Second
	c.start(3, joinAll)
	for range 2 * replica.TrailingMin {
		c.mustTake(1)
	}
	damaged := 2
	dir := c.config(damaged).DataDir
	for range 2 { // so that the log starts after both snapshots
		_, leader := c.leader(1)
		testutil.Eventually(t, "the node has caught up", func() bool {
			return c.nodes[damaged].groups().shard(1).Raft.AppliedIndex() >= leader.groups().shard(1).Raft.AppliedIndex()
		})
		c.mustSnapshot(damaged, 1)
		for range 2 * replica.TrailingMin {
			c.mustTake(1)
		}
	}
	for _, tt := range []struct {
		name   string
		file   string // a pattern for lastMatch
		damage func(b []byte) []byte
		group  uint32 // the group that loses its data
	}{
		{"a snapshot", "groups/001/snapshots/*/state.bin", func(b []byte) []byte { b[60] ^= 4; return b }, 1},
		{"the entries", "groups/002/wal/*.wal", func(b []byte) []byte { b[200] ^= 4; return b }, 2},
		{"the votes", "groups/000/votes.db", func(b []byte) []byte {
			return bytes.ReplaceAll(b, []byte("CurrentTerm"), []byte("CurrentTurm"))
		}, 0},
	} {
		t.Log("damaging", tt.name)
		c.mustTake(1)
		c.close(damaged)
		file := lastMatch(t, dir, tt.file)
		b, err := os.ReadFile(file)
		if err == nil {
			err = os.WriteFile(file, tt.damage(b), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		n := c.open(c.config(damaged), c.listen(damaged))
		c.nodes[damaged] = n
		var lost []uint32
		for _, g := range n.groups().all {
			if g.repair.inProgress() {
				lost = append(lost, g.ID)
			}
		}
		if !slices.Equal(lost, []uint32{tt.group}) {
			t.Errorf("the groups %v are lost, want %d", lost, tt.group)
		}
		testutil.Eventually(t, "it is repaired, and votes again", func() bool {
			return inAllGroups(n, func(g *group) bool { return !g.repair.inProgress() && g.IsVoter(c.ids[damaged]) })
		})
		c.awaitReady()
		list := filesSetAside(t, dir)
		if !slices.ContainsFunc(list, func(f string) bool { return filepath.Ext(f) == filepath.Ext(tt.file) }) {
			t.Errorf("%s was not moved aside: %v", tt.file, list)
		}
		if err := os.RemoveAll(filepath.Join(dir, "damaged")); err != nil {
			t.Fatal(err)
		}
		c.mustTake(1)
		leader, _ := c.leader(1)
		testutil.Eventually(t, "its state is the leader's", func() bool {
			return bytes.Equal(shardState(t, n), shardState(t, c.nodes[leader]))
		})
	}
	// The repaired node can restart, and vote while another one is down.
	c.close(damaged)
	c.reopen(damaged)
	c.awaitReady()
	c.close(0)
	c.mustTake(1)
	c.mustTake(2)
}

func TestALostReplicaAnswersNothingUntilItsVoteIsTakenAway(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.mustTake(1)
	c.close(1)
	c.close(2)
	for _, file := range []string{"groups/000/wal/*.wal", "groups/001/wal/*.wal", "groups/002/wal/*.wal"} {
		flipBit(t, lastMatch(t, c.config(2).DataDir, file), 50)
	}
	checkRefusesAll := func() {
		t.Helper()
		port := mesh.New(mesh.Config{Dial: mesh.DialTCP, Self: c.nodes[0].hello})
		for _, g := range c.nodes[0].groups().all {
			n1 := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{Stream: port.Group(g.ID), Timeout: time.Minute})
			defer n1.Close()
			id := raft.ServerID(c.ids[2])
			at := raft.ServerAddress(mesh.AddrOf(string(c.ids[2]), c.addrs[2]))
			head := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(c.ids[0]), Addr: []byte(c.addrs[0])}
			for what, call := range map[string]func() error{
				"vote": func() error {
					return n1.RequestVote(id, at,
						&raft.RequestVoteRequest{RPCHeader: head, Term: 1000, LastLogIndex: 1000}, &raft.RequestVoteResponse{})
				},
				"entries": func() error {
					return n1.AppendEntries(id, at, &raft.AppendEntriesRequest{RPCHeader: head, Term: 1000}, &raft.AppendEntriesResponse{})
				},
				"snapshot": func() error {
					return n1.InstallSnapshot(id, at, &raft.InstallSnapshotRequest{RPCHeader: head, Term: 1000, Size: 3},
						&raft.InstallSnapshotResponse{}, strings.NewReader("abc"))
				},
			} {
				testutil.Eventually(t, "it rejects "+what, func() bool {
					err := call()
					if err == nil {
						t.Fatalf("it accepts %s", what)
					}
					return strings.Contains(err.Error(), "this replica has lost its data")
				})
			}
		}
		testutil.Eventually(t, "its check says that there is no leader", func() bool {
			return strings.Contains(failedCheck(c.nodes[2], "shard-1"), "there is no leader")
		})
	}
	c.reopen(2)
	testutil.Eventually(t, "the other node has lost its majority", func() bool {
		return !slices.ContainsFunc(c.nodes[0].groups().all, func(g *group) bool { return g.Raft.State() == raft.Leader })
	})
	checkRefusesAll()
	c.close(2)
	c.reopen(2) // it must not forget that its data is lost
	checkRefusesAll()
	c.reopen(1)
	testutil.Eventually(t, "it votes again", func() bool {
		return !slices.ContainsFunc(c.nodes[2].groups().all, func(g *group) bool { return g.repair.inProgress() })
	})
	c.awaitReady()
	c.mustTake(1)
}

func TestTheOnlyNodeDoesNotStartWithDamagedFiles(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	c.mustTake(1)
	c.close(0)
	file := lastMatch(t, c.config(0).DataDir, "groups/001/wal/*.wal")
	flipBit(t, file, 50)
	cfg := c.config(0)
	cfg.Listener = c.listen(0)
	if _, err := Open(cfg); !errors.Is(err, disk.ErrDamaged) || !strings.Contains(err.Error(), "the only node in its cluster") {
		t.Errorf("got %v, want ErrDamaged for the only node", err)
	}
	if _, err := os.Stat(file); err != nil {
		t.Errorf("the only copy was moved: %v", err)
	}
}

func TestARunningNodeReplacesADamagedSnapshot(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	c.mustTake(1)
	g := c.nodes[0].groups().shard(1)
	c.mustSnapshot(0, 1)
	dir := c.config(0).DataDir
	flipBit(t, lastMatch(t, dir, "groups/001/snapshots/*/state.bin"), 60)
	list, err := g.Snapshots.List()
	if err != nil || len(list) != 1 {
		t.Fatalf("got snapshots %v and error %v, want one snapshot", list, err)
	}
	if _, _, err := g.Snapshots.Open(list[0].ID); !errors.Is(err, disk.ErrDamaged) {
		t.Errorf("got %v, want ErrDamaged", err)
	}
	testutil.Eventually(t, "there is another snapshot", func() bool {
		list, err := g.Snapshots.List()
		if err != nil || len(list) == 0 {
			return false
		}
		_, state, err := g.Snapshots.Open(list[0].ID)
		if err != nil {
			t.Fatal(err)
		}
		defer state.Close()
		_, err = io.Copy(io.Discard, state)
		return err == nil
	})
	testutil.Eventually(t, "the damaged one is moved aside", func() bool {
		return slices.ContainsFunc(filesSetAside(t, dir), func(f string) bool { return strings.HasSuffix(f, "state.bin") })
	})
}

// shardState returns a snapshot of a node's first shard.
func shardState(t *testing.T, n *Node) []byte {
	t.Helper()
	c := n.groups().shard(1).buckets.Capture()
	defer c.Release()
	var file bytes.Buffer
	if _, err := c.WriteTo(&file); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}
