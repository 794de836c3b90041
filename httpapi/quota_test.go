package httpapi

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	promtest "github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/testutil"
)

// stall sends the headers of a take, but never its body.
func (node *testNode) stall(address, media string) {
	r := httptest.NewRequest("POST", "/v1/take", nil)
	pr, pw := io.Pipe()
	node.t.Cleanup(func() { pw.Close() })
	r.Body, r.RemoteAddr, r.ContentLength = pr, address, 100
	r.Header.Set("Content-Type", media)
	go node.service.ServeHTTP(httptest.NewRecorder(), r)
}

func TestStalledRequestsDoNotBlockOtherCallers(t *testing.T) {
	const attempts = 4200
	node := newTestNode(t)
	for range attempts {
		node.stall("192.0.2.1:1", api.MediaJSON)
	}
	const body = `{"policy":"api","key":"k"}`
	var rec *httptest.ResponseRecorder
	testutil.Eventually(t, "the attacker has used up its share", func() bool {
		rec = node.postFrom("192.0.2.1:1", "/v1/take", api.MediaJSON, body)
		return rec.Code == http.StatusTooManyRequests
	})
	if rec.Header().Get("Retry-After") == "" || !strings.Contains(rec.Body.String(), string(api.TooManyRequests)) {
		t.Errorf("the attacker got %v %s, want too-many-requests with Retry-After", rec.Header(), rec.Body)
	}
	if top := node.do("GET", "/v1/top", "").body; !strings.Contains(top, `"address":"192.0.2.1",`) || strings.Contains(top, `"rejected":0`) {
		t.Errorf("the busiest callers don't include the attacker: %s", top)
	}
	for i := range 100 {
		if rec := node.postFrom(fmt.Sprintf("192.0.2.%d:1", 2+i), "/v1/take", api.MediaJSON, body); rec.Code != 200 {
			t.Fatalf("another caller got %d %s, want 200", rec.Code, rec.Body)
		}
	}
}

// The bound includes garbage, so it is higher than what a node charges for a body.
func TestHostileBodiesNeedBoundedMemory(t *testing.T) {
	node := newTestNode(t)
	fill := func(start, repeat, end string) string {
		return start + strings.Repeat(repeat, (api.MaxBody-len(start)-len(end))/len(repeat)) + end
	}
	var costs strings.Builder
	for i := range 350_000 {
		fmt.Fprintf(&costs, `"%x":1,`, i)
	}
	for name, body := range map[string]string{
		"costs":            `{"requests":[{"costs":{` + costs.String() + `"x":1}}]}`,
		"empty requests":   fill(`{"requests":[`, `{},`, `{}]}`),
		"wrong types":      fill(`{"requests":[`, `1,`, `1]}`),
		"escapes":          fill(`{"policy":"api","key":"`, `\\`, `"}`),
		"surrogates":       fill(`{"policy":"api","key":"`, `\ud83d\ude00`, `"}`),
		"empty strings":    fill(``, `""`, ``),
		"unknown fields":   fill(`{"x":[`, `{},`, `{}]}`),
		"nested lists":     fill(`{"x":`, `[`, ``),
		"limits":           fill(`{"key":"k","limits":[`, `{},`, `{}]}`),
		"duplicate fields": fill(`{"requests":[{`, `"key":"",`, `"key":""}]}`),
	} {
		for _, path := range []string{"/v1/take", "/v1/take/batch"} {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			rec := node.postFrom("192.0.2.1:1", path, api.MediaJSON, body)
			runtime.ReadMemStats(&after)
			if rec.Code != http.StatusBadRequest {
				t.Errorf("%s: got %d %.200s, want 400", name, rec.Code, rec.Body)
			}
			if used := after.TotalAlloc - before.TotalAlloc; used > 12*api.MaxBody {
				t.Errorf("%s to %s: allocated %d MiB, want at most %d", name, path, used>>20, 12*api.MaxBody>>20)
			}
		}
	}
}

// fakeListener accepts a connection from each address sent to it.
type fakeListener chan string

type fakeConn struct {
	net.Conn
	address string
}

func (c *fakeConn) RemoteAddr() net.Addr { return c }
func (c *fakeConn) Network() string      { return "tcp" }
func (c *fakeConn) String() string       { return c.address }
func (c *fakeConn) Close() error         { return nil }

func (l fakeListener) Accept() (net.Conn, error) { return &fakeConn{address: <-l}, nil }
func (fakeListener) Addr() net.Addr              { return nil }
func (fakeListener) Close() error                { return nil }

func TestOneAddressCannotUseUpAllConnections(t *testing.T) {
	next := make(fakeListener, 10)
	registry := prometheus.NewRegistry()
	l := LimitConns(registry)(next).(*limitedListener)
	l.conns = newQuota(10)
	accept := func(want string, addresses ...string) net.Conn {
		t.Helper()
		for _, a := range addresses {
			next <- a
		}
		c, _ := l.Accept()
		if got := c.RemoteAddr().String(); got != want {
			t.Errorf("accepted a connection from %s, want %s", got, want)
		}
		return c
	}
	first := accept("192.0.2.1:1", "192.0.2.1:1")
	for range 4 {
		accept("192.0.2.1:1", "192.0.2.1:1")
	}
	accept("192.0.2.2:1", "192.0.2.1:2", "192.0.2.1:3", "192.0.2.2:1")
	if n := promtest.ToFloat64(l.refused); n != 2 {
		t.Errorf("%v connections count as refused, want 2", n)
	}
	first.Close()
	first.Close() // counts only once
	if n := l.conns.used(); n != 5 {
		t.Errorf("%d connections are open, want 5", n)
	}
}
