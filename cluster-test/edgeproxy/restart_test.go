//go:build check

package edgeproxy

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/doctest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestRestartingTwoEdgesInTurnLosesNoRequest(t *testing.T) {
	var received, answered atomic.Int64
	s := startStore(t)
	app := startApp(t, func(w http.ResponseWriter, r *http.Request) {
		received.Add(1)
		sayOK(w, r)
	})
	edges := []*edge{s.startEdge(t, app, "ample", trustNginx), s.startEdge(t, app, "ample", trustNginx)}
	second := replace(t, doctest.Code(t, page, "Restart without downtime", "8091"), "127.0.0.1:8091", edges[1].addr)
	addr := startNginx(t, edges[0].addr, "keepalive 1024;", second+"keepalive 1024;").addr
	stop := keepSending(8, func(via *http.Transport) { // nginx never repeats a POST
		if res := send(via, http.MethodPost, addr, "/", strings.NewReader("order")); res.body != "ok" {
			t.Errorf("a request got %d %s", res.status, res.body)
		}
		answered.Add(1)
	})
	defer stop()
	awaitLoad := func() {
		goal := answered.Load() + 500
		testutil.Eventually(t, "requests are answered", func() bool { return answered.Load() > goal })
	}
	for _, e := range edges {
		awaitLoad()
		testutil.Must(t, e.Signal(syscall.SIGTERM))
		testutil.Equal(t, "the edge ends", e.EndsWithin(time.Minute), true)
		testutil.Must(t, e.Err())
		e.start(t)
	}
	awaitLoad()
	stop()
	testutil.Equal(t, "requests that the application received", received.Load(), answered.Load())
}

func TestAStoppingEdgeFinishesOpenRequests(t *testing.T) {
	t.Parallel()
	e := startStore(t).startEdge(t, startApp(t, serveEverything), "ample")
	conn := dial(t, e.addr, "GET /stream?stopping HTTP/1.1\r\nHost: h\r\n\r\n")
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	testutil.Must(t, err)
	idle := dial(t, e.addr, "GET / HTTP/1.1\r\nHost: h\r\n\r\n")
	_, err = idle.Read(make([]byte, 1))
	testutil.Must(t, err)

	testutil.Must(t, e.Signal(syscall.SIGTERM))
	_, err = io.ReadAll(idle) // until the edge has closed it
	testutil.Must(t, err)
	_, err = net.Dial("tcp", e.addr)
	testutil.ErrorIs(t, "a new connection", err, syscall.ECONNREFUSED)
	close(resume("stopping"))
	body, err := io.ReadAll(res.Body)
	testutil.Must(t, err)
	testutil.Equal(t, "the stream", string(body), "first\nlater\n")
	testutil.Equal(t, "the edge ends", e.EndsWithin(time.Minute), true)
}
