//go:build check

package clustertest

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/backup"
)

// command runs the command line against the first node of a cluster with certificates.
func (c *cluster) command(args ...string) (output string, err error) {
	cmd := exec.Command(rlstoreBinary(), args...)
	cmd.Env = []string{"RLSTORE_ENDPOINTS=" + c.nodes[0].URL(), "RLSTORE_TLS_CA=" + c.root + "/certs/ca/ca.crt", "RLSTORE_TIMEOUT=1m"}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (c *cluster) mustRun(t *testing.T, args ...string) string {
	t.Helper()
	output, err := c.command(args...)
	if err != nil {
		t.Fatalf("rlstore %v: %v\n%s", args, err, output)
	}
	return output
}

// awaitStatus returns the first match of a pattern in the output of status.
func (c *cluster) awaitStatus(t *testing.T, pattern string) (match string) {
	t.Helper()
	testutil.EventuallyOK(t, "status says "+pattern, func() error {
		output, _ := c.command("status")
		if match = regexp.MustCompile(pattern).FindString(output); match == "" {
			return api.NewProblem(api.Conflict, "it says:\n%s", output)
		}
		return nil
	})
	return match
}

// This follows docs/production.md. Each node has its own directory for backups, which is the harder case.
func TestAClusterReplacesALostDiskAndTellsHowToRestoreAll(t *testing.T) {
	t.Parallel()
	c := newCluster(t, nil)
	for n, flag := range c.createCerts(t) {
		n.Args = append(n.Args, flag, "--shards=1", "--backup-to="+n.Dir+".backups", "--backup-interval=1s", "--audit-log="+n.Dir+".audit")
		n.TLS = true
	}
	c.startForTest(t)
	testutil.Contains(t, "the settings", c.mustRun(t, "cluster", "set"), "auto-repair  5m")
	c.awaitStatus(t, "No backup of this cluster is known")
	policy := c.putTokens(t, 100)
	c.nodes[0].mustTake(t, api.TakeRequest{Policy: policy.Name, Key: "k", Cost: new(int64(30))})
	taken := time.Now()

	wiped := c.nodes[2]
	wiped.kill()
	testutil.Must(t, os.RemoveAll(wiped.Dir))
	wiped.start(t)
	c.awaitStatus(t, `Auto-repair will replace n3 with the empty node in \d`)
	c.mustRun(t, "cluster", "set", "auto-repair", "off")
	c.awaitStatus(t, "Auto-repair won't repair n3: it is off")
	testutil.Equal(t, "the metric", c.nodes[0].mustMetric(t, `rlstore_repair_needed{peer="n3"}`), 1)
	c.mustRun(t, "cluster", "set", "auto-repair", "5s")
	testutil.Equal(t, "the first status that is healthy", c.awaitStatus(t, `^healthy: \d`), "healthy: 3")
	wiped.waitForOwnCopy(t, policy.Name, "k", 70)
	for _, n := range c.nodes {
		c.mustRun(t, "cluster", "replace", "n3", "--yes", "--endpoints", n.URL())
	}
	testutil.Equal(t, "repairs in the audit log", strings.Count(testutil.ReadFile(t, c.nodes[1].Dir+".audit"), `"action":"repair-replace"`), 1)

	testutil.Eventually(t, "a backup has the take", func() bool {
		saved, _ := c.nodes[1].metric("rlstore_backup_last_success_timestamp_seconds")
		return saved > float64(taken.Unix())
	})
	c.killAll()
	for _, n := range c.nodes {
		testutil.Must(t, os.RemoveAll(n.Dir))
	}
	testutil.Must(t, os.RemoveAll(c.nodes[0].Dir+".backups"))
	c.startAll(t)
	restore := c.awaitStatus(t, `snapshot restore --backup .*`)
	page, err := c.nodes[0].Get(t.Context(), "/ui/")
	testutil.Must(t, err)
	testutil.Contains(t, "the dashboard", string(page), "may have lost its data", "snapshot restore --backup")
	c.mustRun(t, strings.Fields(restore)...)
	c.nodes[0].wantLeft(t, policy.Name, "k", 70)
	c.nodes[0].waitForStatus(t, "the warning has ended", func(s api.Cluster) bool {
		return !slices.ContainsFunc(s.Nodes, func(n api.ClusterNode) bool { return n.Backups == nil || n.Backups.OfOtherCluster != nil })
	})
	c.awaitStatus(t, `The last backup was saved to .* ago`)
	testutil.Contains(t, "the list", c.mustRun(t, "snapshot", "list"), "rlstore-", ".snap")
}

// The node is killed as soon as anything changes in the directory, so in the middle of a write, a rename or a deletion.
func TestEachFileWithABackupsNameIsWholeWheneverItsNodeIsKilled(t *testing.T) {
	t.Parallel()
	dir, rng := newDir(t), newRand(t)
	backups := filepath.Join(dir, "backups")
	n := newNode(t, dir, "n1", "--bootstrap-expect=1", "--shards=1", "--backup-to="+backups, "--backup-interval=1s", "--backup-keep=1s")
	n.startAndWait(t)
	policy := n.putBucketPolicy(t, "p", 1, year, 5)
	for range 10 {
		var batch struct {
			Takes []api.TakeRequest `json:"requests"`
		}
		for range 1000 {
			batch.Takes = append(batch.Takes, api.TakeRequest{Policy: policy.Name, Key: unique(strings.Repeat("k", 200))})
		}
		testutil.Must(t, n.call("POST", "/v1/take/batch", batch, nil))
	}
	list := func(pattern string) []string {
		files, _ := filepath.Glob(filepath.Join(backups, pattern))
		return files
	}
	for range testutil.SoakRounds(8, 100) {
		deadline := time.Now().Add(waitTimeout)
		for changes, seen := 1+rng.IntN(3), list("*"); changes > 0 && time.Now().Before(deadline); time.Sleep(100 * time.Microsecond) {
			if now := list("*"); !slices.Equal(now, seen) {
				changes, seen = changes-1, now
			}
		}
		n.kill()
		for _, name := range list("rlstore-*") {
			if _, err := backup.Inspect(strings.NewReader(testutil.ReadFile(t, name))); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		n.start(t)
	}
	n.waitReady(t)
	testutil.Eventually(t, "three backups are left, and nothing else", func() bool { return len(list("*")) == 3 && len(list("*.snap")) == 3 })
	testutil.Must(t, n.callWithRetry("POST", "/v1/snapshot/backups/"+filepath.Base(list("*.snap")[2])+"/restore?force=true", nil, nil))
}

func TestADestinationThatHangsStopsNeitherTakesNorTheNode(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0") // never accepts
	testutil.Must(t, err)
	defer silent.Close()
	n := newNode(t, newDir(t), "n1", "--bootstrap-expect=1", "--backup-to=s3://backups/rlstore", "--backup-interval=1s")
	n.Env = append(n.Env, "AWS_ENDPOINT_URL=http://"+silent.Addr().String(), "AWS_ENDPOINT_URL_S3=", "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=key")
	n.startAndWait(t)
	policy := n.putBucketPolicy(t, "p", 1, year, 5)
	n.waitForWarning(t, "s3://backups/rlstore")
	testutil.Equal(t, "the metric", n.mustMetric(t, "rlstore_backup_overdue"), 1)
	testutil.Equal(t, "tokens left", n.mustTake(t, api.TakeRequest{Policy: policy.Name, Key: "k"}).Remaining, 4)
	n.terminate(t)
}
