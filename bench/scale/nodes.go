package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
)

type cluster struct {
	nodes []*node
}

// node is an "rlstore serve" process.
type node struct {
	id   string
	url  string
	log  string // file that receives its output
	bin  string
	args []string
	proc *process.Process
}

const clusterSize = 3

// startCluster starts a new cluster in dir and waits until it is ready.
func startCluster(ctx context.Context, bin, dir string, shards int) (*cluster, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	addrs, err := process.FreeAddrs(2 * clusterSize)
	if err != nil {
		return nil, err
	}
	c := &cluster{}
	join := strings.Join(addrs[clusterSize:], ",")
	for i := range clusterSize {
		id := fmt.Sprintf("n%d", i+1)
		n := &node{id: id, url: "http://" + addrs[i], log: filepath.Join(dir, id+".log"), bin: bin}
		n.args = []string{
			"serve", "--node-id", id, "--data-dir", filepath.Join(dir, id), "--http-addr", addrs[i],
			"--raft-addr", addrs[clusterSize+i], "--bootstrap-expect", strconv.Itoa(clusterSize), "--join", join, "--shards", strconv.Itoa(shards),
		}
		c.nodes = append(c.nodes, n)
	}
	if err := c.start(ctx); err != nil {
		c.kill()
		return nil, err
	}
	return c, nil
}

// start starts all nodes and waits until they are ready.
func (c *cluster) start(ctx context.Context) error {
	for _, n := range c.nodes {
		if err := n.start(); err != nil {
			return err
		}
	}
	for _, n := range c.nodes {
		if err := n.waitReady(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) urls() (urls []string) {
	for _, n := range c.nodes {
		urls = append(urls, n.url)
	}
	return urls
}

func (c *cluster) kill() {
	for _, n := range c.nodes {
		n.proc.Kill()
	}
}

func (n *node) start() (err error) {
	n.proc, err = process.Start(exec.Command(n.bin, n.args...), n.log)
	return err
}

// stop sends SIGTERM and waits until the node has exited.
func (n *node) stop() error { return errors.Join(n.proc.Signal(syscall.SIGTERM), n.proc.Err()) }

// waitReady waits until the node can serve.
func (n *node) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for {
		body, err := n.get(ctx, "/readyz")
		if err == nil {
			return nil
		}
		if pause(ctx, 10*time.Millisecond) != nil {
			return fmt.Errorf("node %s is not ready: %w: %s", n.id, err, body)
		}
	}
}

// get returns the body of a page. A status other than 200 is an error.
func (n *node) get(ctx context.Context, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.url+path, nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = errors.New(resp.Status)
	}
	return body, err
}
