package clustertest

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

// flipBit changes one bit of the newest file that matches pattern in the node's data directory, and
// returns the file's name.
func (n *node) flipBit(t testing.TB, pattern string, at int) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(n.Dir, pattern))
	if err != nil || len(files) == 0 {
		t.Fatalf("node %s has no %s: %v", n.ID, pattern, err)
	}
	modified := func(path string) time.Time { // names don't sort: 3-1012 is newer than 3-589
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		return info.ModTime()
	}
	path := slices.MaxFunc(files, func(a, b string) int { return modified(a).Compare(modified(b)) })
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b[at] ^= 1
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	return filepath.Base(path)
}

// hasSetAside reports whether the node has moved a file of that name to damaged/.
func (n *node) hasSetAside(name string) bool {
	found := false
	_ = filepath.WalkDir(filepath.Join(n.Dir, "damaged"), func(_ string, d fs.DirEntry, err error) error {
		found = found || err == nil && d.Name() == name
		return nil
	})
	return found
}

// allRepaired returns an error if a replica is not a voter or is being repaired.
func (c *cluster) allRepaired() error {
	s, err := c.nodes[0].status()
	if err != nil {
		return err
	}
	for _, shard := range s.Shards {
		for _, m := range shard.Members {
			if !m.Voter || m.Repairing {
				return fmt.Errorf("%s in shard %d: %+v", m.ID, shard.ID, m)
			}
		}
	}
	return nil
}

// One bit flips in each kind of file of a stopped node. It gets the data from the other nodes, and
// only then votes again.
func TestFlippedBitsOnOneNodeAreRepaired(t *testing.T) {
	t.Parallel()
	c := startCluster(t, snapshotOften)
	c.waitBalanced(t)
	p := c.nodes[0].putBucketPolicy(t, unique("flipped"), 1, year, 1_000_000)
	h, cl := newHistory(p), c.client(t)
	key, spent := keyIn(1, "flipped"), int64(0)
	take := func() {
		t.Helper()
		h.mustTake(t, cl, p.Name, key, 20)
		spent += 20
	}
	damaged := c.nodes[2]
	// Small entries, so that the log behind a damaged snapshot isn't enough to replace it.
	filler := []client.Request{{Policy: p.Name, Key: fmt.Sprintf("%s{%s}", strings.Repeat("x", 200), key), Cost: 1}}
	from := damaged.Log.Size()
	eventually(t, "the node has truncated the log of shard 1 twice", func() error {
		for range 50 {
			if _, err := cl.TakeBatch(context.Background(), filler); err != nil {
				return err
			}
		}
		taken := 0
		for line := range strings.Lines(damaged.Log.Since(from)) {
			if strings.Contains(line, `msg="snapshot taken"`) && strings.Contains(line, " shard=1 ") {
				taken++
			}
		}
		if taken < 2 {
			return fmt.Errorf("it has written %d snapshots", taken)
		}
		return nil
	})
	for _, kind := range []struct {
		file string
		at   int
	}{
		{"groups/001/snapshots/*/state.bin", 100},
		{"groups/001/snapshots/*/meta.json", 20},
		{"groups/001/wal/*.wal", 50},
	} {
		t.Run(filepath.Base(kind.file), func(t *testing.T) {
			take()
			damaged.kill(t)
			name := damaged.flipBit(t, kind.file, kind.at)
			take()
			from := damaged.Log.Size()
			damaged.start(t)
			damaged.waitReady(t)
			eventually(t, "the node votes again", func() error {
				if err := c.allRepaired(); err != nil {
					return err
				}
				if !strings.Contains(damaged.Log.Since(from), "can vote again") {
					return errors.New("its log does not say so")
				}
				return nil
			})
			if !damaged.hasSetAside(name) {
				t.Errorf("the damaged %s was not moved to damaged/", name)
			}
			take()
			eventually(t, "its own copy is up to date", func() error {
				s, err := damaged.peek(p.Name, key, "?consistency=stale")
				if want := p.Limits[0].Burst - spent; err == nil && s.Remaining != want {
					err = fmt.Errorf("%d tokens left, want %d", s.Remaining, want)
				}
				return err
			})
		})
	}
	// Its vote counts: without another node, the majority needs it.
	c.nodes[0].kill(t)
	take()
	c.startAll(t)
	c.checkSpent(t, h, p, key, spent)
}

// If a majority is damaged, the nodes decide nothing, delete nothing and say why. Backups restore
// everything.
func TestFlippedBitsOnEveryNodeStopTheShardButDeleteNothing(t *testing.T) {
	t.Parallel()
	c := startCluster(t, nil)
	p := c.putHundredTokens(t, "flipped")
	for i, n := range c.nodes {
		n.mustTake(t, api.TakeRequest{Policy: p.Name, Key: "k", Cost: new(int64(10 + i))})
	}
	for _, n := range c.nodes {
		n.kill(t)
	}
	damaged := ""
	for _, n := range c.nodes {
		if err := os.CopyFS(n.Dir+".backup", os.DirFS(n.Dir)); err != nil {
			t.Fatal(err)
		}
		damaged = n.flipBit(t, "groups/001/wal/*.wal", 50)
		n.start(t)
	}
	eventually(t, "every node says why it can't serve", func() error {
		for _, n := range c.nodes {
			err := n.Ready(t.Context())
			if err == nil {
				t.Fatalf("%s is ready without its data", n.ID)
			}
			if !n.running() {
				t.Fatal(err)
			}
			if !strings.Contains(err.Error(), "shard-1 failed: its files on this node were damaged, and there is no leader") {
				return err
			}
		}
		return nil
	})
	var problem *api.Problem
	_, err := c.nodes[0].take(api.TakeRequest{Policy: p.Name, Key: keyIn(1, "flipped")})
	if !errors.As(err, &problem) || problem.Outcome != api.NotApplied {
		t.Errorf("a take returned %v, want a problem that says it was not applied", err)
	}
	for _, n := range c.nodes {
		if !n.hasSetAside(damaged) {
			t.Errorf("%s did not keep the damaged file", n.ID)
		}
		n.kill(t)
		mustRename(t, n.Dir, n.Dir+".damaged")
		mustRename(t, n.Dir+".backup", n.Dir)
	}
	c.startAll(t)
	if s := c.nodes[0].mustPeek(t, p.Name, "k"); s.Remaining != 67 {
		t.Errorf("%d tokens left, want 67", s.Remaining)
	}
}
