//go:build check

package clustertest

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// recoveryReport is the JSON output of rlstore recover.
type recoveryReport struct {
	NewClusterID string `json:"new_cluster_id"`
	NewDataDir   string `json:"new_data_dir"`
	Groups       []struct {
		Lost   bool
		CutOff bool `json:"cut_off"`
	}
}

// runRecover creates a new cluster from the node's data directory, and replaces the directory.
func (n *node) runRecover(t *testing.T) (report recoveryReport) {
	t.Helper()
	cmd := exec.Command(rlstoreBinary(), "recover", "-o", "json", "--data-dir", n.Dir, "--yes")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("recover: %v\n%s", err, stderr.String())
	}
	if err := json.Unmarshal(out, &report); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	testutil.Must(t, os.Rename(n.Dir, n.Dir+".old"))
	testutil.Must(t, os.Rename(report.NewDataDir, n.Dir))
	return report
}

// Two of three nodes are permanently lost, and the third has lost the files of one shard. The new
// cluster has all policies and bans, and the exact buckets of the other shards. Other nodes can join it, but
// not with old data.
func TestAClusterIsRecoveredFromOneNode(t *testing.T) {
	t.Parallel()
	c := startCluster(t, nil)
	p := c.putTokens(t, 100)
	survivor, lost := c.nodes[0], uint32(shards)
	ban := api.Override{Key: "banned:*", Action: api.ActionBan}
	testutil.Must(t, survivor.callWithRetry("PUT", "/v1/policies/"+p.Name+"/overrides", ban, nil))
	left := map[string]int64{}
	for shard := uint32(1); shard <= shards; shard++ {
		key := keyIn(shard, "recovered")
		left[key] = 90 - int64(shard)
		survivor.mustTake(t, api.TakeRequest{Policy: p.Name, Key: key, Cost: new(100 - left[key])})
	}
	once := api.TakeRequest{Policy: p.Name, Key: keyIn(1, "recovered"), Cost: new(int64(5)), RequestID: "once"}
	survivor.mustTake(t, once)
	left[once.Key] -= 5
	for key, want := range left {
		survivor.waitForOwnCopy(t, p.Name, key, want)
	}
	c.killAll()
	testutil.Must(t, os.RemoveAll(filepath.Join(survivor.Dir, "groups", fmt.Sprintf("%03d", lost))))
	left[keyIn(lost, "recovered")] = 100

	report := survivor.runRecover(t)
	for shard, g := range report.Groups {
		if g.Lost != (shard == int(lost)) || g.CutOff {
			t.Errorf("shard %d: got %+v, want only shard %d lost and nothing cut off", shard, g, lost)
		}
	}
	survivor.startAndWait(t)
	if s, err := survivor.status(); err != nil || s.ClusterID != report.NewClusterID {
		t.Errorf("its cluster is %s, want %s; %v", s.ClusterID, report.NewClusterID, err)
	}

	old, from := c.nodes[1], survivor.Log.Size()
	old.start(t)
	testutil.Eventually(t, "a log says that the node with old data is refused", func() bool {
		return strings.Contains(survivor.Log.Since(from)+old.Log.Since(0), "belongs to another cluster")
	})
	old.kill()

	for _, n := range c.nodes[1:] {
		testutil.Must(t, os.Rename(n.Dir, n.Dir+".old"))
		n.start(t)
		survivor.approve(t, n.ID)
	}
	c.startAll(t)
	testutil.EventuallyOK(t, "all three vote", c.allVote)
	survivor.kill() // the others are a majority
	for key, want := range left {
		c.nodes[2].wantLeft(t, p.Name, key, want)
	}
	if d := c.nodes[1].mustTake(t, api.TakeRequest{Policy: p.Name, Key: "banned:1"}); d.Allowed {
		t.Errorf("a banned key was served: %+v", d)
	}
	if d := c.nodes[1].mustTake(t, once); !d.Duplicate {
		t.Errorf("a take that was sent again was charged again: %+v", d)
	}
}
