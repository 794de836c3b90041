//go:build check

package proxies

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// cluster is three nodes with TLS and tokens. It has one shard, so that one leader decides all takes.
type cluster struct {
	nodes      process.Cluster
	addrs      []string // where proxies reach the nodes
	ca         string   // the file's content
	bin, certs string   // paths
	admin      *client.Client
	redis      []string         // the address of each node's Redis port
	each       []*client.Client // one for each node
}

func startCluster(t *testing.T) *cluster { return startNamedCluster(t, "rlstore") }

func startNamedCluster(t *testing.T, name string) *cluster {
	dir, root := t.TempDir(), rand.Text()+rand.Text()
	bin := os.Getenv("RLSTORE_BIN")
	if bin == "" {
		var err error
		bin, err = process.Build("cmd/rlstore")
		testutil.Must(t, err)
	}
	nodes := process.NewCluster(bin, dir, 3, "--shards=1", "--cluster-name="+name)
	c := &cluster{bin: bin, certs: dir + "/certs", nodes: nodes}
	c.nodes.RequireTokens(t, root)
	c.ca = testutil.ReadFile(t, c.nodes.UseTLSWithName(t, c.certs, name))
	for i, n := range c.nodes {
		c.addrs = append(c.addrs, n.HTTP)
		c.redis = append(c.redis, process.FreeAddr())
		n.Args = append(n.Args, "--redis-addr="+c.redis[i])
	}
	c.nodes.Run(t)

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(c.ca))
	connect := func(urls ...string) *client.Client {
		return process.NewClient(t, urls,
			client.WithToken(root), client.WithTLS(&tls.Config{RootCAs: roots}), client.WithTimeout(time.Minute))
	}
	c.admin = connect(c.nodes.URLs()...)
	for _, n := range c.nodes {
		c.each = append(c.each, connect(n.URL()))
	}
	return c
}

// putPolicy applies the page's policy under a name, after replacing pairs of old and new text in it. Its bucket
// refills too slowly for a test to notice.
func (c *cluster) putPolicy(t *testing.T, name string, oldNew ...string) {
	t.Helper()
	_, web, _ := strings.Cut(pageFile(t, "web.yaml"), "---\n")
	c.putDocument(t, name, replace(t, web, append(oldNew, "name: web", "name: "+name, "per: 1m", "per: 8760h")...))
}

// putDocument applies a policy, and waits until every node has it.
func (c *cluster) putDocument(t *testing.T, name, doc string) {
	t.Helper()
	put, err := c.admin.PutPolicyYAML(t.Context(), name, []byte(doc))
	testutil.Must(t, err)
	for _, node := range c.each {
		testutil.Eventually(t, "every node has the policy", func() bool {
			got, err := node.Policy(t.Context(), name)
			return err == nil && got.Revision == put.Revision
		})
	}
}

func (c *cluster) createToken(t *testing.T, name string, namespaces []string) string {
	t.Helper()
	token := api.NewToken{Name: name, Role: api.RoleTake, Namespaces: namespaces}
	created, err := c.admin.CreateToken(t.Context(), token)
	testutil.Must(t, err)
	return created.Secret
}

// replace replaces pairs of old and new text. Each old text must occur, so that a changed page can't go unnoticed.
func replace(t *testing.T, text string, oldNew ...string) string {
	t.Helper()
	for pair := range slices.Chunk(oldNew, 2) {
		if !strings.Contains(text, pair[0]) {
			t.Fatalf("the page no longer has %q in:\n%s", pair[0], text)
		}
	}
	return strings.NewReplacer(oldNew...).Replace(text)
}
