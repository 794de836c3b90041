//go:build check

package sdk

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"syscall"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const rootToken = "the-root-token-of-the-sdk-tests"

// A cluster is real nodes that require access tokens.
type cluster struct {
	nodes  process.Cluster
	caFile string // empty without TLS
}

func startCluster(t *testing.T, size int, withTLS bool, flags ...string) *cluster {
	flags = append([]string{"--shards=3"}, flags...) // a later flag overrides it
	c := &cluster{nodes: process.NewCluster(needBinary(t), t.TempDir(), size, flags...)}
	c.nodes.RequireTokens(t, rootToken)
	if withTLS {
		c.caFile = c.nodes.UseTLS(t, t.TempDir())
	}
	c.nodes.Run(t)
	return c
}

// heal thaws and restarts the nodes, and waits until all are ready.
func (c *cluster) heal(t *testing.T) {
	for _, n := range c.nodes {
		if n.Proc.Running() {
			testutil.Must(t, n.Proc.Signal(syscall.SIGCONT))
		} else {
			testutil.Must(t, n.Start())
		}
	}
	for _, n := range c.nodes {
		testutil.Must(t, n.WaitReady(context.Background()))
	}
}

// request sends in as JSON, and decodes a successful answer into out. Both may be nil.
func request(n *process.Node, token, method, path string, in, out any) (status int, err error) {
	var body bytes.Buffer
	if in != nil {
		if err := json.NewEncoder(&body).Encode(in); err != nil {
			return 0, err
		}
	}
	req, err := http.NewRequest(method, n.URL()+path, &body)
	if err != nil {
		return 0, err
	}
	req.Header.Set("Content-Type", "application/json")
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := process.HTTPClient.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	switch {
	case err != nil:
	case resp.StatusCode >= http.StatusMultipleChoices:
		err = fmt.Errorf("%s %s: %s", method, path, text)
	case out != nil:
		err = json.Unmarshal(text, out)
	}
	return resp.StatusCode, err
}

// must sends a request with the root token to a running node. It tries again while the cluster is unavailable.
func (c *cluster) must(t *testing.T, method, path string, in, out any) {
	n := c.nodes.Running()[0]
	testutil.EventuallyOK(t, "the cluster answers", func() error {
		status, err := request(n, rootToken, method, path, in, out)
		if status < http.StatusInternalServerError {
			testutil.Must(t, err)
		}
		return err
	})
}

// awaitTokenStatus waits until every node answers a request that has this token with this status.
func (c *cluster) awaitTokenStatus(t *testing.T, token string, want int) {
	for _, n := range c.nodes {
		testutil.Eventually(t, fmt.Sprintf("%s answers the token with %d", n.ID, want), func() bool {
			status, _ := request(n, token, "GET", "/v1/cluster", nil, nil)
			return status == want
		})
	}
}

// leader returns the leader of the key's shard.
func (c *cluster) leader(t *testing.T, key string) *process.Node {
	var status api.Cluster
	c.must(t, "GET", "/v1/cluster", nil, &status)
	table, err := status.SlotMap.Table()
	testutil.Must(t, err)
	return c.nodes.MustLeader(t, table[api.Slot(key)])
}

// urlsFrom returns the URLs of all nodes, starting with first.
func (c *cluster) urlsFrom(first *process.Node) []string {
	i := slices.Index(c.nodes, first)
	return slices.Concat(c.nodes[i:], c.nodes[:i]).URLs()
}
