//go:build check

package clustertest

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestNodesWhoseLogsNobodyReadsReplaceTheirLeader(t *testing.T) {
	t.Parallel()
	pipe := filepath.Join(t.TempDir(), "pipe")
	testutil.Must(t, syscall.Mkfifo(pipe, 0o600))
	fd, err := syscall.Open(pipe, syscall.O_RDWR|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	testutil.Must(t, err)
	defer syscall.Close(fd)
	for err == nil { // until the pipe is full
		_, err = syscall.Write(fd, []byte{'\n'})
	}
	c := startCluster(t, func(n *node) {
		n.Bin, n.Args = "sh", slices.Concat([]string{"-c", `exec "$@" >"$0" 2>&1`, pipe, n.Bin}, n.Args, []string{"--audit-log=-"})
	})
	policy := c.putTokens(t, 5)
	leader := c.leaderOf(t, "k")
	leader.kill()
	survivor := c.others(leader)[0]
	testutil.Equal(t, "tokens left", survivor.mustTake(t, api.TakeRequest{Policy: policy.Name, Key: "k"}).Remaining, 4)
	survivor.terminate(t)
}

func TestANodeOutlivesTheReaderOfItsLog(t *testing.T) {
	t.Parallel()
	pipe := filepath.Join(t.TempDir(), "pipe")
	testutil.Must(t, syscall.Mkfifo(pipe, 0o600))
	fd, err := syscall.Open(pipe, syscall.O_RDWR|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	testutil.Must(t, err)
	c := startCluster(t, func(n *node) {
		n.Bin, n.Args = "sh", slices.Concat([]string{"-c", `exec "$@" >"$0" 2>&1`, pipe, n.Bin}, n.Args)
	})
	policy := c.putTokens(t, 5)
	testutil.Must(t, syscall.Close(fd))
	leader := c.leaderOf(t, "k")
	leader.kill() // the others log that
	survivor := c.others(leader)[0]
	testutil.Equal(t, "tokens left", survivor.mustTake(t, api.TakeRequest{Policy: policy.Name, Key: "k"}).Remaining, 4)
	survivor.terminate(t)
}

func TestSIGHUPReopensTheAuditLog(t *testing.T) {
	t.Parallel()
	dir := newDir(t)
	path := filepath.Join(dir, "audit.log")
	n := newNode(t, dir, "n1", "--bootstrap-expect=1", "--audit-log="+path)
	n.startAndWait(t)
	n.putBucketPolicy(t, "before", 1, year, 5)
	testutil.Must(t, os.Rename(path, path+".1"))
	n.signal(t, syscall.SIGHUP)
	testutil.EventuallyOK(t, "there is a new log", func() error { _, err := os.Stat(path); return err })
	n.putBucketPolicy(t, "after", 1, year, 5)
	n.terminate(t)
	for file, policy := range map[string]string{path + ".1": "before", path: "after"} {
		text := testutil.ReadFile(t, file)
		testutil.Contains(t, file, text, `"`+policy+`"`)
		testutil.Equal(t, "changes in "+file, strings.Count(text, `"policy-put"`), 1)
	}
}

func TestAClientBehindOneAddressLeavesABadNode(t *testing.T) {
	t.Parallel()
	testutil.NeedProgram(t, "haproxy")
	for name, spoil := range map[string]func(*testing.T, *cluster){
		"silent": func(t *testing.T, c *cluster) { c.nodes[0].freeze(t) },
		"removed": func(t *testing.T, c *cluster) {
			testutil.Must(t, c.nodes[1].callWithRetry("DELETE", "/v1/cluster/members/n1", nil, nil))
			c.nodes[0].waitNotReady(t, "member")
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := startCluster(t, nil)
			policy := c.putTokens(t, 100)
			balancer, addr, err := process.StartBalancer(t.Context(), t.TempDir(), c.nodes[0].HTTP, c.nodes[1].HTTP, c.nodes[2].HTTP)
			defer balancer.Kill()
			testutil.Must(t, err)
			cl, err := client.New([]string{"http://" + addr}, client.WithOnlyEndpoints(), client.WithTimeout(waitTimeout))
			testutil.Must(t, err)
			defer cl.Close()
			for i := range int64(40) {
				if i == 20 {
					spoil(t, c)
				}
				d, err := cl.Take(t.Context(), policy.Name, "k", 1)
				testutil.Must(t, err)
				testutil.Equal(t, "tokens left", d.Remaining, 99-i)
			}
		})
	}
}

// startEdgeProcess starts an edge with the variables of a container, and waits until it is ready.
func startEdgeProcess(t *testing.T, home *node) *process.Node {
	dir := newDir(t)
	edge := process.NewNode(home.Bin, dir, "edge")
	edge.Args = []string{"edge", "--http-addr", edge.HTTP}
	edge.Env = []string{"RLSTORE_ENDPOINTS=" + home.URL(), "RLSTORE_ADDRESS_FILE=" + filepath.Join(dir, "address")}
	testutil.Must(t, edge.Start())
	t.Cleanup(edge.Proc.Kill)
	testutil.EventuallyOK(t, "the edge is ready", func() error { _, err := edge.Get(t.Context(), "/readyz"); return err })
	return edge
}

func TestAnEdgeOutlivesSIGHUPAndItsHealthCheckJudgesItAlone(t *testing.T) {
	t.Parallel()
	n := newNode(t, newDir(t), "n1", "--bootstrap-expect=1")
	n.startAndWait(t)
	edge := startEdgeProcess(t, n)
	isHealthy := func() bool {
		check := exec.Command(edge.Bin, "node", "health", "--own")
		check.Env = edge.Env
		return check.Run() == nil
	}
	testutil.Must(t, edge.Proc.Signal(syscall.SIGHUP))
	testutil.Eventually(t, "it logs that", func() bool { return strings.Contains(edge.Log.Since(0), "ignoring SIGHUP") })
	n.freeze(t)
	testutil.Equal(t, "healthy while its node is frozen", isHealthy(), true)
	testutil.Must(t, n.Proc.Signal(syscall.SIGCONT))
	edge.Proc.Kill()
	testutil.Equal(t, "healthy once it is dead", isHealthy(), false)
}
