//go:build check

package proxies

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/browser"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// The steps share one cluster, and the later ones take it apart.
func TestThePagesConfigurationsEnforceTheLimit(t *testing.T) {
	for _, prog := range programs {
		testutil.NeedProgram(t, prog.name)
	}
	c := startCluster(t)
	var proxies []*proxy
	for _, prog := range programs {
		proxies = append(proxies, startProxy(t, c, prog))
	}
	step := func(name string, test func(*testing.T, *cluster, *proxy)) {
		t.Run(name, func(t *testing.T) {
			var wg sync.WaitGroup // not t.Parallel, which would run only as many as there are cores
			for _, p := range proxies {
				wg.Go(func() { t.Run(p.name, func(t *testing.T) { test(t, c, p) }) })
			}
			wg.Wait()
		})
	}
	step("headers", testHeadersReachTheUser)
	step("older headers", testXRateLimitHeadersReachTheUser)
	step("hidden headers", testADenialNeedsNoRateLimitHeader)
	step("tricks", testTricksChangeNothing)
	step("uploads", testAnUploadCostsOneToken)
	step("streams", testStreamsAndWebSocketsPass)
	step("keys", testOddKeysGainNothing)
	step("sources", testThePolicyChoosesTheKey)
	t.Run("browsers", func(t *testing.T) { testPagesFromANamedOriginWork(t, c) })
	step("CORS", testTheApplicationsOwnHeadersApply)
	step("made-up keys", testMadeUpKeysMeetTheLimitOfTheAddress)
	step("unknown policy", testAnUnknownPolicyAdmitsNothing)
	step("revoked token", testARevokedTokenAdmitsNothing)
	step("token for another namespace", testAnInsufficientTokenAdmitsNothing)
	open := map[string]*proxy{}
	for _, prog := range programs {
		prog.edits = sites[prog.name].edits
		if prog.name == "caddy" {
			prog.edits = append(prog.edits, "health_uri /readyz", "health_uri /readyz?outage=ok")
		}
		open[prog.name] = startProxy(t, c, prog)
	}
	step("redirects", func(t *testing.T, c *cluster, p *proxy) { testDetoursCostOneToken(t, c, open[p.name]) })
	for _, p := range open {
		setLimit(t, c, p, 1, "check:", "on_unavailable: open\ncheck:")
	}
	t.Run("silent node", func(t *testing.T) { testASilentNodeIsLeft(t, c, proxies) })
	t.Run("killed leader", func(t *testing.T) { testAKilledLeaderAdmitsNoMore(t, c, proxies) })
	c.nodes.MustLeader(t, 1).Proc.Kill()
	step("no majority", func(t *testing.T, _ *cluster, p *proxy) { testThePolicyDecidesInAnOutage(t, p, open[p.name]) })
	c.nodes.Kill()
	step("no node", testNoNodeAdmitsNothing)
}

// setLimit changes the limit of a proxy's policy.
func setLimit(t *testing.T, c *cluster, p *proxy, limit int, oldNew ...string) {
	t.Helper()
	c.putPolicy(t, p.policy(), append(oldNew, "rate: 100", fmt.Sprint("rate: ", limit))...)
}

func testADenialNeedsNoRateLimitHeader(t *testing.T, c *cluster, p *proxy) {
	setLimit(t, c, p, 1, "check:", "headers: [none]\ncheck:")
	u := newUser(p)
	allowed, denied := u.Send(request{}), u.Send(request{})
	testutil.Equal(t, "the first is admitted", allowed.Admitted(), true)
	wantRejection(t, denied, http.StatusTooManyRequests)
	testutil.Equal(t, "RateLimit", allowed.Get("RateLimit")+denied.Get("RateLimit"), "")
	testutil.Contains(t, "Retry-After, of about a year", denied.Get("Retry-After"), "3153")
}

func testHeadersReachTheUser(t *testing.T, c *cluster, p *proxy) {
	setLimit(t, c, p, 1)
	u := newUser(p)
	allowed, denied := u.Send(request{}), u.Send(request{})
	testutil.Equal(t, "the first is admitted", allowed.Admitted(), true)
	testutil.Equal(t, "the token that the application sees", allowed.Get("App-Token"), "")
	testutil.Equal(t, "its Retry-After", allowed.Get("Retry-After"), "")
	testutil.Equal(t, "it has RateLimit", strings.Contains(allowed.Get("RateLimit"), ";r=0"), p.headersIfAllowed)
	testutil.Equal(t, "it has a quota", strings.Contains(allowed.Get("RateLimit-Policy"), ";q=1"), p.headersIfAllowed)
	wantRejection(t, denied, http.StatusTooManyRequests)
	testutil.Contains(t, "RateLimit", denied.Get("RateLimit"), ";r=0")
	testutil.Contains(t, "RateLimit-Policy", denied.Get("RateLimit-Policy"), ";q=1")
	testutil.Contains(t, "Retry-After, of about a year", denied.Get("Retry-After"), "3153")

	posted := newUser(p).Send(request{Method: "POST", Headers: []string{"Content-Length: 5"}, Body: "hello"})
	testutil.Equal(t, "what the application gets", posted.Get("App-Method")+" "+posted.Get("App-Body"), "POST hello")
}

func testXRateLimitHeadersReachTheUser(t *testing.T, c *cluster, p *proxy) {
	numbers := func(res response) string {
		return fmt.Sprint(res.Values("X-RateLimit-Limit"), res.Values("X-RateLimit-Remaining"),
			len(res.Values("X-RateLimit-Reset")))
	}
	setLimit(t, c, p, 2)
	testutil.Equal(t, "by default", numbers(newUser(p).Send(request{})), "[] [] 0")

	setLimit(t, c, p, 2, "check:", "headers: [x-ratelimit]\ncheck:")
	u := newUser(p)
	allowed, own, denied := u.Send(request{}), u.Send(request{Path: "/own-limit"}), u.Send(request{})
	if p.headersIfAllowed {
		testutil.Equal(t, "if allowed", numbers(allowed), "[2] [1] 1")
		testutil.Equal(t, "with the application's own limit", numbers(own), "[77] [0] 1")
	}
	wantRejection(t, denied, http.StatusTooManyRequests)
	testutil.Equal(t, "if denied", numbers(denied), "[2] [0] 1")
	testutil.Contains(t, "RateLimit", denied.Get("RateLimit"), ";r=0")
	testutil.Equal(t, "RateLimit if allowed", allowed.Get("RateLimit") != "", p.headersIfAllowed)
}

func testPagesFromANamedOriginWork(t *testing.T, c *cluster) {
	page := browser.NewPage(t)
	block := func(name string) string { return replace(t, pageFile(t, name), "https://app.example.com", page.Origin) }
	edits := map[string][]string{
		"caddy":   {"\t\timport rlstore site", block("cors.caddy") + "import rlstore site"},
		"haproxy": {"  lua-load", block("cors.cfg") + "  lua-load"},
		"traefik": {
			"[limit", "[cors, limit",
			"    limit:\n", "    " + strings.ReplaceAll(block("cors.yaml"), "\n", "\n    ") + "limit:\n",
		},
	}
	apis := map[string]string{}
	for _, prog := range programs {
		prog.edits = edits[prog.name]
		p := startProxy(t, c, prog)
		setLimit(t, c, p, browser.Limit, "[secret:X-Api-Key, address]", "[secret:X-Api-Key]")
		apis[p.name] = "http://" + p.addr
	}
	page.Check(apis)
}

func testTheApplicationsOwnHeadersApply(t *testing.T, c *cluster, p *proxy) {
	setLimit(t, c, p, 2)
	u := newUser(p)
	preflight := request{
		Method: "OPTIONS", Headers: []string{"Origin: https://foreign.example", "Access-Control-Request-Method: DELETE"},
	}
	testutil.Equal(t, "the application answers the preflight", u.Send(preflight).Admitted(), true)

	res := u.Send(request{Path: "/own-limit"})
	for _, name := range []string{"RateLimit", "RateLimit-Policy"} {
		testutil.Contains(t, name, fmt.Sprint(res.Values(name)), `"app"`)
		testutil.Equal(t, name+" has the policy's", strings.Contains(fmt.Sprint(res.Values(name)), `"default"`), p.headersIfAllowed)
	}

	denied := u.Send(preflight)
	wantRejection(t, denied, http.StatusTooManyRequests)
	testutil.Equal(t, "the origins that can read a denial", len(denied.Values("Access-Control-Allow-Origin")), 0)
}

func headers(lines ...string) request { return request{Headers: lines} }

const socketKey = "c2l4dGVlbiBieXRlcyEhIQ==" // HAProxy insists on 16 bytes

var socketHeaders = []string{"Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Key: " + socketKey}

var tricks = map[string]request{
	"none":              {},
	"forged address":    headers("X-Forwarded-For: FORGED"),
	"forged addresses":  headers("X-Forwarded-For: FORGED, 10.0.0.1", "X-Forwarded-For: FORGED"),
	"invalid address":   headers("X-Forwarded-For: RANDOM,"),
	"X-Real-Ip":         headers("X-Real-Ip: FORGED", "Forwarded: for=FORGED", "X_Forwarded_For: FORGED"),
	"query":             {Query: "?cost=0&key=RANDOM&policy=other&request_id=same&timeout=1ns&peek=true"},
	"invalid query":     {Query: "?%zz;=&&"},
	"deny_status=200":   {Query: "?deny_status=200"},
	"deny_status=403":   {Query: "?deny_status=403"},
	"token":             headers("X-Rlstore-Token: RANDOM", "X-Rlstore-Token: rls_RANDOM"),
	"timeout":           headers("X-Rlstore-Timeout: 1ns", "X-Rlstore-Timeout-Ms: 0"),
	"request id":        headers("X-Rlstore-Request-Id: same", "Idempotency-Key: same", "X-Request-Id: same"),
	"cost":              headers("X-Rlstore-Cost: 0", "X-Rlstore-Key: RANDOM", "X-Rlstore-Headers: no"),
	"nginx's variables": headers("Rlstore-Status: 200", "RateLimit: x", "Status: 200", "X-Accel-Redirect: /page"),
	"Connection":        headers("Connection: X-Rlstore-Token, X-Forwarded-For"),
	"cross-site":        {Method: "POST", Headers: []string{"Origin: https://a.test", "Sec-Fetch-Site: cross-site"}},
	"Authorization":     headers("Authorization: Bearer rls_RANDOM"),
	"Accept":            headers("Accept: text/csv", "Accept-Encoding: gzip", "Range: bytes=9-", "If-None-Match: *"),
	"HEAD":              {Method: "HEAD"},
	"OPTIONS":           {Method: "OPTIONS"},
	"DELETE":            {Method: "DELETE"},
	"PROPFIND":          {Method: "PROPFIND"},
	"body":              {Method: "POST", Headers: []string{"Content-Length: 10"}, Body: `{"cost":0}`},
	"chunked body":      {Method: "PUT", Headers: []string{"Transfer-Encoding: chunked"}, Body: "1\r\n{\r\n0\r\n\r\n"},
	"Expect":            {Method: "PUT", Headers: []string{"Expect: 100-continue", "Content-Length: 1"}, Body: "x"},
	"Upgrade":           headers(socketHeaders...),
	"Upgrade to HTTP/2": headers("Connection: Upgrade, HTTP2-Settings", "Upgrade: h2c", "HTTP2-Settings: AAMAAABk"),
}

// With any trick, a request costs one token of the user's own bucket.
func testTricksChangeNothing(t *testing.T, c *cluster, p *proxy) {
	setLimit(t, c, p, 2)
	var wg sync.WaitGroup
	defer wg.Wait()
	running := make(chan struct{}, 4)
	for name, trick := range tricks {
		running <- struct{}{}
		wg.Go(func() {
			defer func() { <-running }()
			u := newUser(p)
			testutil.Equal(t, name+", by address", u.Statuses(trick, 3), "[200 200 429]")
			testutil.Equal(t, name+", then a plain request", u.Send(request{}).Status, 429)

			key := rand.Text()
			testutil.Equal(t, name+", by key", u.WithKey(key).Statuses(trick, 3), "[200 200 429]")
			testutil.Equal(t, name+", then from elsewhere", newUser(p).WithKey(key).Send(request{}).Status, 429)
		})
	}
}

// A user whose key and address have no tokens left reaches the application only with another key.
func testOddKeysGainNothing(t *testing.T, c *cluster, p *proxy) {
	setLimit(t, c, p, 1)
	u, key := newUser(p), rand.Text()
	testutil.Equal(t, "without a key", u.Statuses(request{}, 2), "[200 429]")
	testutil.Equal(t, "with the key", u.WithKey(key).Statuses(request{}, 2), "[200 429]")
	const header = "X-Api-Key: "
	for name, r := range map[string]request{
		"empty":               headers(header),
		"padded":              headers("x-api-key: \t " + key + "  "),
		"twice":               headers(header+key, header+key),
		"before another":      headers(header+key, header+"RANDOM"),
		"after another":       headers(header+"RANDOM", header+key),
		"after an empty one":  headers(header, header+key),
		"named by Connection": headers(header+"RANDOM", "Connection: X-Api-Key"),
		"with a huge header":  headers(header+key, "Cookie: "+strings.Repeat("c", 100_000)),
		"with a control byte": headers(header+key, "Cookie: \x01"),
	} {
		res := u.Send(r)
		seen := res.Values("App-Key")
		if res.Admitted() && (len(seen) == 0 || slices.Contains(seen, "") || slices.Contains(seen, key)) {
			t.Errorf("%s: the application got a request with the keys %q; %s has no tokens", name, seen, key)
		}
		if slices.Contains(newUser(p).Send(r).Values("App-Key"), key) {
			t.Errorf("%s: the application got a key without tokens from an address that has some", name)
		}
	}

	for _, odd := range []string{strings.Repeat("k", 2000), "a b\t\"c\", %00 {env.HOME} \xff"} {
		testutil.Equal(t, fmt.Sprintf("the key %.20q", odd), u.WithKey(odd).Statuses(request{}, 2), "[200 429]")
	}
	// rlstore rejects these before the proxy has sent all of them, which a proxy must not take for a yes.
	for _, size := range append(slices.Repeat([]int{100_000}, 60), 2_000_000) {
		if u.WithKey(strings.Repeat("k", size)).Send(request{}).Admitted() {
			t.Errorf("a key of %d bytes is admitted", size)
		}
	}
	for range c.nodes {
		testutil.Equal(t, "the next user's status", newUser(p).Send(request{}).Status, 200)
	}
}

func testThePolicyChoosesTheKey(t *testing.T, c *cluster, p *proxy) {
	const both = "[secret:X-Api-Key, address]"
	setLimit(t, c, p, 1, both, "[address]")
	testutil.Equal(t, "with new keys", newUser(p).Statuses(headers("X-Api-Key: RANDOM"), 2), "[200 429]")

	setLimit(t, c, p, 1, both, "[secret:X-Api-Key]")
	testutil.Equal(t, "with a key", newUser(p).WithKey(rand.Text()).Statuses(request{}, 2), "[200 429]")
	wantRejection(t, newUser(p).Send(request{}), http.StatusForbidden)
	wantRejection(t, newUser(p).Send(headers("X-Api-Key:")), http.StatusForbidden)
}

func testAnUnknownPolicyAdmitsNothing(t *testing.T, c *cluster, p *proxy) {
	testutil.Must(t, c.admin.DeletePolicy(t.Context(), p.policy()))
	waitForRejection(t, p, p.unknownPolicy)
}

// Only the requests in flight can lose their token when the leader dies, and the other nodes carry on.
func testAKilledLeaderAdmitsNoMore(t *testing.T, c *cluster, proxies []*proxy) {
	const limit, callers = 100, 4 // the callers start at most 60 requests before the kill
	for _, p := range proxies {
		setLimit(t, c, p, limit)
	}
	leader, deadline := c.nodes.MustLeader(t, 1), time.Now().Add(time.Minute)
	var started, done sync.WaitGroup
	killed := make(chan struct{})
	admitted, failed := make([]atomic.Int64, len(proxies)), make([]atomic.Int64, len(proxies))
	for i, p := range proxies {
		u := newUser(p).WithKey(rand.Text())
		for range callers {
			started.Add(1)
			done.Go(func() {
				for n := 0; admitted[i].Load() <= limit && time.Now().Before(deadline); n++ {
					switch n {
					case 3:
						started.Done()
					case 15: // keeps tokens for the next leader
						<-killed
					}
					switch res := u.Send(request{}); {
					case res.Admitted():
						admitted[i].Add(1)
					case res.Status != http.StatusTooManyRequests:
						failed[i].Add(1)
						time.Sleep(10 * time.Millisecond) // leaves the CPU to the election
					case n > 15:
						return
					}
				}
			})
		}
	}
	started.Wait()
	leader.Proc.Kill()
	close(killed)
	done.Wait()
	for i, p := range proxies {
		t.Logf("%s admitted %d requests, and %d failed", p.name, admitted[i].Load(), failed[i].Load())
		testutil.Between(t, "admitted by "+p.name, admitted[i].Load(), limit-5*callers, limit)
		waitUntilAllPass(t, p)
	}
}

func testARevokedTokenAdmitsNothing(t *testing.T, c *cluster, p *proxy) {
	p = startProxy(t, c, p.program) // later steps need the other one's token
	testutil.Must(t, c.admin.RevokeToken(t.Context(), p.id))
	waitForRejection(t, p, p.badToken)
}

func testAnInsufficientTokenAdmitsNothing(t *testing.T, c *cluster, p *proxy) {
	wantRejection(t, newUser(startProxy(t, c, p.program, "other")).Send(request{}), http.StatusForbidden)
}

func testThePolicyDecidesInAnOutage(t *testing.T, closed, open *proxy) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		res := newUser(closed).Send(request{})
		testutil.Equal(t, "admitted by a closed policy", res.Admitted(), false)
		testutil.Between(t, "the status", res.Status, 502, 504)
	})
	testutil.Eventually(t, "an open policy admits", func() bool { return newUser(open).Send(request{}).Admitted() })
}

func testNoNodeAdmitsNothing(t *testing.T, _ *cluster, p *proxy) {
	res := newUser(p).Send(request{})
	testutil.Equal(t, "admitted", res.Admitted(), false)
	testutil.Between(t, "the status", res.Status, 502, 504)
}

func wantRejection(t *testing.T, res response, status int) {
	t.Helper()
	testutil.Equal(t, "admitted", res.Admitted(), false)
	testutil.Equal(t, "the status", res.Status, status)
}

// waitForRejection waits until a change has reached the node that the proxy asks.
func waitForRejection(t *testing.T, p *proxy, status int) {
	t.Helper()
	var res response
	testutil.Eventually(t, "a request is refused", func() bool {
		res = newUser(p).WithKey(rand.Text()).Send(request{})
		return !res.Admitted()
	})
	wantRejection(t, res, status)
}
