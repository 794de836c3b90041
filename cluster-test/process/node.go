package process

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Node is an "rlstore serve" process on this machine. It can be stopped, changed and started again.
type Node struct {
	ID    string
	HTTP  string // host:port
	Raft  string // host:port
	Dir   string // data directory
	Log   Log
	Bin   string
	Args  []string
	Env   []string // added to the environment of this process
	TLS   bool     // its API speaks HTTPS
	Token string   // for Status, if the node requires access tokens

	Proc *Process // nil before the first start
}

// NewNode returns a node with its own ports, and its files in root. It is not started.
func NewNode(bin, root, id string, flags ...string) *Node {
	dir := filepath.Join(root, id)
	n := &Node{ID: id, Bin: bin, HTTP: FreeAddr(), Raft: FreeAddr(), Dir: dir, Log: Log(dir + ".log")}
	n.Args = []string{"serve", "--node-id=" + id, "--data-dir=" + dir, "--http-addr=" + n.HTTP, "--raft-addr=" + n.Raft}
	n.Args = append(n.Args, flags...)
	return n
}

// Start starts the node, but doesn't wait until it is ready.
func (n *Node) Start() (err error) {
	if n.Proc.Running() {
		return fmt.Errorf("node %s is already running", n.ID)
	}
	cmd := exec.Command(n.Bin, n.Args...)
	cmd.Env = append(os.Environ(), n.Env...)
	n.Proc, err = Start(cmd, string(n.Log))
	return err
}

// URL returns the base URL of the node's API.
func (n *Node) URL() string {
	if n.TLS {
		return "https://" + n.HTTP
	}
	return "http://" + n.HTTP
}

// timeout is long, so that nothing fails because the machine is slow.
const timeout = 2 * time.Minute

// HTTPClient accepts any certificate, because tests and benchmarks create their own.
var HTTPClient = &http.Client{
	Timeout: timeout,
	Transport: &http.Transport{
		MaxIdleConnsPerHost: 256,
		IdleConnTimeout:     10 * time.Second,
		TLSClientConfig:     &tls.Config{InsecureSkipVerify: true},
	},
}

// Get returns the body of a page. A status other than 200 is an error.
func (n *Node) Get(ctx context.Context, path string) ([]byte, error) { return n.get(ctx, path, "") }

// Metrics returns the node's metrics in Prometheus's text format.
func (n *Node) Metrics(ctx context.Context) ([]byte, error) { return n.get(ctx, "/metrics", n.Token) }

func (n *Node) get(ctx context.Context, path, token string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.URL()+path, nil)
	if err != nil {
		return nil, err
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := HTTPClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, bytes.TrimSpace(body))
	}
	return body, err
}

// Ready returns nil if the node can serve, or the reason why it can't.
func (n *Node) Ready(ctx context.Context) error {
	if !n.Proc.Running() {
		return fmt.Errorf("node %s has ended with exit code %d", n.ID, n.Proc.ExitCode())
	}
	if _, err := n.Get(ctx, "/readyz?verbose"); err != nil {
		return fmt.Errorf("node %s is not ready: %w", n.ID, err)
	}
	return nil
}

// WaitReady waits until the node can serve. It fails as soon as the node ends.
func (n *Node) WaitReady(ctx context.Context) error { return n.Proc.WaitFor(ctx, timeout, n.Ready) }

var overlaps = regexp.MustCompile(`(?m)^rlstore_overlapping_calls_total\S* [1-9]`)

// HasPipelined reports whether the node's process has had several calls to a follower in flight.
func (n *Node) HasPipelined(ctx context.Context) bool {
	metrics, _ := n.Get(ctx, "/metrics")
	return overlaps.Match(metrics)
}

// Cluster is the nodes n1, n2, … of a cluster.
type Cluster []*Node

// NewCluster returns nodes that form a cluster when they are started.
func NewCluster(bin, root string, size int, flags ...string) (c Cluster) {
	var join []string
	for i := range size {
		c = append(c, NewNode(bin, root, fmt.Sprint("n", i+1), flags...))
		join = append(join, c[i].Raft)
	}
	for _, n := range c {
		n.Args = append(n.Args, fmt.Sprint("--bootstrap-expect=", size), "--join="+strings.Join(join, ","))
	}
	return c
}

// Start starts all nodes and waits until they are ready. If that fails, it kills them.
func (c Cluster) Start(ctx context.Context) error {
	for _, n := range c {
		if err := n.Start(); err != nil {
			c.Kill()
			return err
		}
	}
	for _, n := range c {
		if err := n.WaitReady(ctx); err != nil {
			c.Kill()
			return err
		}
	}
	return nil
}

// Running returns the nodes that are running or frozen.
func (c Cluster) Running() Cluster {
	return slices.DeleteFunc(slices.Clone(c), func(n *Node) bool { return !n.Proc.Running() })
}

// Kill kills the nodes that are running, all at the same time.
func (c Cluster) Kill() {
	for _, n := range c.Running() {
		_ = n.Proc.Signal(syscall.SIGKILL)
	}
	for _, n := range c {
		n.Proc.Kill()
	}
}

// URLs returns the URL of each node.
func (c Cluster) URLs() (urls []string) {
	for _, n := range c {
		urls = append(urls, n.URL())
	}
	return urls
}
