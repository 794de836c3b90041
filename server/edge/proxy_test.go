package edge_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/edge"
	"github.com/rlstore/rlstore/server/edge/proxy"
)

// proxied is an application behind an edge.
type proxied struct {
	site      // the reverse proxy
	api  site // the same edge's API
	addr string
}

// startProxied runs an edge in front of app, unless c has its own application.
func startProxied(t *testing.T, homeURL string, c proxy.Config, app http.HandlerFunc, opts ...client.Option) proxied {
	if c.To == "" {
		server := httptest.NewServer(app)
		t.Cleanup(server.Close)
		c.To = server.URL
	}
	if c.Addr == "" {
		c.Addr = process.FreeAddr()
	}
	return proxied{site{url: "http://" + c.Addr}, startEdge(t, homeURL, edge.Config{Proxy: c}, opts...), c.Addr}
}

// showRequest responds with the request line and the headers.
func showRequest(w http.ResponseWriter, r *http.Request) {
	fmt.Fprintf(w, "app: %s %s\r\nHost: %s\r\n", r.Method, r.RequestURI, r.Host)
	r.Header.Write(w)
}

func dial(t *testing.T, addr, text string) net.Conn {
	network := "tcp"
	if path, ok := strings.CutPrefix(addr, "unix:"); ok {
		network, addr = "unix", path
	}
	conn, err := net.Dial(network, addr)
	testutil.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	_, err = io.WriteString(conn, text)
	testutil.Must(t, err)
	return conn
}

// sendRaw sends the lines of a request as they are.
func sendRaw(t *testing.T, addr string, lines ...string) response {
	t.Helper()
	res, err := http.ReadResponse(bufio.NewReader(dial(t, addr, strings.Join(lines, "\r\n")+"\r\n\r\n")), nil)
	testutil.Must(t, err)
	body, err := io.ReadAll(res.Body)
	testutil.Must(t, err)
	return response{res.StatusCode, res.Header, string(body)}
}

func TestTheReverseProxy(t *testing.T) {
	h := startHome(t)
	h.mustPut(t, "ample", "{limits: [{rate: 9999, per: 8760h}], check: {key: [secret:X-Api-Key, address], proxies: 2}}")
	for name, test := range map[string]func(*testing.T, home){
		"decides like a check":               testTheProxyDecidesLikeACheck,
		"passes requests unchanged":          testRequestsPassUnchanged,
		"passes only what it checked":        testOnlyWhatWasCheckedPasses,
		"keeps the application's headers":    testTheApplicationsHeadersStay,
		"keeps ours beside unrelated ones":   testOnlyALimitOfTheApplicationReplacesOurHeaders,
		"names the fix for an address":       testAnUnknownAddressNamesTheFix,
		"hides the edge's API":               testTheAPIIsUnreachable,
		"refuses other protocols":            testOtherProtocolsAreRefused,
		"limits preflights":                  testPreflightsAreLimitedByAddress,
		"bills nothing that was undelivered": testAnUndeliveredRequestIsNotBilled,
		"repeats a crash only once":          testACrashIsRepeatedOnlyOnce,
		"passes on an early response":        testAnEarlyResponseArrives,
		"uses Unix sockets":                  testUnixSockets,
		"never reads a body as a request":    testAnUnreadBodyEndsTheConnection,

		"needs no store for an exemption":    testAnExemptRequestNeedsNoStoreOrAddress,
		"holds permits":                      testAPermitLastsAsLongAsItsResponse,
		"keeps a permit after a hang-up":     testAHangUpFreesNoPermitWhileTheApplicationWorks,
		"frees permits when it stops":        testStoppingFreesThePermitsOfUnansweredRequests,
		"refunds by status":                  testListedStatusesAreRefunded,
		"bills no 502 of its own":            testOurOwn502IsNotBilled,
		"bills no preflight":                 testAPreflightSkipsBilledPolicies,
		"limits a billed preflight":          testPreflightsObeyABilledPolicyForFree,
		"passes preflights of unlisted keys": testPreflightsSkipAPolicyThatDeniesAllUnlistedKeys,
		"spares billed policies preflights":  testAnUnbilledPolicyDecidesPreflightsAlone,
		"follows edits for preflights":       testPreflightsFollowAnEditOfWhatIsBilled,
		"bills no late answer":               testALateAnswerIsRefunded,
		"counts and logs responses":          testResponsesAreCountedAndLogged,

		"shares no connection's login":    testALoggedInConnectionIsNeverShared,
		"loses no POST":                   testNoPostGoesToAConnectionThatMayClose,
		"shares no POST's connection":     testAStrangersFailureCostsNoRequest,
		"keeps no port after a POST":      testAPostsConnectionEndsWithAReset,
		"ignores the body of a HEAD":      testTheBodyOfAHeadAnswersNoOtherRequest,
		"sends a broken response's start": testABrokenResponseKeepsItsStatus,
		"filters interim responses":       testInterimResponsesReachOnlyThoseWhoKnowThem,
		"lets an upload continue":         testContinueArrivesBeforeAnEarlyResponse,
		"keeps what a signature covers":   testUnusualHeadersPass,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, h)
		})
	}
}

func testTheProxyDecidesLikeACheck(t *testing.T, h home) {
	h.mustPut(t, "two", "{limits: [{rate: 2, per: 8760h}], check: {key: [secret:X-Api-Key]}, headers: [x-ratelimit]}")
	c := proxy.Config{Policies: []string{"ample", "two"}, Routes: []string{"/typo=missing"}}
	p := startProxied(t, h.url, c, showRequest)
	for i, key := range []string{"", "k", "k", "k"} {
		got := p.send(t, "GET /?deny_status=403", "X-Api-Key: "+key, "X-Rlstore-Timeout: invalid")
		want := p.api.send(t, "GET /v1/check/ample,two", "X-Api-Key: "+strings.ToUpper(key))
		testutil.Equal(t, "the status", got.status, []int{403, 200, 200, 429}[i])
		testutil.Equal(t, "the check's status", want.status, got.status)
		testutil.Equal(t, "reached the application", strings.HasPrefix(got.body, "app:"), got.status == 200)
		testutil.Equal(t, "the same body", got.body == want.body, got.status != 200)
		for _, name := range []string{"RateLimit-Policy", "X-RateLimit-Remaining"} {
			testutil.Equal(t, name, got.header.Get(name), want.header.Get(name))
		}
		testutil.Equal(t, "has Retry-After", got.header.Get("Retry-After") != "", got.status == 429)
	}
	res := p.send(t, "GET /typo", "X-Api-Key: other")
	testutil.Contains(t, "a missing policy", fmt.Sprint(res.status, " ", res.body), "503 ", "unknown-policy")
	p.api.want(t, "GET /metrics", 200, `rlstore_http_requests_total{route="check",status="429"} 2`)

	p.api.await(t, "GET /readyz", "missing")
	p.api.want(t, "GET /readyz", 503)
	h.mustPut(t, "missing", "limits: [{rate: 2, per: 8760h}]")
	testutil.Eventually(t, "the edge is ready", func() bool { return p.api.send(t, "GET /readyz").status == 200 })
}

func testRequestsPassUnchanged(t *testing.T, h home) {
	p := startProxied(t, h.url, proxy.Config{Policies: []string{"ample"}, Routes: []string{"/a=ample"}}, showRequest)
	for _, line := range []string{
		"GET /a%2fb/%7E/../c;d=|{é}?x=%zz;y&&z", "PURGE //a//b%2Fc?", "DELETE /a?b#c", `GET /a\b`,
	} {
		got := sendRaw(t, p.addr, line+" HTTP/1.1", "Host: Shop.example:81", "X_Other: 1", "Cookie: a", "Cookie: b")
		want := "app: " + line + "\r\nHost: Shop.example:81\r\nCookie: a\r\nCookie: b\r\n" +
			"X-Forwarded-For: 127.0.0.1\r\nX-Real-Ip: 127.0.0.1\r\nX_other: 1\r\n"
		body := strings.Replace(got.body, "Connection: close\r\n", "", 1) // unless the connection is pooled
		testutil.Equal(t, "what the application got", body, want)
	}
}

func testOnlyWhatWasCheckedPasses(t *testing.T, h home) {
	for trust, want := range map[string]string{
		"none":      "X-Forwarded-For: 127.0.0.1\r\nX-Real-Ip: 127.0.0.1\r\n",
		"127.0.0.1": "X-Forwarded-For: 192.0.2.1\r\nX-Forwarded-Proto: https\r\nX-Real-Ip: 192.0.2.1\r\n",
	} {
		p := startProxied(t, h.url, proxy.Config{Policies: []string{"ample"}, Trust: []string{trust}}, showRequest)
		got := sendRaw(t, p.addr, "GET / HTTP/1.1", "Host: h", "X-Api-Key: k", "X_Api.Key: forged", "Upgrade: h2c",
			"Connection: Upgrade, X-Api-Key, X-Real-IP", "X-Forwarded-For: 192.0.2.9, 192.0.2.1",
			"X-Forwarded-Proto: https", "X_Forwarded_For: 192.0.2.9",
			"X-Real-IP: 192.0.2.9", "X_Real_IP: 192.0.2.9", "Forwarded: for=192.0.2.9")
		testutil.Equal(t, "trusting "+trust, got.body, "app: GET /\r\nHost: h\r\nX-Api-Key: k\r\n"+want)
	}
}

func testOnlyALimitOfTheApplicationReplacesOurHeaders(t *testing.T, h home) {
	h.mustPut(t, "tokens", "{limits: [{rate: 9, per: 8760h}], headers: [x-ratelimit]}")
	config := proxy.Config{Policies: []string{"tokens"}}
	p := startProxied(t, h.url, config, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-RateLimit-"+r.URL.Path[1:], "77")
	})
	for theirs, want := range map[string]string{
		"Remaining-Tokens": "[9]", "Resource": "[9]", "Limit": "[77]", "Remaining": "[]", "Reset": "[]",
	} {
		got := p.send(t, "GET /"+theirs).header
		testutil.Equal(t, "the limit beside "+theirs, fmt.Sprint(got.Values("X-RateLimit-Limit")), want)
		testutil.Equal(t, theirs, fmt.Sprint(got.Values("X-RateLimit-"+theirs)), "[77]")
	}
}

func testTheApplicationsHeadersStay(t *testing.T, h home) {
	h.mustPut(t, "old", "{limits: [{name: ours, rate: 9, per: 8760h}], headers: [x-ratelimit]}")
	p := startProxied(t, h.url, proxy.Config{Policies: []string{"old"}}, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusEarlyHints)
		w.Header().Set("RateLimit", `"theirs";r=1`)
		w.Header().Set("X-RateLimit-Limit", "77")
		w.Header()["Content-Type"] = nil
		io.WriteString(w, "<html>")
	})
	got := p.send(t, "GET /").header
	testutil.Contains(t, "RateLimit", fmt.Sprint(got.Values("RateLimit")), `"ours";r=8`, `"theirs";r=1`)
	testutil.Equal(t, "X-RateLimit-Limit", fmt.Sprint(got.Values("X-RateLimit-Limit")), "[77]")
	for _, name := range []string{
		"X-RateLimit-Remaining", "X-RateLimit-Reset",
		"Content-Type", "Cache-Control", "X-Request-Id", "Access-Control-Allow-Origin",
	} {
		testutil.Equal(t, name, got.Get(name), "")
	}
}

func testAnUnknownAddressNamesTheFix(t *testing.T, h home) {
	p := startProxied(t, h.url, ample, showRequest)
	res := p.send(t, "GET /", "X-Forwarded-For: 192.0.2.1")
	testutil.Contains(t, "an unlisted proxy", fmt.Sprint(res.status, res.body), "500", "--proxy-trust none")
	p = startProxied(t, h.url, proxy.Config{Policies: []string{"ample"}, Trust: []string{"127.0.0.0/8"}}, showRequest)
	p.want(t, "GET /", 500, "proxy_set_header X-Forwarded-For $remote_addr;")
}

func testTheAPIIsUnreachable(t *testing.T, h home) {
	p := startProxied(t, h.url, ample, showRequest)
	for _, request := range []string{take("ample"), "GET /v1/check/ample", "GET /metrics", "GET /readyz"} {
		p.want(t, request, 200, "app: ")
	}
	got := sendRaw(t, p.addr, "GET "+p.api.url+"/metrics HTTP/1.1", "Host: h")
	testutil.Contains(t, "an absolute URL", got.body, "app: GET /metrics")
}

func testOtherProtocolsAreRefused(t *testing.T, h home) {
	p := startProxied(t, h.url, ample, func(http.ResponseWriter, *http.Request) {
		t.Error("a request reached the application")
	})
	for _, line := range []string{"CONNECT " + strings.TrimPrefix(p.api.url, "http://"), "GET http:search"} {
		testutil.Equal(t, line, sendRaw(t, p.addr, line+" HTTP/1.1", "Host: h").status, 501)
	}

	http2 := &http.Transport{Protocols: new(http.Protocols)}
	http2.Protocols.SetUnencryptedHTTP2(true)
	defer http2.CloseIdleConnections()
	res, err := (&http.Client{Transport: http2}).Get(p.url)
	testutil.Must(t, err)
	defer res.Body.Close()
	body, _ := io.ReadAll(res.Body)
	testutil.Contains(t, "HTTP/2", res.Status+string(body), "501", "Use HTTP/1.1")

	conn, err := grpc.NewClient("passthrough:"+p.addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	testutil.Must(t, err)
	defer conn.Close()
	err = conn.Invoke(t.Context(), "/shop.Cart/Add", new(emptypb.Empty), new(emptypb.Empty))
	testutil.Contains(t, "gRPC", fmt.Sprint(err), "Unimplemented", "not HTTP/2, gRPC")
}

func testPreflightsAreLimitedByAddress(t *testing.T, h home) {
	const ours = "https://app.example"
	for i, c := range []struct {
		flag, origin string
		want         int // for a preflight above the limit
	}{{"", ours, 429}, {"*", ours, 429}, {ours, "https://foreign.example", 429}, {ours, ours, 204}} {
		name := fmt.Sprint("cors", i)
		h.mustPut(t, name, "{limits: [{rate: 1, per: 8760h}], check: {key: [secret:X-Api-Key]}}")
		p := startProxied(t, h.url, proxy.Config{Policies: []string{name}, CORSOrigin: c.flag}, showRequest)
		preflight := []string{"Origin: " + c.origin, "Access-Control-Request-Method: DELETE"}
		first, second := p.send(t, "OPTIONS /", preflight...), p.send(t, "OPTIONS /", preflight...)
		testutil.Contains(t, "the first preflight", first.body, "app: OPTIONS")
		testutil.Equal(t, "its allowed origin", first.header.Get("Access-Control-Allow-Origin"), "")
		testutil.Equal(t, fmt.Sprint(c, ": the second preflight"), second.status, c.want)
		testutil.Equal(t, "it is approved", second.header.Get("Access-Control-Allow-Methods") != "", c.want == 204)

		testutil.Equal(t, "the key's own token", p.send(t, "GET /", "X-Api-Key: k").status, 200)
		denial := p.send(t, "GET /", "X-Api-Key: k", "Origin: "+c.origin).header
		testutil.Equal(t, "who may read a denial", denial.Get("Access-Control-Allow-Origin"), c.flag)
		isExposed := strings.Contains(denial.Get("Access-Control-Expose-Headers"), "Retry-After")
		testutil.Equal(t, "Retry-After is exposed", isExposed, c.flag != "")
	}
}

func testAnUndeliveredRequestIsNotBilled(t *testing.T, h home) {
	h.mustPut(t, "billed", "{limits: [{algorithm: fixed_window, rate: 1, per: month, keep: 1}]}")
	down := startProxied(t, h.url, proxy.Config{Policies: []string{"billed"}, To: "http://" + process.FreeAddr()}, nil)
	for range 2 {
		down.want(t, "POST / body", 502, "The application did not respond.")
	}

	link := new(process.Link)
	addr, err := link.Forward(t.Context(), strings.TrimPrefix(h.url, "http://"))
	testutil.Must(t, err)
	p := startProxied(t, "http://"+addr, proxy.Config{Policies: []string{"billed"}}, showRequest,
		client.WithOnlyEndpoints())
	link.Cut.Store(true)
	conn := dial(t, p.addr, "GET / HTTP/1.1\r\nHost: h\r\n\r\n")
	conn.(*net.TCPConn).CloseWrite()
	p.api.want(t, "GET /metrics", 200) // a round trip, in which the edge notices the hang-up
	link.Cut.Store(false)
	text, _ := io.ReadAll(conn)
	testutil.Contains(t, "the response to a hang-up", string(text), "499")
	p.want(t, "GET /", 200)
	p.want(t, "GET /", 429)
}

func testACrashIsRepeatedOnlyOnce(t *testing.T, h home) {
	const pooled = 8
	var crashes atomic.Int64
	var arrived, done sync.WaitGroup
	arrived.Add(pooled)
	p := startProxied(t, h.url, ample, func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/crash" {
			crashes.Add(1)
			panic(http.ErrAbortHandler)
		}
		arrived.Done()
		arrived.Wait()
	})
	for range pooled {
		done.Go(func() { p.want(t, "GET /", 200) })
	}
	done.Wait()
	p.want(t, "GET /crash", 502)
	testutil.Between(t, "crashes", crashes.Load(), 1, 2)
}

func testAnEarlyResponseArrives(t *testing.T, h home) {
	p := startProxied(t, h.url, ample, func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack()
		io.WriteString(conn, "HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n")
		conn.Close() // with unread data, which resets the connection
	})
	upload := make([]byte, 4<<20)
	for range 20 {
		conn := dial(t, p.addr, fmt.Sprintf("POST / HTTP/1.1\r\nHost: h\r\nContent-Length: %d\r\n\r\n", len(upload)))
		go conn.Write(upload)
		res, err := http.ReadResponse(bufio.NewReader(conn), nil)
		testutil.Must(t, err)
		testutil.Equal(t, "the status", res.StatusCode, 401)
		conn.Close()
	}
}

func testUnixSockets(t *testing.T, h home) {
	dir, err := os.MkdirTemp("", "") // a socket's path must be short
	testutil.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	l, err := net.Listen("unix", dir+"/app")
	testutil.Must(t, err)
	app := &http.Server{Handler: http.HandlerFunc(showRequest)}
	go app.Serve(l)
	context.AfterFunc(t.Context(), func() { app.Close() })
	config := proxy.Config{Policies: []string{"ample"}, Addr: "unix:" + dir + "/edge", To: "unix:" + dir + "/app"}
	p := startProxied(t, h.url, config, nil)
	got := sendRaw(t, p.addr, "GET / HTTP/1.0", "X-Forwarded-For: 192.0.2.1")
	testutil.Contains(t, "the request", got.body, "X-Real-Ip: 192.0.2.1")
	testutil.Equal(t, "without the header", sendRaw(t, p.addr, "GET / HTTP/1.0").status, 500)
}

func testAnUnreadBodyEndsTheConnection(t *testing.T, h home) {
	h.mustPut(t, "keyed", "{limits: [{rate: 9, per: 1h}], check: {key: [secret:X-Api-Key]}}")
	p := startProxied(t, h.url, proxy.Config{Policies: []string{"keyed"}}, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "close")
		w.WriteHeader(http.StatusRequestEntityTooLarge)
	})
	for key, status := range map[string]int{"": 403, "k": 413} {
		const body = "GET / HTTP/1.1\r\nHost: h\r\n\r\n"
		conn := dial(t, p.addr,
			fmt.Sprintf("POST / HTTP/1.1\r\nHost: h\r\nX-Api-Key: %s\r\nContent-Length: %d\r\n\r\n", key, len(body)))
		reader := bufio.NewReader(conn)
		res, err := http.ReadResponse(reader, nil)
		testutil.Must(t, err)
		testutil.Equal(t, "the status before the upload", res.StatusCode, status)
		io.WriteString(conn, body)
		rest, _ := io.ReadAll(reader)
		testutil.Equal(t, "a second response", strings.Contains(string(rest), "HTTP/1.1"), false)
	}
}
