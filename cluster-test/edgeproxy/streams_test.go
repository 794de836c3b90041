//go:build check

package edgeproxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestOneVisitorsStreamsLeaveRoomForOthers(t *testing.T) {
	t.Parallel()
	const files = 300
	e := startStore(t).startEdge(t, startApp(t, serveEverything), "ample", "--proxy-trust=127.0.0.0/8")
	e.Kill()
	e.command = append([]string{"sh", "-c", fmt.Sprintf(`ulimit -n %d && exec "$@"`, files), "sh"}, e.command...)
	e.start(t)
	statuses := map[int]int{}
	for range files {
		conn := dial(t, e.addr, "GET /stream?greedy HTTP/1.1\r\nHost: h\r\nX-Forwarded-For: 192.0.2.1\r\n\r\n")
		res, err := http.ReadResponse(bufio.NewReader(conn), nil)
		testutil.Must(t, err)
		if statuses[res.StatusCode]++; res.StatusCode != http.StatusOK {
			conn.Close()
		}
	}
	testutil.Equal(t, "the streams", fmt.Sprint(statuses), "map[200:50 429:250]")
	testutil.Equal(t, "another visitor", get(e.addr, "/", "X-Forwarded-For: 192.0.2.2").status, http.StatusOK)
	testutil.Equal(t, "/readyz", get(e.api, "/readyz").status, http.StatusOK)
}

func TestWebSocketsStayOpenWhileAnEdgeDrains(t *testing.T) {
	t.Parallel()
	s := startStore(t)
	_, err := s.admin.PutPolicyYAML(t.Context(), "sockets", []byte("limits: [{algorithm: concurrency, max: 1}]"))
	testutil.Must(t, err)
	app := startApp(t, func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		io.Copy(conn, conn)
	})
	openAndStop := func(drain string) (*edge, net.Conn, *bufio.Reader) {
		e := s.startEdge(t, app, "sockets", "--proxy-drain", drain)
		conn := dial(t, e.addr, "GET / HTTP/1.1\r\nHost: h\r\nUpgrade: websocket\r\n\r\n")
		replies := bufio.NewReader(conn)
		res, err := http.ReadResponse(replies, nil)
		testutil.Must(t, err)
		testutil.Equal(t, "the status", res.StatusCode, http.StatusSwitchingProtocols)
		testutil.Must(t, e.Signal(syscall.SIGTERM))
		return e, conn, replies
	}

	e, _, replies := openAndStop("100ms")
	_, err = io.ReadAll(replies) // until the edge cuts it off
	testutil.Must(t, err)
	testutil.Equal(t, "the edge ends", e.EndsWithin(time.Minute), true)

	e, conn, replies := openAndStop("1h") // needs the permit that the first edge has released
	testutil.Equal(t, "the edge ends with an open WebSocket", e.EndsWithin(2*time.Second), false)
	io.WriteString(conn, "still here\n")
	reply, _ := replies.ReadString('\n')
	testutil.Equal(t, "the echo", reply, "still here\n")
	conn.Close()
	testutil.Equal(t, "the edge ends after the WebSocket", e.EndsWithin(time.Minute), true)
}

// An application with few workers relies on nginx to take a response off its hands.
func TestASlowDownloadDoesNotOccupyTheApplication(t *testing.T) {
	t.Parallel()
	finished := make(chan error, 1)
	app := startApp(t, func(w http.ResponseWriter, _ *http.Request) {
		_, err := w.Write(make([]byte, 64<<20)) // more than the sockets' buffers hold
		finished <- err
	})
	addr := startNginx(t, startStore(t).startEdge(t, app, "ample", trustNginx).addr).addr
	dial(t, addr, "GET / HTTP/1.1\r\nHost: h\r\n\r\n")
	testutil.Eventually(t, "the application has sent everything", func() bool { return len(finished) == 1 })
	testutil.Must(t, <-finished)
}
