package httpapi

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter/fairshare"
	"github.com/rlstore/rlstore/observe/events"
)

// Each caller has its own request ids, so a duplicate shows that two requests had the same caller.
func TestACallerIsATokenOrAnAddress(t *testing.T) {
	node := newTestNode(t)
	a, b := node.createToken("a", api.RoleTake), node.createToken("b", api.RoleTake)
	const body = `{"policy":"api","key":"k","request_id":"id"}`
	for _, tt := range []struct {
		address string
		headers []string
		known   bool
	}{
		{"192.0.2.1:1", nil, false},
		{"192.0.2.1:2", nil, true},
		{"[::ffff:192.0.2.1]:1", nil, true},
		{"192.0.2.2:1", nil, false},
		{"192.0.2.1:1", []string{a}, false},
		{"192.0.2.2:1", []string{a}, true},
		{"192.0.2.1:1", []string{b}, false},
		{"[2001:db8:0:1::1]:1", nil, false},
		{"[2001:db8:0:1:2:3:4:5]:1", nil, true},
		{"[2001:db8:0:2::1]:1", nil, false},
	} {
		r := node.postFrom(tt.address, "/v1/take", body, append(tt.headers, jsonType)...)
		testutil.Equal(t, fmt.Sprint(tt.address, tt.headers), decodeInto[api.Decision](t, r).Duplicate, tt.known)
	}
}

func TestABatchCantPretendToBeFromAnotherCaller(t *testing.T) {
	node := newTestNode(t)
	b := &wire.Batch{CallerID: wire.CallerID(api.Caller{Address: "192.0.2.1"})}
	b.Add(wire.Op{Kind: wire.Take, PolicyIndex: b.AddPolicy("api"), Key: "k", Cost: 1, RequestID: "id"})
	for _, address := range []string{"192.0.2.1:1", "192.0.2.2:1"} {
		r := node.postFrom(address, "/v1/take/batch", string(wire.AppendBatch(nil, b)), binaryType)
		testutil.Equal(t, "a duplicate from "+address, binaryResults(t, r)[0].Duplicate, false)
	}
}

func TestEachOperationOfABatchIsChecked(t *testing.T) {
	node := newAuthNode(t)
	tenant := node.createToken("tenant", api.RoleTake, "team")
	got := node.post("/v1/take/batch", `{"requests":[{"policy":"other/api","key":"k"},{"policy":"team/api","key":"k"},
		{"policy":"none/api","key":"k"},{"limits":[{"rate":1,"per":"1s"}],"key":"k"}]}`, tenant)
	testutil.Equal(t, "the results", outcomes(t, got), "forbidden allowed forbidden forbidden")
	wantProblem(t, node.post("/v1/take/batch",
		`{"atomic":true,"requests":[{"policy":"team/api","key":"k"},{"policy":"other/api","key":"k"}]}`, tenant),
		api.Forbidden, "request 1")

	b := &wire.Batch{}
	for _, kind := range []wire.Kind{wire.Take, wire.Reset} {
		for _, policy := range []string{"team/api", "other/api"} {
			b.Add(wire.Op{Kind: kind, PolicyIndex: b.AddPolicy(policy), Key: "k", Cost: 1})
		}
	}
	results := binaryResults(t, node.do("POST", "/v1/take/batch", string(wire.AppendBatch(nil, b)), binaryType, tenant))
	for i, want := range []api.Code{"", api.Forbidden, api.Forbidden, api.Forbidden} {
		testutil.Equal(t, fmt.Sprint("operation ", i), results[i].Code, want)
	}
}

func TestATenantSeesOnlyItsPolicies(t *testing.T) {
	feed, registry := events.NewFeed(), prometheus.NewRegistry()
	takes := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "takes"}, []string{"policy"})
	registry.MustRegister(takes)
	node := newAuthNode(t, func(c *Config) { c.Events, c.Metrics = feed, registry })
	tenant := node.createToken("tenant", api.RoleRead, "team")
	for _, policy := range []string{"team/api", "other/api"} {
		node.post("/v1/take", fmt.Sprintf(`{"policy":%q,"key":"of-%s"}`, policy, policy), rootAuth)
		takes.WithLabelValues(policy).Inc()
		feed.Add(api.Event{Type: api.EventPolicy, Policy: policy, Change: "edited"})
	}
	feed.Add(api.Event{Type: api.EventMember, Node: "n7"})
	for _, path := range []string{"/v1/policies", "/v1/top?by=taken", "/v1/events?follow=false", "/metrics"} {
		wantResponse(t, node.get(path, rootAuth), 200, "team/api", "other/api")
		wantResponse(t, node.get(path, tenant), 200, "team/api")
		wantWithout(t, node.get(path, tenant), "other/api", "n7")
	}
}

// writeRequests are requests that change the catalog, members, leaders or buckets, except takes.
var writeRequests = []struct{ method, path, body, media string }{
	{"POST", "/v1/tokens", `{"name":"mine","role":"admin"}`, jsonType},
	{"PUT", "/v1/policies/api", `{"limits":[{"rate":1,"per":"1s"}]}`, jsonType},
	{"PUT", "/v1/policies/api/overrides", `{"key":"k","limits":[{"rate":1,"per":"1s"}]}`, jsonType},
	{"PUT", "/v1/cluster/enforcement", `{"enforcement":"off"}`, jsonType},
	{"POST", "/v1/cluster/members", `{"id":"n4"}`, jsonType},
	{"POST", "/v1/cluster/shards/1/transfer", `{}`, jsonType},
	{"POST", "/v1/node/drain", `{}`, jsonType},
	{"POST", "/v1/reset", `{"policy":"api","key":"k"}`, jsonType},
	{"POST", "/v1/take/batch", binaryBatch(wire.Op{Kind: wire.Reset, Key: "k"}), binaryType},
}

func TestARestartedNodeChangesNothingForARevokedToken(t *testing.T) {
	node := newTestNode(t)
	boss := node.createToken("boss", api.RoleAdmin)
	node.setAuth(true)
	old := node.CatalogView()
	node.do("DELETE", "/v1/tokens/boss", "", boss)
	node.set(func() { node.staleView = old })
	for _, c := range writeRequests {
		got := node.do(c.method, c.path, c.body, boss, c.media)
		if got.StatusCode != 401 && got.StatusCode != 503 {
			t.Errorf("%s %s: got %s %s, want 401 or 503", c.method, c.path, got.Status, got.body)
		}
	}
	wantProblem(t, node.get("/v1/snapshot", boss), api.NoLeader, "")
}

// slowBody calls arrived before the body is read.
type slowBody struct {
	io.Reader
	arrived func()
}

func (b slowBody) Read(p []byte) (int, error) { b.arrived(); return b.Reader.Read(p) }

func TestAChangeNeedsATokenIfAuthIsEnabledWhileItArrives(t *testing.T) {
	node := newTestNode(t)
	for _, c := range writeRequests {
		node.setAuth(false)
		r := httptest.NewRequest(c.method, c.path, slowBody{strings.NewReader(c.body), func() { node.setAuth(true) }})
		testutil.Equal(t, c.method+" "+c.path, node.serve(r, c.media).StatusCode, http.StatusUnauthorized)
	}
}

func TestStalledRequestsDoNotBlockOtherCallers(t *testing.T) {
	node := newTestNode(t)
	stalled, end := io.Pipe()
	defer end.Close()
	for range 4200 {
		go node.serve(httptest.NewRequest("POST", "/v1/take", stalled), jsonType) // from 192.0.2.1
	}
	take := func(host int) response {
		return node.postFrom(fmt.Sprintf("192.0.2.%d:1", host), "/v1/take", `{"policy":"api","key":"k"}`, jsonType)
	}
	testutil.Eventually(t, "the attacker has used up its share", func() bool {
		return node.memory.Used() >= fairshare.TotalBytes/2
	})
	wantProblem(t, take(1), api.TooManyRequests, "memory")
	top := node.get("/v1/top")
	wantFields(t, top, 200, `{"callers":[{"address":"192.0.2.1"}]}`)
	wantWithout(t, top, `"rejected":0`)
	for i := range 100 {
		wantResponse(t, take(2+i), 200)
	}
}
