//go:build check

package proxies

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAProxyKeepsItsConnectionsAndOutlastsAnOutage(t *testing.T) {
	for _, prog := range programs {
		t.Run(prog.name, func(t *testing.T) {
			testutil.NeedProgram(t, prog.name)
			c := startCluster(t)
			if prog.name == "caddy" {
				prog.edits = []string{"health_uri /readyz", "health_uri /readyz?outage=ok"}
			}
			var opened atomic.Int64
			p, relays := startBehindRelays(t, c, prog, &opened)
			setLimit(t, c, p, 100, "check:", "on_unavailable: open\ncheck:")

			const pauses, waiting = 10, 70
			for range pauses {
				c.pause(200 * time.Millisecond)
				wantAllAdmitted(t, p, waiting, "in a pause")
			}
			t.Logf("%d connections", opened.Load())
			testutil.Between(t, "connections for all pauses", opened.Swap(0), 1, 3*waiting)

			for _, r := range relays[:2] {
				r.close()
			}
			if p.name == "traefik" { // it never tries another node, so it must first notice that these are gone
				waitUntilAllPass(t, p)
			}
			c.nodes[:2].Kill()
			const crowd = 300 // more than Caddy and HAProxy send at once
			wantAllAdmitted(t, p, crowd, "with two dead nodes")
			t.Logf("%d more in the outage", opened.Load())
		})
	}
}

// pause freezes all nodes, and lets them go on after d.
func (c *cluster) pause(d time.Duration) {
	for _, n := range c.nodes {
		n.Proc.Signal(syscall.SIGSTOP)
		time.AfterFunc(d, func() { n.Proc.Signal(syscall.SIGCONT) })
	}
}

func wantAllAdmitted(t *testing.T, p *proxy, crowd int, when string) {
	t.Helper()
	responses := make(chan response)
	pace := time.Tick(2 * time.Millisecond)
	for range crowd {
		<-pace
		go func() { responses <- newUser(p).Send(request{}) }()
	}
	failed := map[int]int{}
	for range crowd {
		if res := <-responses; !res.Admitted() {
			failed[res.Status]++
		}
	}
	if len(failed) > 0 {
		t.Errorf("%s, some of %d requests failed; by status: %v", when, crowd, failed)
	}
}

// startBehindRelays starts a proxy whose connections to the nodes are counted.
func startBehindRelays(t *testing.T, c *cluster, prog program, opened *atomic.Int64) (p *proxy, relays []relay) {
	relayed := *c
	relayed.addrs = nil
	for i, n := range c.nodes {
		relays = append(relays, startRelay(t, n.HTTP, opened))
		relayed.addrs = append(relayed.addrs, relays[i].addr)
		if prog.name == "haproxy" { // each of its health checks has a new connection
			_, port, _ := net.SplitHostPort(n.HTTP)
			for _, kind := range []string{"d", "n"} {
				server := fmt.Sprintf(`server %s%d "$RLSTORE_NODE%[2]d"`, kind, i+1)
				prog.edits = append(prog.edits, server, server+" check-ssl port "+port)
			}
		}
	}
	return startProxy(t, &relayed, prog), relays
}

// relay counts the connections to a node.
type relay struct {
	addr  string
	close func()
}

func startRelay(t *testing.T, target string, opened *atomic.Int64) relay {
	return startRelayAt(t, process.FreeAddr(), target, opened)
}

func startRelayAt(t *testing.T, addr, target string, opened *atomic.Int64) relay {
	l, err := net.Listen("tcp", addr)
	testutil.Must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	context.AfterFunc(ctx, func() { l.Close() })
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			opened.Add(1)
			if far, err := net.Dial("tcp", target); err == nil {
				context.AfterFunc(ctx, func() { near.Close() })
				new(process.Link).Join(ctx, near, far)
			} else {
				near.Close()
			}
		}
	}()
	return relay{l.Addr().String(), cancel}
}
