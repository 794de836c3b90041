package httpapi

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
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
		rec := node.postFrom(tt.address, "/v1/take", api.MediaJSON, body, tt.headers...)
		if rec.Code != 200 || strings.Contains(rec.Body.String(), `"duplicate":true`) != tt.known {
			t.Errorf("%s, %d tokens: want duplicate=%v, got %s", tt.address, len(tt.headers), tt.known, rec.Body)
		}
	}
}

func TestABatchCantPretendToBeFromAnotherCaller(t *testing.T) {
	node := newTestNode(t)
	take := func(address string, caller uint64) *wire.Reply {
		b := &wire.Batch{Caller: caller}
		b.Add(wire.Op{Kind: wire.Take, Policy: b.Ref("api"), Key: "k", Cost: 1, RequestID: "id"})
		rec := node.postFrom(address, "/v1/take/batch", api.MediaBatch, string(wire.AppendBatch(nil, b)))
		reply, err := wire.DecodeReply(rec.Body.Bytes())
		if err != nil {
			t.Fatal(rec.Body, err)
		}
		return reply
	}
	take("192.0.2.1:1", 0)
	var res wire.Result
	if _, err := take("192.0.2.2:1", api.Hash("192.0.2.1")).Next(&res); err != nil || res.Duplicate {
		t.Errorf("another caller's request id was found: %+v, %v", res, err)
	}
}

func TestEachOperationOfABatchIsChecked(t *testing.T) {
	node := newAuthNode(t)
	tenant := node.createToken("tenant", api.RoleTake, "team")
	got := node.post("/v1/take/batch", `{"requests":[{"policy":"other/api","key":"k"},{"policy":"team/api","key":"k"},
		{"policy":"none/api","key":"k"},{"limits":[{"rate":1,"per":"1s"}],"key":"k"}]}`, tenant)
	if got.StatusCode != 200 || strings.Count(got.body, `"forbidden"`) != 3 || strings.Count(got.body, `"allowed":true`) != 1 {
		t.Errorf("got %s %s, want 1 take allowed and 3 forbidden", got.Status, got.body)
	}
	wantProblem(t, node.post("/v1/take/batch",
		`{"atomic":true,"requests":[{"policy":"team/api","key":"k"},{"policy":"other/api","key":"k"}]}`, tenant),
		api.Forbidden, "request 1")

	b := &wire.Batch{}
	for _, kind := range []wire.Kind{wire.Take, wire.Reset} {
		for _, policy := range []string{"team/api", "other/api"} {
			b.Add(wire.Op{Kind: kind, Policy: b.Ref(policy), Key: "k", Cost: 1})
		}
	}
	got = node.do("POST", "/v1/take/batch", string(wire.AppendBatch(nil, b)), "Content-Type: "+api.MediaBatch, tenant)
	rep, err := wire.DecodeReply([]byte(got.body))
	if err != nil {
		t.Fatal(got.Status, err)
	}
	for i, want := range []api.Code{"", api.Forbidden, api.Forbidden, api.Forbidden} {
		var res wire.Result
		if _, err := rep.Next(&res); err != nil || res.Code != want {
			t.Errorf("operation %d: %+v, %v; want %q", i, res, err, want)
		}
	}
}

func TestATenantSeesOnlyItsPolicies(t *testing.T) {
	feed, registry := NewFeed(), prometheus.NewRegistry()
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
		all, some := node.do("GET", path, "", rootAuth).body, node.do("GET", path, "", tenant).body
		if !strings.Contains(all, "team/api") || !strings.Contains(all, "other/api") {
			t.Errorf("%s with the root token: got %s, want both policies", path, all)
		}
		if !strings.Contains(some, "team/api") || strings.Contains(some, "other/api") || strings.Contains(some, "n7") {
			t.Errorf("%s as a tenant: got %s, want only team/api", path, some)
		}
	}
}

func TestClientsSeeOnlyWhereTheLeadersAre(t *testing.T) {
	n1 := "n1"
	node := newAuthNode(t, func(c *Config) {
		c.Cluster = func() api.Cluster {
			return api.Cluster{
				Nodes: []api.ClusterNode{{
					ID: n1, HTTP: "http://n1", Reachable: true, Raft: "secret",
					Version: "secret", Warnings: []string{"secret"}, Problem: "secret",
				}},
				Shards:  []api.ShardStatus{{Leader: &n1, Term: 2, Members: []api.MemberStatus{{ID: "secret"}}}},
				Waiting: []api.MemberRequest{{ID: "secret"}}, Enforcement: "secret",
			}
		}
	})
	for who, token := range map[string]string{
		"root": rootAuth, "read": node.createToken("reader", api.RoleRead),
		"take": node.createToken("taker", api.RoleTake), "tenant": node.createToken("tenant", api.RoleAdmin, "team"),
	} {
		secrets := 7
		if who == "take" || who == "tenant" {
			secrets = 0
		}
		got := node.do("GET", "/v1/cluster", "", token).body
		if strings.Count(got, "secret") != secrets ||
			!strings.Contains(got, "http://n1") || !strings.Contains(got, `"leader":"n1","term":2`) {
			t.Errorf("%s sees %s, want the leaders and %d secrets", who, got, secrets)
		}
	}
}

// Both lists have the same revision.
func TestATenantsPolicyListIgnoresTheFullListsETag(t *testing.T) {
	node := newAuthNode(t)
	tenant := node.createToken("tenant", api.RoleRead, "team")
	tag := "If-None-Match: " + node.do("GET", "/v1/policies", "", rootAuth).Header.Get("ETag")
	wantResponse(t, node.do("GET", "/v1/policies", "", rootAuth, tag), http.StatusNotModified)
	wantResponse(t, node.do("GET", "/v1/policies", "", tenant, tag), 200)
}
