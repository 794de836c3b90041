package edge_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/edge/proxy"
)

var ample = proxy.Config{Policies: []string{"ample"}}

// startRawApp runs serve for each connection, and returns the configuration of a proxy in front of it.
func startRawApp(t *testing.T, serve func(conn net.Conn, requests *bufio.Reader)) proxy.Config {
	l, err := net.Listen("tcp", process.FreeAddr())
	testutil.Must(t, err)
	context.AfterFunc(t.Context(), func() { l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go func() {
				defer conn.Close()
				serve(conn, bufio.NewReader(conn))
			}()
		}
	}()
	c := ample
	c.To = "http://" + l.Addr().String()
	return c
}

func testALoggedInConnectionIsNeverShared(t *testing.T, h home) {
	const ntlmChallenge = "TlRMTVNTUAACAAAA"
	var users sync.Map // by connection
	p := startProxied(t, h.url, ample, func(w http.ResponseWriter, r *http.Request) {
		scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
		if token == "hello" {
			w.Header().Set("WWW-Authenticate", scheme+" "+ntlmChallenge)
		} else if token != "" {
			users.Store(r.RemoteAddr, token)
		}
		if _, ok := users.Load(r.RemoteAddr); !ok {
			w.Header().Add("WWW-Authenticate", "Negotiate")
			w.WriteHeader(http.StatusUnauthorized)
		}
	})
	for _, scheme := range []string{"NTLM", "Negotiate", "ntlm"} {
		testutil.Equal(t, scheme, p.send(t, "GET /", "Authorization: "+scheme+" ann").status, 200)
		testutil.Equal(t, "a stranger after "+scheme, p.send(t, "GET /").status, 401)
		res := p.send(t, "GET /", "Authorization: "+scheme+" hello")
		testutil.Contains(t, "a challenge", fmt.Sprint(res.status, res.body), "501", "NTLM needs", "use Kerberos")
	}
}

// Like uWSGI, this application answers once on each connection, and closes it without notice a little later.
func testNoPostGoesToAConnectionThatMayClose(t *testing.T, h home) {
	var lastConn atomic.Pointer[net.Conn]
	c := startRawApp(t, func(conn net.Conn, requests *bufio.Reader) {
		if r, err := http.ReadRequest(requests); err == nil {
			io.Copy(io.Discard, r.Body)
			if last := lastConn.Swap(&conn); last != nil {
				(*last).Close()
			}
			io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
			requests.ReadByte()
		}
	})
	p := startProxied(t, h.url, c, nil)
	for range 10 {
		for _, request := range []string{"GET /", "GET /", "POST / order", "DELETE /", "POST / order"} {
			p.want(t, request, 200)
		}
	}
}

// Like uvicorn after an exception in a background task, this application keeps idle connections open, but drops one
// that has served /signup while the next request runs.
func testAStrangersFailureCostsNoRequest(t *testing.T, h home) {
	h.mustPut(t, "posts", "limits: [{rate: 1000000, per: 1s}]")
	c := startRawApp(t, func(conn net.Conn, requests *bufio.Reader) {
		for served := 0; ; served++ {
			r, err := http.ReadRequest(requests)
			if err != nil {
				return
			}
			io.Copy(io.Discard, r.Body)
			body := fmt.Sprint("earlier: ", served, ", last: ", r.Close)
			fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
			if r.URL.Path == "/signup" {
				http.ReadRequest(requests)
				return
			}
		}
	})
	c.Policies = []string{"posts"}
	p := startProxied(t, h.url, c, nil)
	for _, request := range []string{"POST / order", "POST /", "PUT / x", "PATCH / x", "DELETE /", "GET / query"} {
		p.want(t, "POST /signup ann", 200, "earlier: 0, last: true")
		p.want(t, "GET /signup", 200)
		p.want(t, request, 200, "earlier: 0, last: true")
	}
	p.await(t, "GET /", "earlier: 1, last: false")
}

// After an orderly close, one side would keep the port in TIME_WAIT.
func testAPostsConnectionEndsWithAReset(t *testing.T, h home) {
	ended := make(chan error, 1)
	p := startProxied(t, h.url, startRawApp(t, func(conn net.Conn, requests *bufio.Reader) {
		http.ReadRequest(requests)
		io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
		_, err := requests.ReadByte()
		ended <- err
	}), nil)
	p.want(t, "POST /", 200, "ok")
	if err := <-ended; !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the connection ended with %v", err)
	}
}

// Django under uWSGI sends a body after HEAD, and a streamed one may come late.
func testTheBodyOfAHeadAnswersNoOtherRequest(t *testing.T, h home) {
	const response = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n"
	p := startProxied(t, h.url, startRawApp(t, func(conn net.Conn, requests *bufio.Reader) {
		r, err := http.ReadRequest(requests)
		io.WriteString(conn, response)
		if err == nil && r.Method == http.MethodGet {
			io.WriteString(conn, "yours")
		} else if _, err := requests.ReadByte(); err == nil {
			io.WriteString(conn, response+"Ann's")
		}
	}), nil)
	p.want(t, "HEAD /", 200)
	p.want(t, "GET /", 200, "yours")
}

func testABrokenResponseKeepsItsStatus(t *testing.T, h home) {
	p := startProxied(t, h.url, startRawApp(t, func(conn net.Conn, requests *bufio.Reader) {
		http.ReadRequest(requests)
		io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 50\r\n\r\npart")
	}), nil)
	text, _ := io.ReadAll(dial(t, p.addr, "GET / HTTP/1.1\r\nHost: h\r\n\r\n"))
	testutil.Contains(t, "the response", string(text), "200 OK", "\r\n\r\npart")
}

func testInterimResponsesReachOnlyThoseWhoKnowThem(t *testing.T, h home) {
	hint := func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		w.WriteHeader(http.StatusEarlyHints)
	}
	behindProxy := ample
	behindProxy.Trust = []string{"127.0.0.1"}
	direct, proxied := startProxied(t, h.url, ample, hint), startProxied(t, h.url, behindProxy, hint)
	for _, c := range []struct{ addr, request, want string }{
		{direct.addr, "GET / HTTP/1.1\r\n\r\n", "[103 200]"},
		{direct.addr, "PUT / HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\nx", "[100 103 200]"},
		{direct.addr, "GET / HTTP/1.0\r\n\r\n", "[200]"},
		{proxied.addr, "GET / HTTP/1.1\r\nX-Forwarded-For: 192.0.2.1\r\n\r\n", "[200]"},
	} {
		responses := bufio.NewReader(dial(t, c.addr, strings.Replace(c.request, "\r\n", "\r\nHost: h\r\n", 1)))
		var statuses []int
		for len(statuses) == 0 || statuses[len(statuses)-1] < 200 {
			res, err := http.ReadResponse(responses, nil)
			testutil.Must(t, err)
			statuses = append(statuses, res.StatusCode)
		}
		testutil.Equal(t, c.request, fmt.Sprint(statuses), c.want)
	}
}

func testContinueArrivesBeforeAnEarlyResponse(t *testing.T, h home) {
	p := startProxied(t, h.url, startRawApp(t, func(conn net.Conn, requests *bufio.Reader) {
		r, _ := http.ReadRequest(requests)
		io.WriteString(conn, "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\n")
		io.Copy(conn, r.Body)
	}), nil)
	for range 30 {
		conn := dial(t, p.addr, "PUT / HTTP/1.1\r\nHost: h\r\nExpect: 100-continue\r\nContent-Length: 4\r\n\r\n")
		responses := bufio.NewReader(conn)
		res, err := http.ReadResponse(responses, nil)
		testutil.Must(t, err)
		if res.StatusCode != http.StatusContinue {
			t.Fatalf("the first status is %d", res.StatusCode)
		}
		io.WriteString(conn, "echo")
		for res.StatusCode == http.StatusContinue {
			res, err = http.ReadResponse(responses, nil)
			testutil.Must(t, err)
		}
		body, err := io.ReadAll(res.Body)
		testutil.Must(t, err)
		testutil.Equal(t, "the body", string(body), "echo")
	}
}

func testUnusualHeadersPass(t *testing.T, h home) {
	c := startRawApp(t, func(conn net.Conn, requests *bufio.Reader) {
		if r, err := http.ReadRequest(requests); err == nil {
			io.WriteString(conn, "HTTP/1.0 200 OK\r\nx-amz-meta-owner: ann\r\nContent-Type: text/event-stream\r\n\r\n")
			r.Header.Write(conn)
		}
	})
	const request = "DELETE / HTTP/1.0\r\nContent-Length: 0\r\nProxy-Authorization: Bearer x\r\nSCRIPT_NAME: /x\r\n" +
		"X-Forwarded-For: 192.0.2.1\r\n\r\n"
	for trust, viaProxy := range map[string]bool{"none": false, "127.0.0.1": true} {
		c.Trust = []string{trust}
		text, err := io.ReadAll(dial(t, startProxied(t, h.url, c, nil).addr, request))
		testutil.Must(t, err)
		testutil.Contains(t, "the exchange", string(text),
			"x-amz-meta-owner: ann", "Content-Length: 0", "Proxy-Authorization: Bearer x")
		for _, header := range []string{"Script_name: /x", "X-Accel-Buffering: no"} {
			testutil.Equal(t, header+", trusting "+trust, strings.Contains(string(text), header), viaProxy)
		}
	}
}
