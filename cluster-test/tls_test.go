//go:build check

package clustertest

import (
	"crypto/tls"
	"crypto/x509"
	"testing"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/security/certs"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// createCerts creates a certificate for each node, and returns the flag that makes the node use it.
func (c *cluster) createCerts(t testing.TB) (flags map[*node]string) {
	t.Helper()
	dir := c.root + "/certs"
	testutil.Must(t, certs.CreateCA(dir))
	flags = map[*node]string{}
	for _, n := range c.nodes {
		testutil.Must(t, certs.CreateNode(dir, n.ID, "rlstore", nil))
		flags[n] = "--certs-dir=" + dir + "/" + n.ID
	}
	return flags
}

// secureClient returns a client that only uses HTTPS.
func (c *cluster) secureClient(t testing.TB) *client.Client {
	t.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(testutil.ReadFile(t, c.root+"/certs/ca/ca.crt")))
	var urls []string
	for _, n := range c.nodes {
		urls = append(urls, "https://"+n.HTTP)
	}
	return process.NewClient(t, urls, client.WithTimeout(waitTimeout), client.WithTLS(&tls.Config{RootCAs: roots}))
}

// A running cluster moves to TLS as docs/operate.md says.
func TestMovingToTLSFailsNoTake(t *testing.T) {
	t.Parallel()
	c := startCluster(t, nil)
	p := c.putTokens(t, 1_000_000)
	h := newHistory(p)
	keys := keyPerShard("tls")
	restart := func(change func(*node)) {
		t.Helper()
		for _, n := range c.nodes {
			n.terminate(t)
			change(n)
			n.startAndWait(t)
		}
	}

	flags := c.createCerts(t)
	l := startLoad(t, c.client(t), h, p.Name, keys, 4)
	l.waitForAnswers(t, 20)
	restart(func(n *node) { n.Args = append(n.Args, flags[n], "--tls-migrate") })
	c.nodes[0].waitForWarning(t, "--tls-migrate")
	l.waitForAnswers(t, 20)
	l.finish(t)

	l = startLoad(t, c.secureClient(t), h, p.Name, keys, 4)
	l.waitForAnswers(t, 20)
	restart(func(n *node) {
		n.Args = append(n.Args, "--tls-migrate=false") // the last value wins
		n.TLS = true
	})
	l.waitForAnswers(t, 20)
	l.finish(t)
	c.checkCharges(t, h, p, keys...)

	// Now nobody gets in without TLS.
	insecure := *c.nodes[0]
	insecure.TLS = false
	if err := insecure.Ready(t.Context()); err == nil {
		t.Error("the API still answers without TLS")
	}
}
