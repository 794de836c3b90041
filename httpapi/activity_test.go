package httpapi

import (
	"context"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTopRanksKeysAndCallers(t *testing.T) {
	node := newTestNode(t)
	for range 2 {
		node.post("/v1/take", `{"policy":"two","key":"k","cost":6}`)
	}
	node.post("/v1/take", `{"policy":"two","key":"l","cost":7}`)
	rate := regexp.MustCompile(`"takes_per_second":[\d.]+,`) // depends on the machine's speed
	top := func(query string) string { return rate.ReplaceAllString(string(node.get("/v1/top"+query).body), "") }
	wantJSON(t, top(""), `{"by":"denied","window_ms":120000,"one_in":1,
		"keys":[{"policy":"two","key":"k","taken":6,"denied":1,"error_bound":0}],
		"callers":[{"address":"127.0.0.1","denied":1,"rejected":0}],"nodes":["n1"],"missing":["n2"]}`)
	wantJSON(t, top("?by=taken&n=1&node=local"), `{"by":"taken","window_ms":120000,"one_in":1,
		"keys":[{"policy":"two","key":"l","taken":7,"denied":0,"error_bound":0}],
		"callers":[{"address":"127.0.0.1","denied":1,"rejected":0}],"nodes":["n1"],"missing":[]}`)
}

func TestTopRanksWithinAPolicyThatTheCallerMaySee(t *testing.T) {
	node := newAuthNode(t)
	tenant := node.createToken("tenant", api.RoleWrite, "team")
	node.post("/v1/take", `{"policy":"two","key":"heavy","cost":6}`, rootAuth)
	node.post("/v1/take", `{"policy":"team/api","key":"k"}`, tenant)
	for query, token := range map[string]string{
		"&policy=team/api": rootAuth, "&policy=team/api&node=local": rootAuth, "": tenant, "&node=local": tenant,
	} {
		top := decodeInto[api.Top](t, node.get("/v1/top?by=taken&n=1"+query, token))
		if len(top.Keys) != 1 || top.Keys[0].Key != "k" {
			t.Errorf("%q: got %+v, want the key k", query, top.Keys)
		}
	}
	wantProblem(t, node.get("/v1/top?policy=two", tenant), api.Forbidden, "namespaces")
}

func TestATenantSeesNoOtherCallers(t *testing.T) {
	node := newAuthNode(t)
	tenant := node.createToken("tenant", api.RoleWrite, "team")
	for _, token := range []string{rootAuth, tenant} {
		node.post("/v1/take", `{"policy":"team/api","key":"k"}`, token)
	}
	for token, want := range map[string]int{rootAuth: 2, tenant: 1} {
		top := decodeInto[api.Top](t, node.get("/v1/top", token))
		isTenant := func(c api.TopCaller) bool { return c.Token == "tenant" }
		if len(top.Callers) != want || !slices.ContainsFunc(top.Callers, isTenant) {
			t.Errorf("the callers are %+v, want %d", top.Callers, want)
		}
	}
}

func TestInvalidActivityQueriesAreRejected(t *testing.T) {
	node := newTestNode(t)
	for target, detail := range map[string]string{
		"top?by=cost":               "by must be",
		"top?by=denied&by=taken":    "by is set 2 times",
		"top?n=0":                   "n must be 1 to",
		"top?n=1001":                "n must be 1 to",
		"top?n=x":                   "n must be 1 to",
		"top?n=1&n=2":               "n is set 2 times",
		"top?node=n1":               "node must be local",
		"top?node=local&node=local": "node is set 2 times",
		"traffic?policy=a&policy=b": "policy is set 2 times",
		"denials?policy=a&policy=b": "policy is set 2 times",
		"denials?key=a&key=b":       "key is set 2 times",
		"denials?key=":              "key is empty",
		"denials?policy=":           "policy is empty",
		"denials?since=":            "since is empty",
		"top?policy=":               "policy is empty",
		"traffic?policy":            "policy is empty",
		"denials?since=yesterday":   "invalid since",
		"denials?since=-1h":         "invalid since",
		"denials?until=2026-01-02":  "invalid until",
		"denials?limit=0":           "limit must be 1 to",
		"denials?limit=1000000":     "limit must be 1 to",
	} {
		t.Run(target, func(t *testing.T) { wantProblem(t, node.get("/v1/"+target), api.InvalidRequest, detail) })
	}
}

// denialSpy sends each denial query to a channel.
type denialSpy struct {
	Activity
	queries chan<- api.DenialQuery
}

func (s denialSpy) Denials(_ context.Context, q api.DenialQuery, _ []string) api.DenialList {
	s.queries <- q
	return api.DenialList{}
}

func TestDenialQueriesAcceptDurationsAndTimes(t *testing.T) {
	queries := make(chan api.DenialQuery, 1)
	node := newTestNode(t, func(c *Config) { c.Activity = denialSpy{queries: queries} })
	wantResponse(t, node.get("/v1/denials?policy=api&key=k&since=2h&until=2026-01-02T02:04:05Z"), 200)
	now := node.handler.Now()
	testutil.Equal(t, "the query", <-queries, api.DenialQuery{
		Policy: "api", Key: "k", Since: now.Add(-2 * time.Hour), Until: now.Add(-time.Hour), Limit: defaultDenials,
	})
}

func TestDenialQueriesAcceptOnlyABareTag(t *testing.T) {
	queries := make(chan api.DenialQuery, 4)
	node := newTestNode(t, func(c *Config) { c.Activity = denialSpy{queries: queries} })
	wantResponse(t, node.get("/v1/denials?tag=acme"), 200)
	testutil.Equal(t, "the tag", (<-queries).Tag, "acme")
	for _, tag := range []string{"", "a*", "{acme}"} {
		wantResponse(t, node.get("/v1/denials?tag="+tag), 400)
	}
}

func TestTrafficHasTotalsOnlyOnRequest(t *testing.T) {
	node := newTestNode(t)
	node.post("/v1/take", `{"policy":"two","key":"k"}`)
	for query, want := range map[string]bool{"": false, "?include=latency": false, "?include=totals": true} {
		_, has := decodeInto[api.Traffic](t, node.get("/v1/traffic"+query)).Totals["two"]
		testutil.Equal(t, "a total in the response to "+query, has, want)
	}
}
