//go:build check

package proxies

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/certs"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// cluster is three nodes with TLS and tokens. It has one shard, so that one leader decides all takes.
type cluster struct {
	nodes      process.Cluster
	ca         string // the file's content
	bin, certs string // paths
	admin      *client.Client
	redis      []string         // the address of each node's Redis port
	each       []*client.Client // one for each node
}

func startCluster(t *testing.T) *cluster {
	dir, root := t.TempDir(), rand.Text()+rand.Text()
	bin := os.Getenv("RLSTORE_BIN")
	if bin == "" {
		var err error
		bin, err = process.Build("cmd/rlstore")
		testutil.Must(t, err)
	}
	testutil.Must(t, os.WriteFile(dir+"/root.token", []byte(root), 0o600))
	testutil.Must(t, certs.CreateCA(dir+"/certs"))
	c := &cluster{
		bin: bin, certs: dir + "/certs",
		nodes: process.NewCluster(bin, dir, 3, "--shards=1", "--root-token-file="+dir+"/root.token"),
		ca:    testutil.ReadFile(t, dir+"/certs/ca/ca.crt"),
	}
	for i, n := range c.nodes {
		testutil.Must(t, certs.CreateNode(dir+"/certs", n.ID, "rlstore", nil))
		n.Args, n.TLS = append(n.Args, "--certs-dir="+dir+"/certs/"+n.ID), true
		c.redis = append(c.redis, process.FreeAddr())
		n.Args = append(n.Args, "--redis-addr="+c.redis[i])
	}
	testutil.Must(t, c.nodes.Start(t.Context()))
	t.Cleanup(c.nodes.Kill)

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(c.ca))
	connect := func(urls ...string) *client.Client {
		cl, err := client.New(urls,
			client.WithToken(root), client.WithTLS(&tls.Config{RootCAs: roots}), client.WithTimeout(time.Minute))
		testutil.Must(t, err)
		t.Cleanup(func() { cl.Close() })
		return cl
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
	doc := replace(t, pageFile(t, "web.yaml"), append(oldNew, "name: web", "name: "+name, "per: 1m", "per: 8760h")...)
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

// leader returns the node that decides takes.
func (c *cluster) leader(t *testing.T) (leader *process.Node) {
	t.Helper()
	testutil.EventuallyOK(t, "the shard has a leader", func() error {
		status, err := c.admin.Cluster(t.Context())
		if err != nil {
			return err
		}
		id := status.Shards[1].Leader
		if id == nil {
			return errors.New("it has none")
		}
		leader = c.nodes[slices.IndexFunc(c.nodes, func(n *process.Node) bool { return n.ID == *id })]
		return nil
	})
	return leader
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
