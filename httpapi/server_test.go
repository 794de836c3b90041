package httpapi

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestHalfOpenConnectionsAreClosed(t *testing.T) {
	node := newTestNode(t)
	server := NewServer(node.handler, node.handler.Logger)
	srv := server.http
	if min(srv.ReadHeaderTimeout, srv.ReadTimeout, srv.WriteTimeout, server.IdleTimeout) == 0 || srv.MaxHeaderBytes == 0 {
		t.Fatal("a limit is not set")
	}
	const short = 100 * time.Millisecond // shorter than in production, to make the test fast
	srv.ReadHeaderTimeout, srv.ReadTimeout, server.IdleTimeout = short, 2*short, short
	addr := listen(t, server)
	const take = "POST /v1/take HTTP/1.1\r\nHost: localhost\r\n"
	for name, sent := range map[string]string{
		"silent":         "",
		"half a header":  take + "Content-",
		"half a body":    take + jsonType + "\r\nContent-Length: 100\r\n\r\n{",
		"half a chunk":   take + jsonType + "\r\nTransfer-Encoding: chunked\r\n\r\n40\r\n{",
		"a large header": "GET /livez HTTP/1.1\r\nHost: localhost\r\nX: " + strings.Repeat("x", 64<<10) + "\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			conn := dial(t, addr)
			io.WriteString(conn, sent)
			answer, err := io.ReadAll(conn)
			if ne, ok := err.(net.Error); ok && ne.Timeout() {
				t.Fatal("the connection is still open")
			}
			if bytes.Contains(answer, []byte("HTTP/1.1 2")) || bytes.Contains(answer, []byte("HTTP/1.1 5")) {
				t.Errorf("got %.200q, want a client error or nothing", answer)
			}
		})
	}
	if node.memory.Used() != 0 {
		t.Error("a request still counts as in flight")
	}
}

func TestAConnectionEndsWhenItIsIdleOrItsNodeCannotServe(t *testing.T) {
	node := newTestNode(t)
	start := func(t *testing.T, configure func(*Server)) (ask func() *http.Response, in *bufio.Reader) {
		server := NewServer(node.handler, node.handler.Logger)
		configure(server)
		conn := dial(t, listen(t, server))
		in = bufio.NewReader(conn)
		return func() *http.Response {
			io.WriteString(conn, "HEAD /livez HTTP/1.1\r\nHost: localhost\r\n\r\n")
			resp, err := http.ReadResponse(in, &http.Request{Method: http.MethodHead})
			testutil.Must(t, err)
			return resp
		}, in
	}
	t.Run("idle", func(t *testing.T) {
		ask, in := start(t, func(s *Server) { s.IdleTimeout = 100 * time.Millisecond })
		testutil.Equal(t, "the answer closes it", ask().Close, false)
		_, err := in.ReadByte()
		testutil.Equal(t, "the end", err, io.EOF)
	})
	t.Run("cannot serve", func(t *testing.T) {
		var reviews atomic.Int32
		ask, _ := start(t, func(s *Server) { s.CanServe = func() bool { return reviews.Add(1) == 1 } })
		testutil.Eventually(t, "an answer closes it", func() bool { return ask().Close })
		testutil.Equal(t, "reviews", reviews.Load(), 2)
	})
}

func TestOnlyMalformedRequestsAreAnsweredByNetHTTP(t *testing.T) {
	node := newTestNode(t)
	for name, tc := range map[string]struct {
		sent      string
		status    int
		isProblem bool
	}{
		"OPTIONS *":      {"OPTIONS * HTTP/1.1\r\nHost: localhost\r\n\r\n", 404, true},
		"another method": {"BREW /v1/take HTTP/1.1\r\nHost: localhost\r\n\r\n", 405, true},
		"large header": {"GET /livez HTTP/1.1\r\nHost: localhost\r\nX: " + strings.Repeat("x", 64<<10) + "\r\n\r\n",
			431, false},
		"percent":  {"GET /%zz HTTP/1.1\r\nHost: localhost\r\n\r\n", 400, false},
		"no host":  {"GET /livez HTTP/1.1\r\n\r\n", 400, false},
		"encoding": {"POST /v1/take HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: gzip\r\n\r\n", 501, false},
		"version":  {"GET /livez HTTP/3.0\r\nHost: localhost\r\n\r\n", 505, false},
		"expectation": {"POST /v1/take HTTP/1.1\r\nHost: localhost\r\nExpect: miracles\r\nContent-Length: 1\r\n\r\n",
			417, false},
	} {
		t.Run(name, func(t *testing.T) {
			conn := dial(t, node.addr)
			io.WriteString(conn, tc.sent)
			r, err := http.ReadResponse(bufio.NewReader(conn), nil)
			testutil.Must(t, err)
			defer r.Body.Close()
			isProblem := r.Header.Get("X-Request-Id") != "" && r.Header.Get("Content-Type") == api.MediaProblem
			if r.StatusCode != tc.status || isProblem != tc.isProblem {
				t.Errorf("got %s %v, want status %d and isProblem=%v", r.Status, r.Header, tc.status, tc.isProblem)
			}
		})
	}
}
