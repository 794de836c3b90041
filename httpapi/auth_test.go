package httpapi

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rlstore/rlstore/access"
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
)

const teamPolicies = `
name: team/api
limits: [{rate: 100, per: 1s}]
---
name: other/api
limits: [{rate: 100, per: 1s}]
`

const root = "Authorization: Bearer rls_root"

// newAuthWorld returns a node with a root token, so auth is on. It has the policies team/api and
// other/api.
func newAuthWorld(t testing.TB, change ...func(*Config)) *world {
	hash := access.Hash("rls_root")
	w := newWorld(t, append(change, func(c *Config) { c.RootToken = &hash })...)
	w.setAuth(true)
	w.more(teamPolicies)
	return w
}

// token creates a token and returns its header.
func (w *world) token(name string, role api.Role, namespaces ...string) string {
	w.t.Helper()
	secret := access.NewSecret()
	hash := access.Hash(secret)
	if _, err := w.ChangeCatalog(w.t.Context(), catalogfsm.Command{PutToken: &catalogfsm.PutToken{
		Token: catalogfsm.Token{Hash: hash[:], Token: api.Token{Name: name, Role: role, Namespaces: namespaces}},
		TTL:   api.Duration(time.Hour),
	}}, false); err != nil {
		w.t.Fatal(err)
	}
	return "Authorization: Bearer " + secret
}

func (w *world) setAuth(enabled bool) {
	w.t.Helper()
	if _, err := w.ChangeCatalog(w.t.Context(), catalogfsm.Command{SetAuth: &catalogfsm.SetAuth{Enabled: enabled}}, false); err != nil {
		w.t.Fatal(err)
	}
}

// enough lists the tokens that are enough for each role of a route.
var enough = map[api.Role][]api.Role{
	api.RoleNone:       api.Roles,
	api.RoleTakeOrRead: {api.RoleTake, api.RoleRead, api.RoleWrite, api.RoleAdmin},
	api.RoleMetrics:    {api.RoleMetrics, api.RoleRead, api.RoleWrite, api.RoleAdmin},
	api.RoleTake:       {api.RoleTake, api.RoleWrite, api.RoleAdmin},
	api.RoleRead:       {api.RoleRead, api.RoleWrite, api.RoleAdmin},
	api.RoleWrite:      {api.RoleWrite, api.RoleAdmin},
	api.RoleAdmin:      {api.RoleAdmin},
}

// withoutPolicy lists routes for tokens with namespaces whose requests name no policy. Other tests
// check what the lists among them contain.
var withoutPolicy = []string{
	"policy-list", "top", "events", "metrics", "cluster", "openapi",
	"reservation-commit", "reservation-cancel", "reservation-renew", "permit-renew", "permit-release",
}

// request sends a valid request about a policy.
func (w *world) request(r api.Route, policy string, headers ...string) response {
	w.t.Helper()
	path := strings.NewReplacer(api.PolicyName, policy, "{name}", "nobody", "{id}", "1").Replace(r.Path)
	body := fmt.Sprintf(`{"policy":%q,"key":"k"}`, policy)
	switch r.Name {
	case "events":
		path += "?follow=false"
	case "traffic", "denials":
		path += "?policy=" + policy
	case "take-batch":
		body = `{"requests":[` + body + `]}`
	case "policy-post":
		body = fmt.Sprintf(`{"name":%q,"limits":[{"rate":1,"per":"1s"}]}`, policy)
	}
	return w.do(r.Method, path, body, append(headers, "Content-Type: application/json")...)
}

func TestEveryRouteChecksTheToken(t *testing.T) {
	w := newAuthWorld(t)
	expired := w.token("expired", api.RoleAdmin)
	w.set(func() { w.stamp += uint64(time.Hour) })
	w.more("name: later\nlimits: [{rate: 1, per: 1s}]") // moves the catalog's time
	tokens := map[api.Role]string{}
	for _, role := range api.Roles {
		tokens[role] = w.token(string(role), role)
	}
	tenant := w.token("tenant", api.RoleAdmin, "team", "team2")

	for _, r := range api.Routes {
		want := func(who string, got response, code int) {
			t.Helper()
			refused := got.StatusCode == http.StatusUnauthorized || got.StatusCode == http.StatusForbidden
			if code == 0 && refused || code != 0 && got.StatusCode != code {
				t.Errorf("%s with %s: %s %s", r.Name, who, got.Status, got.body)
			}
		}
		if enough[r.Role] == nil {
			t.Errorf("%s has no role", r.Name)
		}
		missing := http.StatusUnauthorized
		if r.Role == api.RoleNone {
			missing = 0
		}
		want("no token", w.request(r, "api"), missing)
		want("an unknown token", w.request(r, "api", "Authorization: Bearer "+access.NewSecret()), missing)
		want("a password", w.request(r, "api", "Authorization: Basic cm9vdDpyb290"), missing)
		want("two tokens", w.request(r, "api", root, root), missing)
		want("an expired token", w.request(r, "api", expired), missing)
		want("the root token", w.request(r, "api", root), 0)
		for _, role := range api.Roles {
			code := 0
			if !slices.Contains(enough[r.Role], role) {
				code = http.StatusForbidden
			}
			got := w.request(r, "api", tokens[role])
			want("the role "+string(role), got, code)
			if code != 0 && !strings.Contains(got.body, "needs the role "+string(r.Role)) {
				t.Errorf("%s: the error does not name the role: %s", r.Name, got.body)
			}
		}

		if r.Role == api.RoleNone {
			continue
		}
		inside := w.request(r, "team/api", tenant)
		if !r.Tenants {
			want("namespaces", inside, http.StatusForbidden)
			continue
		}
		want("namespaces", inside, 0)
		if slices.Contains(withoutPolicy, r.Name) {
			continue
		}
		exists, missingPolicy := w.request(r, "other/api", tenant), w.request(r, "other/nil", tenant)
		if !strings.Contains(exists.body, `"status":403`) || anonymous(exists.body) != anonymous(missingPolicy.body) || exists.StatusCode != missingPolicy.StatusCode {
			t.Errorf("%s outside of the namespaces: %s %s; if there is no such policy: %s %s",
				r.Name, exists.Status, exists.body, missingPolicy.Status, missingPolicy.body)
		}
		if got := w.request(r, "api", tenant); !strings.Contains(got.body, `"status":403`) {
			t.Errorf("%s for a policy without a namespace: %s", r.Name, got.body)
		}
	}
}

var perRequest = regexp.MustCompile(`"(instance|request_id)":"[^"]*"`)

// anonymous removes from a problem what always differs.
func anonymous(body string) string { return perRequest.ReplaceAllString(body, "") }

func TestEachOperationOfABatchIsChecked(t *testing.T) {
	w := newAuthWorld(t)
	tenant := w.token("tenant", api.RoleTake, "team")
	got := w.post("/v1/take/batch", `{"requests":[{"policy":"other/api","key":"k"},{"policy":"team/api","key":"k"},
		{"policy":"none/api","key":"k"},{"limits":[{"rate":1,"per":"1s"}],"key":"k"}]}`, tenant)
	if got.StatusCode != 200 || strings.Count(got.body, `"forbidden"`) != 3 || strings.Count(got.body, `"allowed":true`) != 1 {
		t.Errorf("%s %s", got.Status, got.body)
	}
	wantProblem(t, w.post("/v1/take/batch", `{"atomic":true,"requests":[{"policy":"team/api","key":"k"},{"policy":"other/api","key":"k"}]}`, tenant), api.Forbidden, "request 1")

	b := &api.Batch{}
	for _, kind := range []api.Kind{api.Take, api.Reset} {
		for _, policy := range []string{"team/api", "other/api"} {
			b.Add(api.Op{Kind: kind, Policy: b.Ref(policy), Key: "k", Cost: 1})
		}
	}
	got = w.do("POST", "/v1/take/batch", string(api.AppendBatch(nil, b)), "Content-Type: "+api.MediaBatch, tenant)
	rep, err := api.DecodeReply([]byte(got.body))
	if err != nil {
		t.Fatal(got.Status, err)
	}
	for i, want := range []api.Code{"", api.Forbidden, api.Forbidden, api.Forbidden} {
		var res api.Result
		if _, err := rep.Next(&res); err != nil || res.Code != want {
			t.Errorf("operation %d: %+v, %v; want %q", i, res, err, want)
		}
	}
}

func TestATenantSeesOnlyItsPolicies(t *testing.T) {
	feed, registry := NewFeed(), prometheus.NewRegistry()
	takes := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "takes"}, []string{"policy"})
	registry.MustRegister(takes)
	w := newAuthWorld(t, func(c *Config) { c.Events, c.Metrics = feed, registry })
	tenant := w.token("tenant", api.RoleRead, "team")
	for _, policy := range []string{"team/api", "other/api"} {
		w.post("/v1/take", fmt.Sprintf(`{"policy":%q,"key":"of-%s"}`, policy, policy), root)
		takes.WithLabelValues(policy).Inc()
		feed.Add(api.Event{Type: api.EventPolicy, Policy: policy, Change: "edited"})
	}
	feed.Add(api.Event{Type: api.EventMember, Node: "n7"})
	for _, path := range []string{"/v1/policies", "/v1/top?by=taken", "/v1/events?follow=false", "/metrics"} {
		all, some := w.do("GET", path, "", root).body, w.do("GET", path, "", tenant).body
		if !strings.Contains(all, "team/api") || !strings.Contains(all, "other/api") {
			t.Errorf("%s with the root token: %s", path, all)
		}
		if !strings.Contains(some, "team/api") || strings.Contains(some, "other/api") || strings.Contains(some, "n7") {
			t.Errorf("%s: %s", path, some)
		}
	}
}

func TestClientsSeeOnlyWhereTheLeadersAre(t *testing.T) {
	n1 := "n1"
	w := newAuthWorld(t, func(c *Config) {
		c.Cluster = func() api.Cluster {
			return api.Cluster{
				Nodes: []api.ClusterNode{{
					ID: n1, HTTP: "http://n1", Reachable: true, Raft: "secret", Version: "secret", Warnings: []string{"secret"}, Problem: "secret",
				}},
				Shards:  []api.ShardStatus{{Leader: &n1, Term: 2, Members: []api.MemberStatus{{ID: "secret"}}}},
				Waiting: []api.MemberRequest{{ID: "secret"}}, Enforcement: "secret",
			}
		}
	})
	for who, token := range map[string]string{
		"root": root, "read": w.token("reader", api.RoleRead), "take": w.token("taker", api.RoleTake), "tenant": w.token("tenant", api.RoleAdmin, "team"),
	} {
		secrets := 7
		if who == "take" || who == "tenant" {
			secrets = 0
		}
		got := w.do("GET", "/v1/cluster", "", token).body
		if strings.Count(got, "secret") != secrets || !strings.Contains(got, "http://n1") || !strings.Contains(got, `"leader":"n1","term":2`) {
			t.Errorf("%s sees %s", who, got)
		}
	}
}

// Both lists have the same revision.
func TestATenantsListOfPoliciesDoesNotMatchTheETagOfAnother(t *testing.T) {
	w := newAuthWorld(t)
	tenant := w.token("tenant", api.RoleRead, "team")
	tag := "If-None-Match: " + w.do("GET", "/v1/policies", "", root).Header.Get("ETag")
	if got := w.do("GET", "/v1/policies", "", root, tag); got.StatusCode != http.StatusNotModified {
		t.Errorf("the same list: %s", got.Status)
	}
	if got := w.do("GET", "/v1/policies", "", tenant, tag); got.StatusCode != 200 {
		t.Errorf("another list: %s", got.Status)
	}
}

func TestAStreamOfEventsIsOneRejectedRequest(t *testing.T) {
	feed := NewFeed()
	w := newWorld(t, func(c *Config) { c.Events = feed })
	ended := make(chan string)
	go func() { ended <- w.do("GET", "/v1/events?past", "").body }()
	for i := range 3 {
		for testutil.ToFloat64(w.service.metrics.streams) == 0 {
			time.Sleep(time.Millisecond)
		}
		feed.Add(api.Event{Type: api.EventMember, Node: fmt.Sprint(i)})
	}
	feed.Close()
	<-ended
	if list := w.service.rejections.recent(); len(list) != 1 || list[0].Requests != 1 {
		t.Errorf("%+v", list)
	}
}

func TestAStreamOfEventsEndsWithItsToken(t *testing.T) {
	feed := NewFeed()
	w := newAuthWorld(t, func(c *Config) { c.Events = feed })
	reader := w.token("reader", api.RoleRead)
	ended := make(chan string)
	go func() { ended <- w.do("GET", "/v1/events?past", "", reader).body }()
	for testutil.ToFloat64(w.service.metrics.streams) == 0 {
		time.Sleep(time.Millisecond)
	}
	if got := w.do("DELETE", "/v1/tokens/reader", "", root); got.StatusCode != http.StatusNoContent {
		t.Fatal(got.Status, got.body)
	}
	feed.Add(api.Event{Type: api.EventMember, Node: "secret"})
	if body := <-ended; strings.Contains(body, "secret") {
		t.Errorf("after the token was revoked: %s", body)
	}
}

func TestTokensAreCountedBeforeAuthIsEnabled(t *testing.T) {
	w := newWorld(t)
	w.more(teamPolicies)
	taker, tenant, admin := w.token("taker", api.RoleTake), w.token("tenant", api.RoleTake, "team"), w.token("boss", api.RoleAdmin)
	for _, h := range []string{"X-A: b", taker, tenant, admin, "Authorization: Bearer rls_wrong"} {
		for range 2 {
			if got := w.post("/v1/take", `{"policy":"other/api","key":"k"}`, h); got.StatusCode != 200 {
				t.Fatal(got.Status, got.body)
			}
		}
	}
	w.do("GET", "/v1/policies", "", taker)
	got := w.do("GET", "/v1/auth", "", admin).body
	for _, want := range []string{
		`"enabled":false`,
		`{"address":"127.0.0.1","needs":"take","reason":"no token","requests":2,`,
		`{"address":"127.0.0.1","needs":"take","reason":"unknown token","requests":2,`,
		`{"token":"tenant","address":"127.0.0.1","needs":"take","reason":"outside its namespaces","requests":2,`,
		`{"token":"taker","address":"127.0.0.1","needs":"read","reason":"role take","requests":1,`,
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%s does not contain %s", got, want)
		}
	}
	if strings.Count(got, `"needs"`) != 4 {
		t.Errorf("somebody else is in %s", got)
	}

	wantProblem(t, w.do("PUT", "/v1/auth", `{"enabled":true}`, "Content-Type: application/json"), api.Unauthorized, "token create")
	wantProblem(t, w.do("PUT", "/v1/auth", `{"enabled":true}`, "Content-Type: application/json", taker), api.Forbidden, "admin")
	if got := w.do("PUT", "/v1/auth", `{"enabled":true}`, "Content-Type: application/json", admin); got.StatusCode != 200 {
		t.Fatal(got.Status, got.body)
	}
	wantProblem(t, w.do("GET", "/v1/policies", ""), api.Unauthorized, "role read")
	for _, name := range []string{"taker", "tenant", "boss"} {
		w.do("DELETE", "/v1/tokens/"+name, "", admin)
	}
	wantProblem(t, w.do("GET", "/v1/policies", ""), api.Unauthorized, "") // even without any token left
}

func TestRejectedCallersAreBounded(t *testing.T) {
	now := time.Unix(1e9, 0)
	r := newRejections(func() time.Time { return now })
	for i := range 2 * maxRejections {
		r.add(&caller{address: fmt.Sprint(i), route: noRoute, rejectReason: "no token"})
	}
	if list := r.recent(); len(list) != maxRejections || list[0].Address != fmt.Sprint(2*maxRejections-1) {
		t.Errorf("%d callers, starting with %+v", len(list), list[0])
	}
	now = now.Add(rejectionsFor)
	if list := r.recent(); len(list) != 0 {
		t.Errorf("after an hour: %+v", list)
	}
}

func TestAuthCannotBeDisabledWithARootToken(t *testing.T) {
	w := newAuthWorld(t)
	json := "Content-Type: application/json"
	wantProblem(t, w.do("PUT", "/v1/auth", `{"enabled":false}`, json, root), api.Conflict, "--root-token-file")
	if got := w.do("GET", "/v1/auth", "", root); !strings.Contains(got.body, `"enabled":true,"root_token":true`) {
		t.Error(got.body)
	}
}

func TestANodeWithoutAClusterSaysSo(t *testing.T) {
	w := newWorld(t, func(c *Config) { c.Cluster = func() api.Cluster { return api.Cluster{NodeID: "n1"} } })
	w.set(func() { w.old = catalogfsm.New().View() })
	wantProblem(t, w.do("GET", "/v1/policies", ""), api.NoLeader, "n1 is not in a cluster yet; 'rlstore status' says why")
}

// A node that has just started may not know a new token yet.
func TestANodeWithoutTheCurrentCatalogDoesNotJudgeTokens(t *testing.T) {
	w := newAuthWorld(t)
	known := w.token("known", api.RoleAdmin)
	w.set(func() { w.old = w.catalog.View() })
	wantProblem(t, w.do("GET", "/v1/cluster", "", "Authorization: Bearer rls_new"), api.NoLeader, "does not know all policies and tokens yet")
	wantProblem(t, w.do("GET", "/v1/cluster", ""), api.Unauthorized, "")
	if got := w.do("GET", "/v1/cluster", "", known); got.StatusCode != 200 {
		t.Error(got.Status, got.body)
	}
}

// aReset is a binary batch.
var aReset = func() string {
	b := &api.Batch{}
	b.Add(api.Op{Kind: api.Reset, Policy: b.Ref("api"), Key: "k"})
	return string(api.AppendBatch(nil, b))
}()

// changes are requests that change the catalog, members, leaders or buckets, except takes.
var changes = []struct{ method, path, body string }{
	{"POST", "/v1/tokens", `{"name":"mine","role":"admin"}`},
	{"PUT", "/v1/policies/api", `{"limits":[{"rate":1,"per":"1s"}]}`},
	{"PUT", "/v1/policies/api/overrides", `{"key":"k","limits":[{"rate":1,"per":"1s"}]}`},
	{"PUT", "/v1/cluster/enforcement", `{"enforcement":"off"}`},
	{"POST", "/v1/cluster/members", `{"id":"n4"}`},
	{"POST", "/v1/cluster/shards/1/transfer", `{}`},
	{"POST", "/v1/node/drain", `{}`},
	{"POST", "/v1/reset", `{"policy":"api","key":"k"}`},
	{"POST", "/v1/take/batch", aReset},
}

func TestARestartedNodeChangesNothingForARevokedToken(t *testing.T) {
	w := newWorld(t)
	boss := w.token("boss", api.RoleAdmin)
	w.setAuth(true)
	old := w.Catalog()
	w.do("DELETE", "/v1/tokens/boss", "", boss)
	w.set(func() { w.old = old })
	for _, c := range changes {
		if got := w.do(c.method, c.path, c.body, boss, "Content-Type: "+mediaOf(c.body)); got.StatusCode != 401 && got.StatusCode != 503 {
			t.Errorf("%s %s: %s %s", c.method, c.path, got.Status, got.body)
		}
	}
	wantProblem(t, w.do("GET", "/v1/snapshot", "", boss), api.NoLeader, "")
}

func mediaOf(body string) string {
	if body == aReset {
		return api.MediaBatch
	}
	return api.MediaJSON
}

// slowBody calls arrived before the body is read.
type slowBody struct {
	io.Reader
	arrived func()
}

func (b slowBody) Read(p []byte) (int, error) { b.arrived(); return b.Reader.Read(p) }

func TestAChangeNeedsATokenIfAuthIsEnabledWhileItArrives(t *testing.T) {
	w := newWorld(t)
	for _, c := range changes {
		w.setAuth(false)
		r := httptest.NewRequest(c.method, c.path, slowBody{strings.NewReader(c.body), func() { w.setAuth(true) }})
		r.Header.Set("Content-Type", mediaOf(c.body))
		rec := httptest.NewRecorder()
		w.service.ServeHTTP(rec, r)
		if rec.Code != http.StatusUnauthorized {
			t.Errorf("%s %s: %d %s", c.method, c.path, rec.Code, rec.Body)
		}
	}
}

func TestTheAuthorIsTheToken(t *testing.T) {
	w := newAuthWorld(t)
	w.do("PUT", "/v1/policies/p", `{"limits":[{"rate":1,"per":"1s"}]}`, "Content-Type: application/json", "X-Rlstore-Author: somebody else", w.token("ann", api.RoleWrite))
	if got := w.do("GET", "/v1/policies/p/revisions", "", root); !strings.Contains(got.body, `"author":"ann"`) {
		t.Error(got.body)
	}
}

func TestOtherWebsitesCannotChangeAnything(t *testing.T) {
	w := newWorld(t)
	for _, r := range api.Routes {
		if r.Method == http.MethodGet {
			continue
		}
		for _, header := range []string{"Sec-Fetch-Site: cross-site", "Sec-Fetch-Site: same-site", "Origin: https://evil.example", "Origin: null"} {
			wantProblem(t, w.request(r, "api", header), api.Forbidden, "web page of another site")
		}
	}
	if got := w.post("/v1/take", `{"policy":"api","key":"k"}`, "Sec-Fetch-Site: same-origin", "Origin: "+w.server.URL); got.StatusCode != 200 {
		t.Error(got.Status, got.body)
	}
}

// For the browser, such a page is of the same site, because its host name now stands for 127.0.0.1.
func TestDNSRebindingDoesNotReachALoopbackAddress(t *testing.T) {
	w := newWorld(t)
	admin := w.token("boss", api.RoleAdmin)
	send := func(r api.Route, host, auth string) int {
		req, err := http.NewRequest(r.Method, w.server.URL+strings.NewReplacer(api.PolicyName, "api", "{name}", "x", "{id}", "1").Replace(r.Path)+"?wrong", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Host = host
		req.Header.Set("Sec-Fetch-Site", "same-origin")
		req.Header.Set("Origin", "http://"+host)
		if name, value, ok := strings.Cut(auth, ": "); ok {
			req.Header.Set(name, value)
		}
		resp, err := w.server.Client().Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		return resp.StatusCode
	}
	for _, r := range api.Routes {
		if r.Role == api.RoleNone {
			continue
		}
		for host, want := range map[string]int{
			"evil.example:8101": 403, "localhost.evil.example": 403, "127.0.0.1.evil.example": 403,
			"localhost:8101": 400, "LOCALHOST": 400, "127.0.0.1:8101": 400, "[::1]:8101": 400, "[::1]": 400,
		} {
			if got := send(r, host, ""); got != want { // 400 is for the query
				t.Errorf("%s with the host %s: %d, want %d", r.Name, host, got, want)
			}
		}
		if got := send(r, "evil.example", "Authorization: Bearer rls_guess"); got != 403 {
			t.Errorf("%s with an invalid token: %d", r.Name, got)
		}
		if got := send(r, "rlstore.internal", admin); got != 400 {
			t.Errorf("%s with a valid token: %d", r.Name, got)
		}
	}

	// A container has another address.
	r := httptest.NewRequest("POST", "http://evil.example:8101/v1/tokens", strings.NewReader(`{"name":"x","role":"admin"}`))
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Origin", "http://evil.example:8101")
	rec := httptest.NewRecorder()
	if w.service.ServeHTTP(rec, r); rec.Code != http.StatusForbidden {
		t.Errorf("a change in a container: %d %s", rec.Code, rec.Body)
	}

	w.setAuth(true)
	if got := send(api.Routes[0], "rl.example.com", "Authorization: Bearer rls_expired"); got != 401 {
		t.Errorf("behind a local proxy, with an invalid token: %d", got)
	}
}

func TestTheAuditLogHasEveryChange(t *testing.T) {
	var log bytes.Buffer
	w := newAuthWorld(t, func(c *Config) { c.Audit = NewAuditLog(&log, c.Registerer, c.Logger) })
	ann := w.token("ann", api.RoleAdmin)
	limits := `"limits":[{"rate":1,"per":"1s"}]`
	for _, tc := range []struct{ method, path, body, want string }{
		{"PUT", "/v1/policies/p?reason=new", `{` + limits + `}`, `"action":"policy-put","policy":"p","reason":"new","result":"done"`},
		{"POST", "/v1/policies", `{"name":"q",` + limits + `}`, `"action":"policy-post","policy":"q","result":"done"`},
		{"POST", "/v1/policies/q/revert", `{"revision":9}`, `"action":"policy-revert","policy":"q","result":"done"`},
		{"PUT", "/v1/policies/p/overrides", `{"key":"vip","reason":"pays",` + limits + `}`, `"action":"override-put","policy":"p","override":"vip","reason":"pays","result":"done"`},
		{"DELETE", "/v1/policies/p/overrides?key=vip", "", `"action":"override-delete","policy":"p","override":"vip","result":"done"`},
		{"DELETE", "/v1/policies/p", "", `"action":"policy-delete","policy":"p","result":"done"`},
		{"DELETE", "/v1/policies/p", "", `"action":"policy-delete","policy":"p","result":"not_applied","error":"there is no policy p"`},
		{"PUT", "/v1/cluster/settings", `{"bucket_memory":"2GiB"}`, `"action":"settings-put","bucket_memory":"2GiB","result":"done"`},
		{"PUT", "/v1/cluster/enforcement", `{"enforcement":"shadow"}`, `"action":"enforcement-put","enforcement":"shadow","result":"done"`},
		{"POST", "/v1/tokens", `{"name":"ci","role":"take"}`, `"action":"token-create","token":"ci","result":"done"`},
		{"DELETE", "/v1/tokens/ci", "", `"action":"token-revoke","token":"ci","result":"done"`},
		{"PUT", "/v1/snapshot", "", `"action":"snapshot-restore","snapshot":"restored","result":"done"`},
		{"PUT", "/v1/auth", `{"enabled":true}`, `"action":"auth-put","auth":"enabled","result":"done"`},
		{"POST", "/v1/cluster/members", `{"id":"n9","raft":"h:1","http":"http://h:2"}`, `"action":"member-add","member":"n9","result":`},
		{"DELETE", "/v1/cluster/members/n9", "", `"action":"member-remove","member":"n9","result":`},
	} {
		log.Reset()
		media := api.MediaJSON
		if tc.path == "/v1/snapshot" {
			media = api.MediaSnapshot
		}
		got := w.do(tc.method, tc.path, tc.body, ann, "Content-Type: "+media)
		line := log.String()
		if !strings.HasPrefix(line, `{"time":"2026-01-02T03:04:05Z","by":"ann","address":"127.0.0.1",`+tc.want) ||
			!strings.HasSuffix(line, `"request_id":"`+got.Header.Get("X-Request-Id")+"\"}\n") || strings.Count(line, "\n") != 1 {
			t.Errorf("%s %s: %s, and the log has %s; want %s", tc.method, tc.path, got.Status, line, tc.want)
		}
	}
	log.Reset()
	w.post("/v1/take", `{"policy":"api","key":"k"}`, ann)
	w.do("GET", "/v1/policies", "", ann)
	if log.Len() > 0 {
		t.Errorf("nothing has changed, but the log has %s", &log)
	}
	w.set(func() { w.changeErr = api.NewProblem(api.OutcomeUnknown, "not confirmed") })
	w.do("DELETE", "/v1/policies/api", "", ann)
	if !strings.Contains(log.String(), `"result":"unknown","error":"not confirmed"`) {
		t.Errorf("after an unknown outcome, the log has %s", &log)
	}
}

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, errors.New("no space left on device") }

func TestAFailureOfTheAuditLogIsVisible(t *testing.T) {
	w := newWorld(t, func(c *Config) { c.Audit = NewAuditLog(fullDisk{}, c.Registerer, c.Logger) })
	w.do("DELETE", "/v1/policies/api", "")
	if n := testutil.ToFloat64(w.service.Audit.errors); n != 1 {
		t.Errorf("rlstore_audit_errors_total is %v", n)
	}
}
