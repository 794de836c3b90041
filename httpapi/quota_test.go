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
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rlstore/rlstore/api"
)

// stall sends the headers of a take, but never its body.
func (w *world) stall(address, media string) {
	r := httptest.NewRequest("POST", "/v1/take", nil)
	pr, pw := io.Pipe()
	w.t.Cleanup(func() { pw.Close() })
	r.Body, r.RemoteAddr, r.ContentLength = pr, address, 100
	r.Header.Set("Content-Type", media)
	go w.service.ServeHTTP(httptest.NewRecorder(), r)
}

func TestRequestsWithoutABodyStopNobodyElse(t *testing.T) {
	const attempts = 4200
	w := newWorld(t)
	for range attempts {
		w.stall("192.0.2.1:1", api.MediaJSON)
	}
	const body = `{"policy":"api","key":"k"}`
	for { // until the attacker has its share
		rec := w.from("192.0.2.1:1", "/v1/take", api.MediaJSON, body)
		if rec.Code == http.StatusTooManyRequests {
			if rec.Header().Get("Retry-After") == "" || !strings.Contains(rec.Body.String(), string(api.TooManyRequests)) {
				t.Errorf("the attacker gets %v %s", rec.Header(), rec.Body)
			}
			break
		}
		time.Sleep(time.Millisecond)
	}
	if top := w.do("GET", "/v1/top", "").body; !strings.Contains(top, `"address":"192.0.2.1",`) || strings.Contains(top, `"rejected":0`) {
		t.Errorf("the busiest callers don't include the attacker: %s", top)
	}
	for i := range 100 {
		if rec := w.from(fmt.Sprintf("192.0.2.%d:1", 2+i), "/v1/take", api.MediaJSON, body); rec.Code != 200 {
			t.Fatalf("another caller gets %d %s", rec.Code, rec.Body)
		}
	}
}

// The bound includes garbage, so it is higher than what a node charges for a body.
func TestNoBodyNeedsFarMoreMemoryThanItsSize(t *testing.T) {
	w := newWorld(t)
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
			rec := w.from("192.0.2.1:1", path, api.MediaJSON, body)
			runtime.ReadMemStats(&after)
			if rec.Code != http.StatusBadRequest {
				t.Errorf("%s: %d %.200s", name, rec.Code, rec.Body)
			}
			if used := after.TotalAlloc - before.TotalAlloc; used > 12*api.MaxBody {
				t.Errorf("%s to %s: allocated %d MiB", name, path, used>>20)
			}
		}
	}
}

// clients is a listener that accepts a connection from each address sent to it.
type clients chan string

type connFrom struct {
	net.Conn
	address string
}

func (c *connFrom) RemoteAddr() net.Addr { return c }
func (c *connFrom) Network() string      { return "tcp" }
func (c *connFrom) String() string       { return c.address }
func (c *connFrom) Close() error         { return nil }

func (c clients) Accept() (net.Conn, error) { return &connFrom{address: <-c}, nil }
func (c clients) Addr() net.Addr            { return nil }
func (c clients) Close() error              { return nil }

func TestConnectionsOfOneAddressStopNobodyElse(t *testing.T) {
	next := make(clients, 10)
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
	if n := testutil.ToFloat64(l.refused); n != 2 {
		t.Errorf("%v connections count as refused, want 2", n)
	}
	first.Close()
	first.Close() // counts only once
	if n := l.conns.used(); n != 5 {
		t.Errorf("%d connections are open, want 5", n)
	}
}
