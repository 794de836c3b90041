//go:build check

package proxies

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func testASilentNodeIsLeft(t *testing.T, c *cluster, proxies []*proxy) {
	for _, p := range proxies {
		setLimit(t, c, p, 100)
	}
	sessions := connectThroughLoadBalancer(t, c)
	silent := c.nodes[0]
	testutil.Must(t, silent.Proc.Signal(syscall.SIGSTOP))
	var wg sync.WaitGroup
	for _, p := range proxies {
		for range c.nodes {
			wg.Go(func() {
				start, res := time.Now(), newUser(p).Send(request{})
				t.Logf("%s answered %d after %v", p.name, res.Status, time.Since(start))
				if !res.Admitted() {
					testutil.Between(t, "the status from "+p.name, res.Status, 500, 504)
				}
			})
		}
	}
	for _, session := range sessions {
		if err := session.Ping(t.Context()).Err(); os.IsTimeout(err) {
			t.Errorf("the load balancer has not closed the connection to the silent node: %v", err)
		}
		testutil.EventuallyOK(t, "a Redis client gets a reply", func() error { return session.Ping(t.Context()).Err() })
	}
	wg.Wait()
	for _, p := range proxies {
		waitUntilAllPass(t, p)
	}

	testutil.Must(t, silent.Proc.Signal(syscall.SIGCONT))
	testutil.Must(t, silent.WaitReady(t.Context()))
}

func waitUntilAllPass(t *testing.T, p *proxy) {
	t.Helper()
	testutil.Eventually(t, p.name+" avoids the failed node", func() bool {
		return newUser(p).Statuses(request{}, 6) == "[200 200 200 200 200 200]"
	})
}

// startLoadBalancer runs the HAProxy of docs/redis.md, and returns its address. targets has one address for each node.
func startLoadBalancer(t *testing.T, c *cluster, targets []string) string {
	dir, addr := t.TempDir(), process.FreeAddr()
	edits := []string{"bind :6379", "bind " + addr, "/etc/rlstore", dir}
	for i, n := range c.nodes {
		_, port, _ := net.SplitHostPort(n.HTTP)
		edits = append(edits, "rlstore-"+strings.TrimPrefix(n.ID, "n")+":6379", targets[i]+" port "+port)
	}
	config := replace(t, pageFile(t, "haproxy-redis.cfg"), edits...)
	testutil.Must(t, os.WriteFile(dir+"/haproxy.cfg", []byte(config), 0o600))
	testutil.Must(t, os.WriteFile(dir+"/ca.crt", []byte(c.ca), 0o600))
	running, err := process.Start(exec.Command("haproxy", "-db", "-f", dir+"/haproxy.cfg"), dir+"/log")
	testutil.Must(t, err)
	t.Cleanup(running.Kill)
	return addr
}

// connectThroughLoadBalancer returns as many connected clients as there are nodes, so each node has one.
func connectThroughLoadBalancer(t *testing.T, c *cluster) (clients []*redis.Client) {
	addr := startLoadBalancer(t, c, c.redis)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(c.ca))
	token := c.createToken(t, "redis", nil)
	for range c.nodes {
		r := redis.NewClient(&redis.Options{
			Addr: addr, Password: token, ReadTimeout: time.Minute, MaxRetries: -1,
			TLSConfig: &tls.Config{RootCAs: roots, ServerName: "node.rlstore"},
		})
		t.Cleanup(func() { r.Close() })
		testutil.EventuallyOK(t, "a Redis client connects", func() error { return r.Ping(t.Context()).Err() })
		clients = append(clients, r)
	}
	return clients
}
