package process

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/security/certs"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Run starts the nodes and returns c. It kills them when the test ends, and shows their logs if it has failed.
func (c Cluster) Run(t testing.TB) Cluster {
	t.Helper()
	t.Cleanup(func() {
		c.Kill()
		for _, n := range c {
			if t.Failed() {
				t.Logf("the log of %s ends with:\n%s", n.ID, n.Log.Tail(0, 15))
			}
		}
	})
	testutil.Must(t, c.Start(t.Context()))
	return c
}

// RequireTokens gives the nodes a root token, from their next start on.
func (c Cluster) RequireTokens(t testing.TB, root string) {
	file := filepath.Join(t.TempDir(), "root.token")
	testutil.Must(t, os.WriteFile(file, []byte(root), 0o600))
	for _, n := range c {
		n.Args = append(n.Args, "--root-token-file="+file)
		n.Token = root
	}
}

// UseTLS creates certificates in dir for the nodes' next start. It returns the path of the CA's certificate.
func (c Cluster) UseTLS(t testing.TB, dir string) (caFile string) {
	return c.UseTLSWithName(t, dir, "rlstore")
}

// UseTLSWithName is [Cluster.UseTLS] for nodes that have the given --cluster-name.
func (c Cluster) UseTLSWithName(t testing.TB, dir, clusterName string) (caFile string) {
	testutil.Must(t, certs.CreateCA(dir))
	for _, n := range c {
		testutil.Must(t, certs.CreateNode(dir, n.ID, clusterName, nil))
		n.Args = append(n.Args, "--certs-dir="+filepath.Join(dir, n.ID))
		n.TLS = true
	}
	return filepath.Join(dir, "ca", "ca.crt")
}

// MustLeader returns the [Cluster.Leader] among the running nodes, or ends the test.
func (c Cluster) MustLeader(t testing.TB, shard uint32) *Node {
	t.Helper()
	leader, err := c.Running().Leader(t.Context(), shard)
	testutil.Must(t, err)
	return leader
}

// NewClient returns a client that is closed when the test ends.
func NewClient(t testing.TB, urls []string, opts ...client.Option) *client.Client {
	t.Helper()
	c, err := client.New(urls, opts...)
	testutil.Must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}
