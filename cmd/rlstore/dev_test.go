package main

import (
	"bufio"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// devFixture is rlstore dev, started as the tests of an application start it.
type devFixture struct {
	Endpoints []string `json:"endpoints"`
	DataDir   string   `json:"data_dir"`

	t      *testing.T
	cmd    *exec.Cmd
	stdout *bufio.Reader
}

// launchDev starts rlstore dev on free ports, and doesn't wait for it.
func launchDev(t *testing.T, args ...string) *devFixture {
	cmd := exec.Command("rlstore", append([]string{"dev", "--http-port", "0", "-o", "json"}, args...)...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "TMPDIR="+t.TempDir()), new(strings.Builder)
	stdout, err := cmd.StdoutPipe()
	testutil.Must(t, err)
	testutil.Must(t, cmd.Start())
	stuck := killIfStuck(cmd)
	t.Cleanup(func() { stuck.Stop(); cmd.Process.Kill(); cmd.Wait() })
	return &devFixture{t: t, cmd: cmd, stdout: bufio.NewReader(stdout)}
}

func (d *devFixture) awaitReady() *devFixture {
	d.t.Helper()
	line, err := d.stdout.ReadBytes('\n')
	if err != nil {
		d.t.Fatalf("dev ended with %v before it was ready:\n%s", d.cmd.Wait(), d.cmd.Stderr)
	}
	testutil.Must(d.t, json.Unmarshal(line, d))
	return d
}

// stop expects a clean exit after SIGTERM, and no more output.
func (d *devFixture) stop() {
	d.t.Helper()
	testutil.Must(d.t, d.cmd.Process.Signal(syscall.SIGTERM))
	rest, _ := io.ReadAll(d.stdout)
	if err := d.cmd.Wait(); err != nil || len(rest) > 0 {
		d.t.Fatalf("dev ended with %v and the output %q:\n%s", err, rest, d.cmd.Stderr)
	}
}

func TestDevHasOneShardByDefault(t *testing.T) {
	t.Parallel()
	d := launchDev(t, "--nodes", "1").awaitReady()
	out, err := exec.Command("rlstore", "status", "-o", "json", "--endpoints", d.Endpoints[0]).Output()
	testutil.Must(t, err)
	var cluster api.Cluster
	testutil.Must(t, json.Unmarshal(out, &cluster))
	testutil.Equal(t, "groups, including the catalog", len(cluster.Shards), 2)
}

// wantRemaining takes a token from a node, without a retry.
func (d *devFixture) wantRemaining(node int, policy, key string, want int64) {
	d.t.Helper()
	body := strings.NewReader(`{"policy":"` + policy + `","key":"` + key + `"}`)
	resp, err := http.Post(d.Endpoints[node]+"/v1/take", api.MediaJSON, body)
	testutil.Must(d.t, err)
	defer resp.Body.Close()
	var decision api.Decision
	testutil.Must(d.t, json.NewDecoder(resp.Body).Decode(&decision))
	testutil.Equal(d.t, "status", resp.StatusCode, http.StatusOK)
	testutil.Equal(d.t, "remaining of "+policy+" "+key, decision.Remaining, want)
}

// devPolicies returns a directory with the policies api and demo. Their limits hardly refill.
func devPolicies(t *testing.T) string {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"api.yaml": "{name: api, limits: [{rate: 5, per: 24h}], " +
			"overrides: [{key: vip, limits: [{rate: 50, per: 24h}]}]}",
		"demo.yaml": "{name: demo, limits: [{rate: 7, per: 24h}]}",
	} {
		testutil.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	return dir
}

func TestSeveralDevClustersServeTheirFilesAtOnce(t *testing.T) {
	t.Parallel()
	dir := devPolicies(t)
	apiFile, demoFile := filepath.Join(dir, "api.yaml"), filepath.Join(dir, "demo.yaml")
	for _, d := range []*devFixture{
		launchDev(t, "--nodes", "1", "-f", dir),
		launchDev(t, "--nodes", "1", "-f", apiFile, "-f", demoFile),
		launchDev(t, "--nodes", "1", "-f", apiFile, demoFile),
	} {
		d.awaitReady()
		testutil.Equal(t, "endpoints", len(d.Endpoints), 1)
		d.wantRemaining(0, "api", "k", 4)
		d.wantRemaining(0, "api", "vip", 49)
		d.wantRemaining(0, "demo", "k", 6)
		d.stop()
		_, err := os.Stat(d.DataDir)
		testutil.ErrorIs(t, "the temporary directory", err, os.ErrNotExist)
	}
}

func TestDevAnswersContainersOfDockerDesktop(t *testing.T) {
	t.Parallel()
	d := launchDev(t, "--nodes", "1")
	d.awaitReady()
	for host, want := range map[string]int{"host.docker.internal:8101": 200, "host.docker.internal.example": 403} {
		req, err := http.NewRequest("GET", d.Endpoints[0]+"/v1/policies", nil)
		testutil.Must(t, err)
		req.Host = host
		resp, err := http.DefaultClient.Do(req)
		testutil.Must(t, err)
		resp.Body.Close()
		testutil.Equal(t, host, resp.StatusCode, want)
	}
	d.stop()
}

func TestDevKeepsItsDataOnOtherPorts(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		args := []string{"--nodes", strconv.Itoa(nodes), "--data-dir", t.TempDir(), "-f", devPolicies(t)}
		for _, want := range []int64{4, 3} {
			d := launchDev(t, args...).awaitReady()
			testutil.Equal(t, "endpoints", len(d.Endpoints), nodes)
			for node := range nodes {
				d.wantRemaining(node, "api", strconv.Itoa(node), want)
			}
			d.stop()
		}
	}
}
