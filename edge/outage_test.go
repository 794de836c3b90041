package edge_test

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/edge"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// A link is the network between an edge and home.
type link struct{ down atomic.Bool }

// connectTo returns an option that sends all connections of a client through the link.
func (l *link) connectTo(addr string) client.Option {
	dial := func(context.Context, string, string) (net.Conn, error) {
		if l.down.Load() {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
		}
		conn, err := net.Dial("tcp", addr)
		return linkConn{conn, l}, err
	}
	return client.WithHTTPClient(&http.Client{Transport: &http.Transport{DialContext: dial}})
}

type linkConn struct {
	net.Conn
	link *link
}

func (c linkConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.link.down.Load() {
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}

// Write takes the link down once it sends lostKey.
func (c linkConn) Write(b []byte) (int, error) {
	if c.link.down.Load() {
		return 0, syscall.EPIPE
	}
	if bytes.Contains(b, []byte(lostKey)) {
		c.link.down.Store(true)
	}
	return c.Conn.Write(b)
}

const lostKey = "the-answer-is-lost"

func TestAnEdgeKeepsTheThreeOutcomesApartWithoutHome(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	for _, rule := range []string{"closed", "open", "local"} {
		h.mustPut(t, rule, five+"on_unavailable: "+rule)
	}
	var l link
	l.down.Store(true)
	e := startEdge(t, h.url, edge.Config{}, l.connectTo(strings.TrimPrefix(h.url, "http://")),
		client.WithTimeout(time.Second))
	e.want(t, "GET /livez", http.StatusOK)
	e.want(t, "GET /readyz", http.StatusServiceUnavailable, "cluster")
	e.want(t, take("open"), http.StatusServiceUnavailable, `"outcome":"not_applied"`) // the rule is not known yet

	l.down.Store(false)
	for _, rule := range []string{"closed", "open", "local"} {
		e.await(t, take(rule), `"source":"store"`)
		e.await(t, "GET /v1/check/"+rule, "Allowed")
	}
	testutil.Eventually(t, "the edge is ready", func() bool { return e.send(t, "GET /readyz").status == http.StatusOK })

	const lost = ` {"policy":"closed","key":"` + lostKey + `"}`
	e.want(t, "POST /v1/take"+lost, http.StatusGatewayTimeout, `"outcome":"unknown"`)
	h.await(t, "POST /v1/peek"+lost, `"used":1`)
	e.want(t, take("closed"), http.StatusServiceUnavailable, `"outcome":"not_applied"`)
	e.want(t, take("open"), http.StatusOK, `"allowed":true`, `"source":"open"`)
	e.want(t, take("local"), http.StatusOK, `"source":"local"`)
	e.want(t, "GET /v1/check/open", http.StatusOK)
	e.want(t, "GET /readyz", http.StatusOK)

	l.down.Store(false)
	e.await(t, take("open"), `"source":"store"`)
}
