package clustertest

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAnOverloadedProcessServesTheConnectionsThatItHas(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"node", "edge"} {
		t.Run(kind, func(t *testing.T) {
			const tokens, crowd = 1_000_000, 260
			dir := newDir(t)
			home := newNode(t, dir, "n1", "--bootstrap-expect=1", "--shards=1")
			n := home
			if kind == "edge" {
				home.startAndWait(t)
				defer home.kill()
				n = newNode(t, dir, "edge")
				n.Args = []string{"edge", "--http-addr=" + n.HTTP, "--endpoints=" + home.URL()}
			}
			ports := []*floodedPort{{addr: n.HTTP, take: takeOverHTTP}, {addr: process.FreeAddr(), take: takeOverRedis}}
			n.Args = append(n.Args, "--redis-addr="+ports[1].addr)
			n.Env = append(n.Env, "GOMAXPROCS=1")
			n.startAndWait(t)
			defer n.kill()
			home.putBucketPolicy(t, "p", 1, year, tokens)

			var callers sync.WaitGroup
			flood, endFlood := context.WithCancel(t.Context())
			defer endFlood()
			for _, p := range ports {
				for range crowd {
					callers.Go(func() { p.call(t, flood) })
				}
				testutil.Eventually(t, "a crowd is connected", func() bool { return p.answered.Load() == crowd })
			}
			for range 24 {
				callers.Go(func() { scrapeWithoutPause(flood, n) })
			}
			callers.Go(func() { throttle(flood, n) })
			pace := time.Tick(50 * time.Millisecond)
			testutil.Eventually(t, "both ports close new connections", func() bool {
				<-pace
				for _, p := range ports {
					callers.Go(func() { p.call(t, flood) })
				}
				return ports[0].closed.Load() > 0 && ports[1].closed.Load() > 0
			})
			endFlood()
			callers.Wait()

			answered := ports[0].answered.Load() + ports[1].answered.Load()
			allowed := ports[0].allowed.Load() + ports[1].allowed.Load()
			t.Logf("%d takes were answered, and %d allowed", answered, allowed)
			testutil.Between(t, "charged", tokens-home.mustPeek(t, "p", "k").Remaining, allowed, answered)
			for _, metric := range []string{"rlstore_connections_shed_total", "rlstore_overloaded_seconds_total"} {
				testutil.Equal(t, metric+" has grown", n.mustMetric(t, metric) > 0, true)
			}
			n.waitForLog(t, 0, "overloaded: requests keep waiting")
			n.waitForLog(t, 0, "overloaded: closing new connections")
			if n == home {
				n.waitForWarning(t, "RlstoreOverloaded")
			}
		})
	}
}

// throttle lets a process run for only a tenth of the time, until ctx ends. Unlike a cgroup, that needs no privilege.
func throttle(ctx context.Context, n *node) {
	for ctx.Err() == nil {
		n.Proc.Signal(syscall.SIGSTOP)
		time.Sleep(45 * time.Millisecond)
		n.Proc.Signal(syscall.SIGCONT)
		time.Sleep(5 * time.Millisecond)
	}
}

// scrapeWithoutPause costs the node much more CPU time than it costs the test.
func scrapeWithoutPause(ctx context.Context, n *node) {
	conn, err := net.Dial("tcp", n.HTTP)
	if err != nil {
		return
	}
	defer conn.Close()
	for ctx.Err() == nil && err == nil {
		_, err = exchange(conn, "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n")
	}
}

type floodedPort struct {
	addr                      string
	take                      func(net.Conn) (allowed bool, err error)
	closed, answered, allowed atomic.Int64
}

// call takes on a new connection. If that is admitted, it must still work at the end of the flood.
func (p *floodedPort) call(t *testing.T, flood context.Context) {
	conn, err := net.Dial("tcp", p.addr)
	if err != nil {
		p.closed.Add(1)
		return
	}
	defer conn.Close()
	if p.takeAndCount(conn) != nil {
		p.closed.Add(1)
		return
	}
	<-flood.Done()
	if err := p.takeAndCount(conn); err != nil {
		t.Errorf("an open connection got no answer: %v", err)
	}
}

func (p *floodedPort) takeAndCount(conn net.Conn) error {
	allowed, err := p.take(conn)
	if err == nil {
		p.answered.Add(1)
	}
	if allowed {
		p.allowed.Add(1)
	}
	return err
}

func takeOverHTTP(conn net.Conn) (bool, error) {
	const body = `{"policy":"p","key":"k"}`
	return exchange(conn, fmt.Sprintf("POST /v1/take HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"+
		"Content-Length: %d\r\n\r\n%s", len(body), body))
}

func exchange(conn net.Conn, request string) (ok bool, _ error) {
	io.WriteString(conn, request)
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return false, err
	}
	_, err = io.Copy(io.Discard, res.Body)
	return res.StatusCode == http.StatusOK, err
}

func takeOverRedis(conn net.Conn) (bool, error) {
	io.WriteString(conn, "*3\r\n$7\r\nRL.TAKE\r\n$1\r\np\r\n$1\r\nk\r\n")
	reply := make([]byte, 1024) // it comes in one piece
	_, err := conn.Read(reply)
	return reply[0] == '*', err
}
