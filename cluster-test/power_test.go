package clustertest

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/observe/health"
)

// logOfShard1 returns the path and the content of the only file in a node's log of shard 1.
func (n *node) logOfShard1(t *testing.T) (path string, content []byte) {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(n.Dir, "groups/001/wal/*.wal"))
	path = slices.Max(files)
	content, err := os.ReadFile(path)
	testutil.Must(t, err)
	return path, content
}

// losePower makes the files of a killed node look as if its machine had stopped: they are from another boot, and the
// first sector that has changed since synced was read never reached the disk.
func (n *node) losePower(t *testing.T, synced []byte) {
	t.Helper()
	path, b := n.logOfShard1(t)
	for at := 0; at < len(b); at += 512 {
		if !bytes.Equal(b[at:at+512], synced[at:at+512]) {
			copy(b[at:at+512], synced[at:])
			break
		}
	}
	testutil.Must(t, os.WriteFile(path, b, 0o600))
	marks, _ := filepath.Glob(filepath.Join(n.Dir, "groups/*/wal/unsynced"))
	for _, mark := range marks {
		testutil.Must(t, os.WriteFile(mark, []byte("an earlier boot"), 0o600))
	}
}

// The steps are the rows of the table in docs/limits.md. The simulation has many more cases.
func TestWithFsyncIntervalOnlyAMajorityWithoutPowerLosesTakes(t *testing.T) {
	t.Parallel()
	c := startCluster(t, func(n *node) { n.Args = append(n.Args, "--fsync-interval", "10s") })
	c.waitBalanced(t)
	p, key, left := c.putTokens(t, 1000), keyIn(1, "power"), int64(1000)
	// takeTwenty returns the logs from before the takes, when all nodes had the same entries.
	takeTwenty := func() (before [][]byte) {
		t.Helper()
		for _, n := range c.nodes {
			n.waitForOwnCopy(t, p.Name, key, left)
			_, b := n.logOfShard1(t)
			before = append(before, b)
		}
		for range 20 {
			c.nodes[0].mustTake(t, api.TakeRequest{Policy: p.Name, Key: key})
		}
		left -= 20
		return before
	}
	warnings := func() (count int) {
		for _, n := range c.nodes {
			count += strings.Count(n.Log.Since(0), "takes may be lost")
		}
		return count
	}
	waitForN3 := func() {
		t.Helper()
		c.nodes[0].waitForStatus(t, "advice", func(s api.Cluster) bool {
			advice := health.Problems(&s)
			return len(advice) > 0 && strings.Contains(advice[0], "waiting for n3") &&
				strings.Contains(advice[0], "rlstore recover") && s.Nodes[0].FsyncIntervalMS == 10_000
		})
	}

	t.Log("all processes are killed, and two come back")
	takeTwenty()
	c.killAll()
	// Without an id for the mount, as on macOS, a kill counts as a loss of power.
	mark := testutil.ReadFile(t, filepath.Join(c.nodes[0].Dir, "groups/001/wal/unsynced"))
	mayHaveLostLog := strings.TrimSpace(mark) == "unknown"
	c.nodes[0].start(t)
	if mayHaveLostLog {
		c.nodes[1].start(t)
		waitForN3()
	} else {
		c.nodes[1].startAndWait(t)
		c.nodes[1].wantLeft(t, p.Name, key, left)
	}
	c.nodes[2].startAndWait(t)
	c.waitBalanced(t)
	c.nodes[2].wantLeft(t, p.Name, key, left)
	afterKill := warnings()
	testutil.Equal(t, "a node warns of a loss", afterKill > 0, mayHaveLostLog)

	t.Log("the leader's machine loses power")
	before, leader := takeTwenty(), c.leader(t, 1)
	leader.kill()
	leader.losePower(t, before[slices.Index(c.nodes, leader)])
	leader.startAndWait(t)
	leader.waitForOwnCopy(t, p.Name, key, left)
	if _, err := os.Stat(filepath.Join(leader.Dir, "damaged")); err == nil || warnings() > afterKill {
		t.Errorf("a hole counted as damage, or a node warned about a loss:\n%s", leader.Log.Since(0))
	}
	c.waitBalanced(t)

	t.Log("all machines lose power, and one is late")
	billed := c.nodes[0].putMonthly(t, api.ModeStrict)
	charge := func(cost int64) api.RefundRequest {
		t.Helper()
		d := c.nodes[0].mustTake(t, api.TakeRequest{Policy: billed, Key: key, Cost: &cost})
		return api.RefundRequest{Policy: billed, Key: key, Cost: &cost, Receipt: d.Receipt}
	}
	charge(500)
	kept := charge(7)
	for _, n := range c.nodes {
		n.waitForOwnCopy(t, billed, key, 1e9-507)
	}
	before = takeTwenty()
	lost := charge(300)
	c.killAll()
	for i, n := range c.nodes {
		n.losePower(t, before[i])
	}
	c.nodes[0].start(t)
	c.nodes[1].start(t)
	waitForN3()
	c.nodes[2].startAndWait(t)
	c.nodes[2].wantLeft(t, p.Name, key, left+20)
	if warnings() == afterKill {
		t.Error("no node says that takes may be lost")
	}

	t.Log("only the refunds of takes that the log has lower the bill")
	for _, refund := range []api.RefundRequest{kept, lost, charge(40)} {
		testutil.Must(t, c.nodes[0].call("POST", "/v1/refund", refund, nil))
	}
	used, _ := c.nodes[0].billed(t, billed)
	testutil.Equal(t, "the usage", used, 500)
}
