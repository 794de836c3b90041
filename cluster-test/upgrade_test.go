//go:build check

package clustertest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/testnode"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/snapshot"
)

func TestAnUpgradeCanBeRolledBackUntilItIsFinalized(t *testing.T) {
	t.Parallel()
	old, next := header.Newest, header.Newest+1
	oldBuild := func(n *node) { n.Bin, n.Env = rlstoreBinary(), nil }
	newBuild := func(n *node) {
		testnode.Use(&n.Node, testnode.Options{NextFormat: true, SnapshotBytes: 4 << 10, TrailingBytes: 64 << 10})
	}
	c := startCluster(t, nil)
	p := c.putTokens(t, 100_000_000)
	h, cl := newHistory(p), c.client(t)
	status, err := cl.Cluster(t.Context())
	testutil.Must(t, err)
	testutil.Equal(t, "the format of a new cluster", status.Format.Active, old)
	keys := keyPerShard("k")
	l := startLoad(t, cl, h, p.Name, keys, 6)
	roll := func(build func(*node), nodes ...*node) {
		t.Helper()
		for _, n := range nodes {
			n.terminate(t)
			build(n)
			n.startAndWait(t)
			l.waitForAnswers(t, 200)
		}
	}
	finalize := func(want uint8) {
		t.Helper()
		if s, err := cl.FinalizeUpgrade(t.Context()); err != nil || s.Format.Active != want {
			t.Fatalf("finalizing returned %+v (%v), want format %d", s.Format, err, want)
		}
	}

	roll(newBuild, c.nodes[:2]...)
	finalize(old) // one node is still old
	n3 := c.nodes[2]
	roll(newBuild, n3)
	n3.waitForFormat(t, api.Format{Active: old, Newest: next})
	roll(oldBuild, c.nodes...)
	roll(newBuild, c.nodes...)

	n3.terminate(t)
	if _, err := cl.FinalizeUpgrade(t.Context()); !errors.Is(err, client.ErrConflict) {
		t.Fatalf("finalizing while a node is down returned %v, want %v", err, client.ErrConflict)
	}
	c.startAll(t)
	finalize(next)
	n3.waitForFormat(t, api.Format{Active: next, Newest: next})

	n3.terminate(t)
	from := n3.Log.Size()
	oldBuild(n3)
	n3.start(t)
	testutil.Equal(t, "the old build's exit code", n3.waitExit(t), 1)
	testutil.Contains(t, "the old build's log", n3.Log.Since(from), fmt.Sprint("was upgraded to format ", next))
	newBuild(n3)
	c.startAll(t)

	n4 := newNode(t, c.root, "n4", "--join="+n3.Raft)
	n4.start(t)
	n4.waitForLog(t, 0, "needs a newer version")

	l.finish(t)
	c.checkCharges(t, h, p, keys...)
}

// waitForFormat waits until n reports a format, and has written a snapshot of shard 1 in it.
func (n *node) waitForFormat(t *testing.T, want api.Format) {
	t.Helper()
	testutil.EventuallyOK(t, fmt.Sprintf("%s has the format %+v", n.ID, want), func() error {
		if s, err := n.status(); err != nil || s.Format != want {
			return fmt.Errorf("it has %+v (%v)", s.Format, err)
		}
		files, _ := filepath.Glob(filepath.Join(n.Dir, "groups/001/snapshots/*[0-9]/state.bin"))
		for _, file := range files {
			b, _ := os.ReadFile(file) // the node may just have deleted it
			r, err := snapshot.NewReader(bytes.NewReader(b))
			if err == nil && r.Header().Version == uint16(want.Active) {
				return nil
			}
		}
		return errors.New("it has no such snapshot")
	})
}
