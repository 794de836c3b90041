package httpapi

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/keyhash"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/limiter/guard"
)

func TestACheckChargesTheFirstSourceThatARequestHas(t *testing.T) {
	node := newTestNode(t)
	node.addPolicies(`{name: team/web, limits: [{rate: 9, per: 24h}], anonymous: {limits: [{rate: 5, per: 24h}]},
  check: {key: [secret:x-api-key, header:X-User, address], proxies: 2}}`)
	long := strings.Repeat("k", 20000)
	for _, c := range []struct {
		policy, key string
		headers     []string
	}{
		{"team/web", keyhash.Of("secret"), []string{"X-Api-Key: secret", "X-User: nobody"}},
		{"team/web", "cc9b1550d4cb5d22909bcb07a2e79e78", []string{"X-Api-Key: Bearer k"}},
		{"team/web", "cc9b1550d4cb5d22909bcb07a2e79e78", []string{"X-Api-Key: bearer  k"}},
		{"team/web", "Basic k", []string{"X-User: BASIC\tk"}},
		{"team/web", "ann", []string{"X-Api-Key: ", "X-User: ann"}},
		{"team/web", keyhash.Of(long), []string{"X-User: " + long}},
		{"team/web", keyhash.Of("\xff"), []string{"X-User: \xff"}},
		{"team/web:anonymous", "127.0.0.1", nil},
		{"team/web:anonymous", "192.0.2.1", []string{"X-Forwarded-For: forged, 192.0.2.9, 192.0.2.1:80, 10.0.0.1"}},
		{"team/web:anonymous", "192.0.2.2", []string{"X-Forwarded-For: ::ffff:192.0.2.2", "X-Forwarded-For: 10.0.0.1"}},
		{"team/web:anonymous", "2001:db8::/64", []string{"X-Forwarded-For: 2001:db8::7,10.0.0.1"}},
	} {
		before := node.remaining(c.policy, c.key)
		wantResponse(t, node.get("/v1/check/team/web", c.headers...), http.StatusOK)
		testutil.Equal(t, "the tokens of "+c.key, node.remaining(c.policy, c.key), before-1)
	}
	wantResponse(t, node.get("/v1/check/team/web", "X-Api-Key: a", "X-Api-Key: a", "X-User: bob"), http.StatusForbidden)
	for _, hops := range []string{"10.0.0.1", "unknown, 10.0.0.1", ""} {
		r := node.get("/v1/check/team/web", "X-Forwarded-For: "+hops)
		wantResponse(t, r, http.StatusForbidden, "no key")
		wantHeader(t, r, "RateLimit", "")
	}
}

func TestTheAddressesOfANetworkShareItsLimit(t *testing.T) {
	node := newTestNode(t)
	node.addPolicies(`{name: nets, limits: [{rate: 9, per: 24h}], anonymous: {limits: [{rate: 5, per: 24h}]},
  check: {key: [network, address]}}`)
	for _, address := range []string{"192.0.2.1", "::ffff:192.0.2.200", "192.0.3.1", "2001:db8:1:2::7", "2001:db8:1:3::"} {
		wantResponse(t, node.get("/v1/check/nets", "X-Forwarded-For: "+address), http.StatusOK)
	}
	for key, want := range map[string]int64{"192.0.2.0/24": 3, "192.0.3.0/24": 4, "2001:db8:1::/48": 3} {
		testutil.Equal(t, "the tokens of "+key, node.remaining("nets:anonymous", key), want)
	}
	wantResponse(t, node.get("/v1/check/nets", "X-Forwarded-For: unknown"), http.StatusForbidden)
}

func TestADeniedCheckNamesNeitherKeyNorPolicy(t *testing.T) {
	node := newTestNode(t)
	node.addPolicies(`{name: hidden, limits: [{rate: 1, per: 1h}]}`)
	wantHeader(t, node.get("/v1/check/hidden"), "Retry-After", "")
	for query, status := range map[string]int{
		"": 429, "?deny_status=200": 429, "?deny_status=403&deny_status=429": 403,
		"?deny_status=403" + strings.Repeat("&a", 12000): 403,
	} {
		r := node.get("/v1/check/hidden" + query)
		wantResponse(t, r, status)
		wantHeader(t, r, "Retry-After", "3600")
		wantHeader(t, r, "RateLimit-Policy", `"default";q=1;w=3600`)
		testutil.Equal(t, "the body", r.body, "Too many requests. Try again later.\n")
	}
	for _, name := range []string{"hidden2", "hidden:anonymous", "a/b/hidden"} {
		r := node.get("/v1/check/" + name)
		wantResponse(t, r, http.StatusNotFound, "unknown-policy")
		wantWithout(t, r, "hidden")
	}
}

func TestEndUsersCannotMakeACheckFail(t *testing.T) {
	node := newTestNode(t)
	node.addPolicies(`{name: web, limits: [{rate: 1000, per: 24h}]}`)
	remaining := int64(1000)
	for _, method := range []string{"GET", "HEAD", "POST", "OPTIONS", "PROPFIND"} {
		for _, header := range []string{
			"Origin: https://other.example", "Sec-Fetch-Site: cross-site", "Host: shop.example",
			"Authorization: Basic x", "X-Rlstore-Token: x", "X-Rlstore-Timeout: 1ns", "X-Rlstore-Forward: x",
			"X-Request-Id: same", "Traceparent: x", "Content-Encoding: gzip", binaryType,
		} {
			r := node.do(method, "/v1/check/web?cost=0&request_id=a&%zz;", `{"cost":5}`, header)
			wantResponse(t, r, http.StatusOK)
			remaining--
			testutil.Equal(t, method+" with "+header, node.remaining("web", "127.0.0.1"), remaining)
		}
	}

	conn := dial(t, node.addr) // a proxy passes on the length of the body, but not the body
	conn.SetDeadline(time.Now().Add(readTimeout / 2))
	fmt.Fprint(conn, "POST /v1/check/web HTTP/1.1\r\nHost: a\r\nContent-Length: 10\r\n\r\n")
	r, err := http.ReadResponse(bufio.NewReader(conn), nil)
	testutil.Must(t, err)
	testutil.Equal(t, "the status", r.StatusCode, http.StatusOK)
}

func TestACheckNeedsTheTokenOfTheProxy(t *testing.T) {
	node := newTestNode(t)
	node.addPolicies(`{name: team/web, limits: [{rate: 9, per: 24h}]}`)
	secret := strings.TrimPrefix(node.createToken("proxy", api.RoleTake, "team"), "Authorization: Bearer ")
	node.setAuth(true)
	token := api.HeaderToken + ": " + secret
	wantResponse(t, node.get("/v1/check/team/web", token, "Authorization: Bearer x"), http.StatusOK)
	wantResponse(t, node.get("/v1/check/team/web", api.HeaderToken+": forged", token), http.StatusOK)
	wantResponse(t, node.get("/v1/check/other/none", token), http.StatusForbidden, "(forbidden)")
	r := node.get("/v1/check/team/web", "Authorization: Bearer "+secret)
	wantResponse(t, r, http.StatusUnauthorized, api.HeaderToken)
	wantHeader(t, r, "WWW-Authenticate", "")
}

func TestABatchHasTheHeadersForMiddlewareOnRequest(t *testing.T) {
	node := newTestNode(t)
	node.addPolicies(`{name: web, limits: [{rate: 1, per: 1h}], headers: [x-ratelimit]}`)
	const batch = `{"requests":[{"policy":"web","key":"a"},{"policy":"web","key":"a"}]}`
	r := node.post("/v1/take/batch", batch, api.HeaderHeaders+": true")
	results := decodeInto[api.BatchResponse](t, r).Results
	testutil.Equal(t, "Retry-After of an allowed take", results[0].Headers["Retry-After"], "")
	testutil.Equal(t, "the headers of a denial", fmt.Sprint(results[1].Headers),
		`map[RateLimit:"default";r=0;t=3600;a=0;w=3600 RateLimit-Policy:"default";q=1;w=3600 Retry-After:3600 `+
			`X-RateLimit-Limit:1 X-RateLimit-Remaining:0 X-RateLimit-Reset:3600]`)
	wantWithout(t, node.post("/v1/take/batch", batch), "headers")
}

// startingCatalog becomes usable after it has rejected a token check.
type startingCatalog struct {
	*testNode
	refused atomic.Bool
}

func (c *startingCatalog) CatalogUsable() bool { return c.refused.Load() }

func (c *startingCatalog) FreshCatalog() (*catalogfsm.View, error) {
	if !c.refused.Swap(true) {
		return nil, api.NewProblem(api.NoLeader, "this node is starting")
	}
	return c.testNode.FreshCatalog()
}

func TestACheckWaitsUntilAStartingNodeKnowsItsTokens(t *testing.T) {
	catalog := new(startingCatalog)
	node := newTestNode(t, func(c *Config) {
		catalog.testNode = c.Catalog.(*testNode)
		c.Guard = guard.New(catalog, nil)
	})
	node.createToken("admin", api.RoleAdmin)
	valid := strings.TrimPrefix(node.createToken("proxy", api.RoleTake), "Authorization: Bearer ")
	node.setAuth(true)
	for token, status := range map[string]int{valid: http.StatusOK, "rls_wrong": http.StatusUnauthorized} {
		catalog.refused.Store(false)
		wantResponse(t, node.get("/v1/check/api", api.HeaderToken+": "+token), status)
	}
}

func TestAStoppingNodeAnswersAProxyOnItsOpenConnection(t *testing.T) {
	node := newTestNode(t)
	conn := dial(t, node.addr)
	reader := bufio.NewReader(conn)
	check := func() *http.Response {
		fmt.Fprint(conn, "HEAD /v1/check/api HTTP/1.1\r\nHost: localhost\r\n\r\n")
		res, err := http.ReadResponse(reader, &http.Request{Method: http.MethodHead})
		testutil.Must(t, err)
		testutil.Equal(t, "the status", res.StatusCode, http.StatusOK)
		return res
	}
	testutil.Equal(t, "a running node closes the connection", check().Close, false)

	node.server.lingerTime = time.Hour
	ctx, cancel := context.WithCancel(t.Context())
	var stopped sync.WaitGroup
	defer stopped.Wait()
	defer cancel()
	stopped.Go(func() { node.server.Shutdown(ctx) })
	testutil.Eventually(t, "the node refuses connections", func() bool {
		other, err := net.Dial("tcp", node.addr)
		if err == nil {
			other.Close()
		}
		return err != nil
	})
	testutil.Equal(t, "a stopping node closes the connection", check().Close, true)
}

func TestACheckOfSeveralPoliciesBillsOnlyWhatPasses(t *testing.T) {
	node := newTestNode(t)
	node.addPolicies(`{name: site, limits: [{rate: 50, per: 24h}], headers: [x-ratelimit]}
---
{name: quota, limits: [{algorithm: fixed_window, rate: 100, per: month, keep: 1}], check: {key: [header:X-User]}}
---
{name: team/search, limits: [{rate: 3, per: 1h}], check: {key: [header:X-Team]}}`)
	const path = "/v1/check/site,quota,team/search"
	var r response
	for range 30 {
		r = node.get(path, "X-User: ann", "X-Team: red")
	}
	wantResponse(t, r, http.StatusTooManyRequests)
	testutil.Contains(t, "RateLimit", r.Header.Get("RateLimit"),
		`"default";r=20;`, `, "quota/default";r=96;`, `, "team/search/default";r=0;`)
	wantHeader(t, r, "X-RateLimit-Limit", "3")
	wantHeader(t, r, "X-RateLimit-Remaining", "0")
	wantHeader(t, r, "Retry-After", "1200")

	r = node.get(path, "X-User: ann")
	wantResponse(t, r, http.StatusForbidden, "no key")
	wantHeader(t, r, "RateLimit", "")
	wantResponse(t, node.get("/v1/check/quota,missing", "X-User: ann"), http.StatusNotFound)
	wantResponse(t, node.get("/v1/check/quota,quota", "X-User: ann"), http.StatusBadRequest)
	wantResponse(t, node.get("/v1/check/quota,2,3,4,5,6,7,8,9", "X-User: ann"), http.StatusBadRequest)
	testutil.Equal(t, "the attempts left", node.remaining("site:anonymous", "127.0.0.1"), 19)
	testutil.Equal(t, "the quota left", node.remaining("quota", "ann"), 97)
}

func TestADecisionTellsClientsTheRuleForOutages(t *testing.T) {
	node := newTestNode(t)
	node.addPolicies(`{name: web, limits: [{rate: 9, per: 1h}], on_unavailable: open, on_unavailable_for: 10m}
---
{name: login, limits: [{rate: 9, per: 1h}]}`)
	wantResponse(t, node.put("/v1/policies/web/overrides", `{"key":"vip","action":"allow"}`), http.StatusCreated)
	for _, key := range []string{"ann", "vip"} {
		r := node.post("/v1/take", `{"policy":"web","key":"`+key+`"}`)
		wantFields(t, r, http.StatusOK, `{"on_unavailable":"open","on_unavailable_for_ms":600000}`)
	}
	wantWithout(t, node.post("/v1/take", `{"policy":"login","key":"ann"}`), "on_unavailable")
}

func TestTheResetCanBeAUnixTime(t *testing.T) {
	node := newTestNode(t)
	node.addPolicies(`{name: web, limits: [{rate: 1, per: 1h}], headers: [x-ratelimit-unix]}`)
	before := time.Now().Add(time.Hour).Unix()
	r := node.post("/v1/take", `{"policy":"web","key":"a"}`, api.HeaderHeaders+": true")
	tightest := decodeInto[api.Decision](t, r).Tightest
	testutil.Between(t, "reset_at", tightest.ResetAt, before+1, time.Now().Add(time.Hour).Unix()+1)
	testutil.Equal(t, "reset_seconds", tightest.ResetSeconds, 3600)
	testutil.Equal(t, "the header", decodeInto[api.Decision](t, r).Headers["X-RateLimit-Reset"], fmt.Sprint(tightest.ResetAt))
}

func TestAProxyThatHangsUpDuringACheckIsNotBilled(t *testing.T) {
	node := newTestNode(t)
	node.addPolicies(`{name: quota, limits: [{algorithm: fixed_window, rate: 100, per: month, keep: 1}]}`)
	ctx, hangUp := context.WithCancel(t.Context())
	defer hangUp()
	node.onSubmit(func(shard uint32, p *limiter.Proposal) {
		hangUp()
		node.Node.Submit(shard, p)
	})
	wantResponse(t, node.serve(httptest.NewRequestWithContext(ctx, "GET", "/v1/check/quota", nil)), 499)
	testutil.Equal(t, "the quota left", node.remaining("quota:anonymous", "192.0.2.1"), 100)
}

// lossyEntryPoint applies every batch, but loses every other answer, beginning with the first.
type lossyEntryPoint struct {
	EntryPoint
	calls atomic.Int64
}

func (e *lossyEntryPoint) Do(ctx context.Context, who adapter.Identity, b *wire.Batch,
	o limiter.Options) ([]byte, error) {
	reply, err := e.EntryPoint.Do(ctx, who, b, o)
	if e.calls.Add(1)%2 == 1 {
		return nil, api.NewProblem(api.OutcomeUnknown, "the answer was lost")
	}
	return reply, err
}

func TestACheckWithAnUnknownOutcomeIsRefundedOnce(t *testing.T) {
	node := newTestNode(t)
	node.addPolicies(`{name: paid, limits: [{algorithm: fixed_window, rate: 9, per: month, keep: 1}],
  check: {key: [header:X-User]}}`)
	wantResponse(t, node.get("/v1/check/paid", "X-User: ann"), http.StatusOK)
	lossy := &lossyEntryPoint{EntryPoint: node.handler.entryPoint}
	node.handler.entryPoint = lossy
	wantResponse(t, node.get("/v1/check/paid", "X-User: ann"), http.StatusServiceUnavailable)
	testutil.Eventually(t, "both operations were sent twice", func() bool { return lossy.calls.Load() == 4 })
	wantResponse(t, node.get("/v1/usage?policy=paid"), http.StatusOK, `"used":1,`)
}
