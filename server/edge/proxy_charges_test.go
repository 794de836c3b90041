package edge_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/keyhash"
	"github.com/rlstore/rlstore/server/edge/proxy"
)

const billedByUser = "{limits: [{algorithm: fixed_window, rate: 1000, per: month, keep: 1}], " +
	"check: {key: [header:X-User, address]}}"

// bill returns the tokens that a policy has recorded for all keys.
func (h home) bill(t *testing.T, policy string) (sum int64) {
	list, err := h.admin.Usage(t.Context(), api.UsageQuery{Policy: policy})
	testutil.Must(t, err)
	for _, row := range list.Usage {
		sum += row.Used
	}
	return sum
}

// respondAsAsked responds with the status in the path, or crashes if there is none.
func respondAsAsked(w http.ResponseWriter, r *http.Request) {
	var status int
	if _, err := fmt.Sscanf(r.URL.Path, "/%d", &status); err != nil {
		io.Copy(io.Discard, r.Body)
		panic(http.ErrAbortHandler)
	}
	w.WriteHeader(status)
}

func testAnExemptRequestNeedsNoStoreOrAddress(t *testing.T, _ home) {
	c := proxy.Config{Policies: []string{"site"}, Exempt: []string{"GET /healthz"}, Trust: []string{"127.0.0.1"}}
	p := startProxied(t, "http://"+process.FreeAddr(), c, showRequest)
	got := sendRaw(t, p.addr, "GET /healthz HTTP/1.1", "Host: h", "Forwarded: for=192.0.2.9", "X_Real_IP: 192.0.2.9")
	testutil.Equal(t, "the request", got.body,
		"app: GET /healthz\r\nHost: h\r\nX-Forwarded-For: 127.0.0.1\r\nX-Real-Ip: 127.0.0.1\r\n")
	p.want(t, "POST /healthz", 500, "X-Forwarded-For")
}

func testAPermitLastsAsLongAsItsResponse(t *testing.T, h home) {
	h.mustPut(t, "slots", "limits: [{name: year, rate: 1000, per: 8760h}]")
	h.mustPut(t, "once", "limits: [{rate: 1, per: 8760h}]")
	c := proxy.Config{Policies: []string{"slots"}, Routes: []string{"/once=once"}}
	p := startProxied(t, h.url, c, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") != "" {
			conn, _, _ := http.NewResponseController(w).Hijack()
			defer conn.Close()
			io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
			io.Copy(io.Discard, conn)
		} else if r.URL.Path == "/stream" {
			http.NewResponseController(w).Flush()
			<-r.Context().Done()
		} else {
			w.Header().Set("Content-Length", "20000") // more than the edge buffers
			w.Write(make([]byte, 20000))
		}
	})
	p.want(t, "GET /once", 200)
	h.mustPut(t, "slots", "limits: [{name: year, rate: 1000, per: 8760h}, {name: open, algorithm: concurrency, max: 1}]")
	for range 20 { // neither a response nor a later denial keeps the permit
		p.want(t, "GET /", 200)
		testutil.Contains(t, "the denial", p.send(t, "GET /once").header.Get("RateLimit-Policy"), "open", "year")
	}
	for headers, status := range map[string]int{"": 200, "Upgrade: websocket\r\n": 101} {
		conn := dial(t, p.addr, "GET /stream HTTP/1.1\r\nHost: h\r\n"+headers+"\r\n")
		res, err := http.ReadResponse(bufio.NewReader(conn), nil)
		testutil.Must(t, err)
		testutil.Equal(t, "the stream's status", res.StatusCode, status)
		p.want(t, "GET /", 429)
		p.api.await(t, "GET /metrics", "rlstore_proxy_open_requests 1\n") // the denial may still count
		conn.Close()
		p.api.await(t, "GET /metrics", "rlstore_proxy_open_requests 0\n")
		testutil.Eventually(t, "the permit is free", func() bool { return p.send(t, "GET /").status == 200 })
	}
}

func testAHangUpFreesNoPermitWhileTheApplicationWorks(t *testing.T, h home) {
	h.mustPut(t, "workers", "limits: [{algorithm: concurrency, max: 1}]")
	steps := make(chan string)
	c := proxy.Config{Policies: []string{"workers"}}
	p := startProxied(t, h.url, c, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/export" {
			steps <- "began"
			select {
			case steps <- "finished":
			case <-r.Context().Done(): // uvicorn and Node.js close the connection too, and keep working
				conn, _, _ := http.NewResponseController(w).Hijack()
				conn.Close()
				steps <- "finished"
			}
		}
	})
	conn := dial(t, p.addr, "GET /export HTTP/1.1\r\nHost: h\r\n\r\n")
	<-steps
	conn.Close()
	for range 50 {
		p.want(t, "GET /", 429)
	}
	<-steps
	testutil.Eventually(t, "the permit is free", func() bool { return p.send(t, "GET /").status == 200 })
}

func testStoppingFreesThePermitsOfUnansweredRequests(t *testing.T, h home) {
	h.mustPut(t, "exports", "limits: [{algorithm: concurrency, max: 1}]")
	began := make(chan struct{})
	app := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/export" {
			close(began)
			select {
			case <-r.Context().Done():
			case <-t.Context().Done():
			}
		}
	}))
	t.Cleanup(app.Close)
	c := proxy.Config{To: app.URL, Policies: []string{"exports"}}
	other := startProxied(t, h.url, c, nil)
	t.Run("the edge that stops", func(t *testing.T) {
		dial(t, startProxied(t, h.url, c, nil).addr, "GET /export HTTP/1.1\r\nHost: h\r\n\r\n")
		<-began
		other.want(t, "GET /", 429)
	})
	other.want(t, "GET /", 200)
}

func testListedStatusesAreRefunded(t *testing.T, h home) {
	h.mustPut(t, "paid", billedByUser)
	h.mustPut(t, "unpaid", "limits: [{rate: 3, per: 8760h}]")
	h.mustPut(t, "attempts", "limits: [{name: attempts, rate: 100, per: 8760h}]")
	c := proxy.Config{Policies: []string{"attempts,unpaid", "paid"}, Refund: []string{"paid=401,5xx", "unpaid=4xx,5xx"}}
	p := startProxied(t, h.url, c, respondAsAsked)
	var last response
	for _, status := range []int{401, 500, 503, 404, 200, 401, 200} {
		last = p.send(t, fmt.Sprint("GET /", status), "X-User: ann")
		testutil.Equal(t, "the status", last.status, status)
	}
	testutil.Equal(t, "the bill", h.bill(t, "paid"), 3)
	testutil.Contains(t, "a policy without refunds", last.header.Get("RateLimit"), `"attempts";r=93`)
}

func testOurOwn502IsNotBilled(t *testing.T, h home) {
	h.mustPut(t, "crashing", billedByUser)
	h.mustPut(t, "guard", "limits: [{name: guard, rate: 100, per: 8760h}, {name: open, algorithm: concurrency, max: 9}]")
	c := proxy.Config{Policies: []string{"guard,crashing"}, Refund: []string{"guard=401"}}
	p := startProxied(t, h.url, c, respondAsAsked)
	p.want(t, "POST /crash body", 502)
	testutil.Equal(t, "the bill for a crash", h.bill(t, "crashing"), 0)
	p.want(t, "POST /502 body", 502)
	testutil.Equal(t, "the bill for the application's own 502", h.bill(t, "crashing"), 1)
	broken := sendRaw(t, p.addr, "POST /crash HTTP/1.1", "Host: h", "Transfer-Encoding: chunked", "", "no chunk")
	testutil.Equal(t, "a broken upload", broken.status, 400)
	testutil.Equal(t, "the bill after a broken upload", h.bill(t, "crashing"), 2)
	testutil.Contains(t, "a policy without a bill", p.send(t, "GET /200").header.Get("RateLimit"), `"guard";r=96`)
	p.api.want(t, "GET /metrics", 200, `rlstore_decisions_total{policy="guard",result="allowed",source="store"} 4`)
}

func testAPreflightSkipsBilledPolicies(t *testing.T, h home) {
	h.mustPut(t, "browser", billedByUser)
	h.mustPut(t, "flood", "limits: [{name: flood, rate: 100, per: 8760h}]")
	p := startProxied(t, h.url, proxy.Config{Policies: []string{"flood,browser"}}, showRequest)
	preflight := []string{
		"OPTIONS / HTTP/1.1", "Host: h", "Origin: https://app.example", "Access-Control-Request-Method: PUT",
	}
	got := sendRaw(t, p.addr, preflight...)
	testutil.Contains(t, "the preflight", got.body+got.header.Get("RateLimit"), "app: OPTIONS", `"flood";r=99`)
	sendRaw(t, p.addr, preflight...) // the edge has two ways to learn about a policy, and this one comes later
	testutil.Equal(t, "the bill", h.bill(t, "browser"), 0)
	for i, extra := range []string{
		"X-User: ann", "Cookie: a=b", "Authorization: Bearer x", "X-HTTP-Method-Override: GET", "Content-Length: 2\r\n",
	} {
		sendRaw(t, p.addr, append(preflight, extra)...)
		testutil.Equal(t, "the bill with "+extra, h.bill(t, "browser"), int64(i+1))
	}
}

func testALateAnswerIsRefunded(t *testing.T, h home) {
	for name, isProxy := range map[string]bool{"late-proxy": true, "late-check": false} {
		h.mustPut(t, name, billedByUser)
		link := new(process.Link)
		addr, err := link.Forward(t.Context(), strings.TrimPrefix(h.url, "http://"))
		testutil.Must(t, err)
		p := startProxied(t, "http://"+addr, proxy.Config{Policies: []string{name}}, showRequest,
			client.WithOnlyEndpoints(), client.WithTimeout(time.Second))
		front, request := p.site, "GET /"
		if !isProxy {
			front, request = p.api, "GET /v1/check/"+name
		}
		var served int64
		visit := func() bool {
			status := front.send(t, request, "X-User: ann").status
			if status == 200 {
				served++
			} else {
				testutil.Equal(t, name+": the status", status, 503)
			}
			return status == 200
		}
		testutil.Eventually(t, "a request passes", visit)
		link.Cut.Store(true)
		testutil.Equal(t, "a request passes without an answer", visit(), false)
		link.Cut.Store(false)
		testutil.Eventually(t, "a request passes again", visit) // it is applied after the late one
		testutil.Eventually(t, name+": only those are billed", func() bool { return h.bill(t, name) == served })
	}
}

func testResponsesAreCountedAndLogged(t *testing.T, h home) {
	h.mustPut(t, "logged", "{limits: [{rate: 3, per: 8760h}], check: {key: [secret:X-Api-Key]}}")
	path := filepath.Join(t.TempDir(), "access.log")
	p := startProxied(t, h.url, proxy.Config{Policies: []string{"logged"}, AccessLog: path}, respondAsAsked)
	for _, target := range []string{"/200;session=sk_1?token=sk_1", "/503", "/crash", "/200"} {
		p.send(t, "POST "+target, "X-Api-Key: sk_1")
	}
	p.api.want(t, "GET /metrics", 200,
		`rlstore_proxy_responses_total{class="2xx",source="application"} 1`,
		`rlstore_proxy_responses_total{class="5xx",source="application"} 1`,
		`rlstore_proxy_responses_total{class="5xx",source="edge"} 1`,
		`rlstore_proxy_responses_total{class="4xx",source="edge"} 1`,
		`rlstore_proxy_application_seconds_count 2`,
		`rlstore_decisions_total{policy="logged",result="allowed",source="store"} 3`)

	testutil.Eventually(t, "four lines", func() bool { return strings.Count(testutil.ReadFile(t, path), "\n") == 4 })
	text := testutil.ReadFile(t, path)
	testutil.Equal(t, "the log has a secret", strings.Contains(text, "sk_1"), false)
	testutil.Contains(t, "the log", text, `"path":"/200","status":200,"source":"application"`,
		`"status":502,"source":"edge"`, `"policies":"logged","denied_by":"logged"`)
	for line := range strings.Lines(text) {
		var fields map[string]any
		testutil.Must(t, json.Unmarshal([]byte(line), &fields))
		testutil.Equal(t, "the address", fields["remote_addr"], "127.0.0.1")
		testutil.Equal[any](t, "the key", fields["key"], keyhash.Of("sk_1"))
	}
}
