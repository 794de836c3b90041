package clustertest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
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
	cmd := exec.Command(rlstoreBinary, "recover", "-o", "json", "--data-dir", n.Dir, "--yes")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("recover: %v\n%s", err, stderr.String())
	}
	if err := json.Unmarshal(out, &report); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	mustRename(t, n.Dir, n.Dir+".old")
	mustRename(t, report.NewDataDir, n.Dir)
	return report
}

// Two of three nodes are permanently lost, and the third has lost the files of one shard. The new
// cluster has all policies and the exact buckets of the other shards. Other nodes can join it, but
// not with old data.
func TestAClusterIsRecoveredFromOneNode(t *testing.T) {
	t.Parallel()
	c := startCluster(t, nil)
	p := c.putHundredTokens(t, "recovered")
	survivor, lost := c.nodes[0], uint32(shards)
	left := map[string]int64{}
	for shard := uint32(1); shard <= shards; shard++ {
		key := keyIn(shard, "recovered")
		left[key] = 90 - int64(shard)
		survivor.mustTake(t, api.TakeRequest{Policy: p.Name, Key: key, Cost: new(100 - left[key])})
	}
	once := api.TakeRequest{Policy: p.Name, Key: keyIn(1, "recovered"), Cost: new(int64(5)), RequestID: "once"}
	survivor.mustTake(t, once)
	left[once.Key] -= 5
	eventually(t, "the survivor has everything", func() error {
		for key, want := range left {
			if s, err := survivor.peek(p.Name, key, "?consistency=stale"); err != nil || s.Remaining != want {
				return fmt.Errorf("%s has %d left, want %d: %v", key, s.Remaining, want, err)
			}
		}
		return nil
	})
	for _, n := range c.nodes {
		n.kill(t)
	}
	if err := os.RemoveAll(filepath.Join(survivor.Dir, "groups", fmt.Sprintf("%03d", lost))); err != nil {
		t.Fatal(err)
	}
	left[keyIn(lost, "recovered")] = 100

	report := survivor.runRecover(t)
	for shard, g := range report.Groups {
		if g.Lost != (shard == int(lost)) || g.CutOff {
			t.Errorf("shard %d: got %+v, want only shard %d lost and nothing cut off", shard, g, lost)
		}
	}
	survivor.start(t)
	survivor.waitReady(t)
	if s, err := survivor.status(); err != nil || s.ClusterID != report.NewClusterID {
		t.Errorf("its cluster is %s, want %s; %v", s.ClusterID, report.NewClusterID, err)
	}

	old, from := c.nodes[1], survivor.Log.Size()
	old.start(t)
	eventually(t, "a node with old data is refused", func() error {
		if log := survivor.Log.Since(from) + old.Log.Since(0); !strings.Contains(log, "belongs to another cluster") {
			return errors.New("neither log says so")
		}
		return nil
	})
	old.kill(t)

	for _, n := range c.nodes[1:] {
		mustRename(t, n.Dir, n.Dir+".old")
		n.start(t)
		survivor.approve(t, n.ID)
	}
	c.startAll(t)
	eventually(t, "all three vote", func() error {
		s, err := survivor.status()
		if err == nil && len(s.Nodes) != len(c.nodes) {
			err = fmt.Errorf("%d nodes", len(s.Nodes))
		}
		return errors.Join(err, c.allRepaired())
	})
	survivor.kill(t) // the others are a majority
	for key, want := range left {
		if s := c.nodes[2].mustPeek(t, p.Name, key); s.Remaining != want {
			t.Errorf("%s has %d left, want %d", key, s.Remaining, want)
		}
	}
	if d := c.nodes[1].mustTake(t, once); !d.Duplicate {
		t.Errorf("a take that was sent again was charged again: %+v", d)
	}
}
