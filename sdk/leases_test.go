//go:build check

package sdk

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// startEdge starts an edge in front of the cluster, and returns its URL. It may not listen yet.
func (c *cluster) startEdge(t *testing.T) string {
	addr := process.FreeAddr()
	cmd := exec.Command(needBinary(t), "edge", "--endpoints", c.nodes[0].URL())
	cmd.Env = append(cmd.Environ(), "RLSTORE_TOKEN="+rootToken, "RLSTORE_HTTP_ADDR="+addr)
	edge, err := process.Start(cmd, filepath.Join(t.TempDir(), "edge.log"))
	testutil.Must(t, err)
	t.Cleanup(edge.Kill)
	return "http://" + addr
}

// testLeases checks that the SDKs' own request ids don't keep takes from leases.
func testLeases(t *testing.T, c *cluster, programs []program) {
	c.must(t, "PUT", "/v1/policies/leased",
		json.RawMessage(`{"mode": "leased", "limits": [{"rate": 100000, "per": "1s"}]}`), nil)
	for name, url := range map[string]string{"a node": c.nodes[0].URL(), "an edge": c.startEdge(t)} {
		for _, p := range programs {
			if p.name == "go" { // it holds its own leases
				continue
			}
			d := startDriver(t, p, config{Endpoints: []string{url}, Token: rootToken, TimeoutMS: 30_000,
				OnUnavailable: "closed"})
			d.policy = "leased"
			testutil.Eventually(t, p.name+" gets an answer from a lease of "+name, func() bool {
				answers := d.await(t, d.send(t, call{"op": []byte(`"take"`)}, step{Times: 50}))
				return slices.ContainsFunc(answers, func(a answer) bool { return a.Source == api.SourceLease })
			})
			testutil.Must(t, d.input.Close())
			d.wantCleanExit(t)
		}
	}
}
