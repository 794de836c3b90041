//go:build check

package clustertest

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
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
		testutil.Must(t, err)
		return info.ModTime()
	}
	path := slices.MaxFunc(files, func(a, b string) int { return modified(a).Compare(modified(b)) })
	b, err := os.ReadFile(path)
	testutil.Must(t, err)
	b[at] ^= 1
	testutil.Must(t, os.WriteFile(path, b, 0o600))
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

// One bit flips in each kind of file of a stopped node. It gets the data from the other nodes, and
// only then votes again.
func TestFlippedBitsOnOneNodeAreRepaired(t *testing.T) {
	t.Parallel()
	c := startCluster(t, snapshotOften)
	c.waitBalanced(t)
	p := c.putTokens(t, 1_000_000)
	h, cl := newHistory(p), c.client(t)
	key, spent := keyIn(1, "flipped"), int64(0)
	take := func() {
		t.Helper()
		h.mustTake(t, cl, p.Name, key, 20)
		spent += 20
	}
	damaged := c.nodes[2]
	waitForTwoSnapshots(t, cl, p, []string{key}, damaged)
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
			damaged.kill()
			name := damaged.flipBit(t, kind.file, kind.at)
			take()
			from := damaged.Log.Size()
			damaged.startAndWait(t)
			damaged.waitForLog(t, from, "can vote again")
			testutil.EventuallyOK(t, "the node votes again", c.allVote)
			if !damaged.hasSetAside(name) {
				t.Errorf("the damaged %s was not moved to damaged/", name)
			}
			damaged.waitForWarning(t, "delete damaged/")
			take()
			damaged.waitForOwnCopy(t, p.Name, key, p.Limits[0].Burst-spent)
		})
	}
	// Its vote counts: without another node, the majority needs it.
	c.nodes[0].kill()
	take()
	c.startAll(t)
	c.wantSpent(t, h, p, key, spent)
}

// If a majority is damaged, the nodes decide nothing, delete nothing and say why. Backups restore
// everything.
func TestFlippedBitsOnEveryNodeStopTheShardButDeleteNothing(t *testing.T) {
	t.Parallel()
	c := startCluster(t, nil)
	p := c.putTokens(t, 100)
	for i, n := range c.nodes {
		n.mustTake(t, api.TakeRequest{Policy: p.Name, Key: "k", Cost: new(int64(10 + i))})
	}
	c.killAll()
	damaged := ""
	for _, n := range c.nodes {
		testutil.Must(t, os.CopyFS(n.Dir+".backup", os.DirFS(n.Dir)))
		damaged = n.flipBit(t, "groups/001/wal/*.wal", 50)
		n.start(t)
	}
	const reason = "shard-1 failed: its files on this node were damaged, and there is no leader"
	testutil.EventuallyOK(t, "every node says why it can't serve", func() error {
		for _, n := range c.nodes {
			err := n.Ready(t.Context())
			if err == nil {
				t.Fatalf("%s is ready without its data", n.ID)
			}
			if !n.Proc.Running() {
				t.Fatal(err)
			}
			if !strings.Contains(err.Error(), reason) {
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
		n.kill()
		testutil.Must(t, os.Rename(n.Dir, n.Dir+".damaged"))
		testutil.Must(t, os.Rename(n.Dir+".backup", n.Dir))
	}
	c.startAll(t)
	c.nodes[0].wantLeft(t, p.Name, "k", 67)
}
