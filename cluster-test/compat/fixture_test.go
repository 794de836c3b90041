//go:build check

package compat

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// policies are so slow that no token comes back during a test, unless one of their windows of 52 weeks ends.
var policies = map[string]string{
	"api": `{"limits": [{"name": "calls", "rate": 1, "per": "8760h", "burst": 10, "unit": "calls", "warn_at": "80%"}],
		"on_unavailable": "local", "on_unavailable_for": "1m", "headers": ["x-ratelimit"], "max_keys": 1000,
		"anonymous": {"limits": [{"rate": 1, "per": "8760h", "burst": 3}]}}`,
	"windows": `{"time_zone": "Europe/Berlin", "limits": [{"algorithm": "fixed_window", "rate": 100, "per": "8736h"},
		{"algorithm": "sliding_window", "rate": 1000, "per": "8736h"}]}`,
	"shop/pooled": `{"limits": [{"rate": 1, "per": "8760h", "burst": 10}],
		"pool": [{"rate": 1, "per": "8760h", "burst": 50}]}`,
	"jobs": `{"limits": [{"algorithm": "concurrency", "max": 2}]}`,
	"monthly": `{"limits": [{"algorithm": "fixed_window", "rate": 5, "per": "month"}], "enforcement": "shadow",
		"mode": "auto", "lease_ttl": "9s", "hot_keys": ["hot"]}`,
	"soft": `{"limits": [{"rate": 1, "per": "1s"}], "mode": "soft", "sync_interval": "2s"}`,
}

// buckets are the keys that fill charges, as JSON fields.
var buckets = []struct {
	key  string
	cost int
}{
	{`"policy": "api", "key": "alice"`, 3},
	{`"policy": "api", "key": "bob"`, 10},
	{`"policy": "api", "key": "vip:1"`, 40},
	{`"policy": "api", "key": "trial"`, 15},
	{`"policy": "api", "key": "alice", "anonymous": true`, 1},
	{`"policy": "windows", "key": "alice"`, 60},
	{`"policy": "shop/pooled", "key": "alice"`, 4},
	{`"policy": "shop/pooled", "key": "bob"`, 5},
}

const (
	reservedKey = `"policy": "api", "key": "carol"`
	permitKey   = `"policy": "jobs", "key": "alice"`
)

// fixture has the ids and secrets that a node has given to fill.
type fixture struct{ reservation, permit, token, revokedToken any }

// fill stores some of everything in a node.
func fill(t *testing.T, n *process.Node) (f fixture) {
	mustCall(t, n, "PUT /v1/policies/api?reason=first", `{"limits": [{"rate": 1, "per": "8760h", "burst": 5}]}`)
	for name, document := range policies {
		mustForce(t, n, "PUT /v1/policies/"+name, document)
	}
	for _, override := range []string{
		`{"key": "vip:*", "limits": [{"name": "calls", "rate": 1, "per": "8760h", "burst": 100}], "reason": "paid"}`,
		`{"key": "trial", "limits": [{"name": "calls", "rate": 1, "per": "8760h", "burst": 20}], "ttl": "24h"}`,
	} {
		mustForce(t, n, "PUT /v1/policies/api/overrides", override)
	}
	for _, b := range buckets {
		answer := mustCall(t, n, "POST /v1/take", fmt.Sprintf(`{%s, "cost": %d}`, b.key, b.cost))
		testutil.Equal(t, "the take of "+b.key+" is allowed", answer["allowed"], true)
	}
	f.reservation = mustCall(t, n, "POST /v1/reservations", `{`+reservedKey+`, "cost": 6, "ttl": "1h"}`)["reservation_id"]
	f.permit = mustCall(t, n, "POST /v1/permits", `{`+permitKey+`, "ttl": "1h"}`)["permit_id"]
	f.token = mustCall(t, n, "POST /v1/tokens",
		`{"name": "shop", "role": "read", "namespaces": ["shop"], "ttl": "24h"}`)["token"]
	f.revokedToken = mustCall(t, n, "POST /v1/tokens", `{"name": "revoked", "role": "admin"}`)["token"]
	mustCall(t, n, "DELETE /v1/tokens/revoked", "")
	mustCall(t, n, "PUT /v1/cluster/settings", `{"bucket_memory": "77MiB"}`)
	return f
}

// readData returns the policies with their overrides and history, and the counts.
func readData(t *testing.T, n *process.Node) (facts []string) {
	for name := range policies {
		for _, part := range []string{"", "/overrides", "/revisions"} {
			facts = append(facts, read(t, n, "GET /v1/policies/"+name+part, "")...)
		}
	}
	keys := []string{reservedKey, permitKey}
	for _, b := range buckets {
		keys = append(keys, b.key)
	}
	for _, key := range keys {
		facts = append(facts, read(t, n, "POST /v1/peek", "{"+key+"}")...)
	}
	return facts
}

// readSettings returns the access tokens and the cluster's settings.
func readSettings(t *testing.T, n *process.Node) []string {
	return append(read(t, n, "GET /v1/tokens", ""), read(t, n, "GET /v1/cluster/settings", "")...)
}

var (
	// changesOverTime matches the paths of values that differ from one read to the next.
	changesOverTime = regexp.MustCompile(`_ms$|\.commit\.`)
	// changedByRestore matches the facts about current revisions, because a restore adds one.
	changedByRestore = regexp.MustCompile(`: \.(policy_)?revision = `)
)

// read returns one fact for each value in an answer, such as "GET /v1/tokens : .tokens[shop].role = read".
func read(t *testing.T, n *process.Node, route, body string) (facts []string) {
	var walk func(path string, value any)
	walk = func(path string, value any) {
		switch value := value.(type) {
		case map[string]any:
			for name, child := range value {
				walk(path+"."+name, child)
			}
		case []any:
			for i, child := range value {
				item, _ := child.(map[string]any) // a later version may put more items before this one
				walk(fmt.Sprintf("%s[%v]", path, cmp.Or[any](item["name"], item["key"], item["revision"], i)), child)
			}
		default:
			if changesOverTime.MatchString(path) {
				value = "any"
			}
			facts = append(facts, fmt.Sprintf("%s %s: %s = %v", route, body, path, value))
		}
	}
	walk("", mustCall(t, n, route, body))
	return facts
}

func (f fixture) checkTokens(t *testing.T, n *process.Node) {
	t.Helper()
	status := func(token any, policy string) int {
		code, _ := call(t, n, token, "GET /v1/policies/"+policy, "")
		return code
	}
	testutil.Equal(t, "the status with a token", status(f.token, "shop/pooled"), http.StatusOK)
	testutil.Equal(t, "the status outside its namespace", status(f.token, "api"), http.StatusForbidden)
	testutil.Equal(t, "the status with a revoked token", status(f.revokedToken, "api"), http.StatusUnauthorized)
}

// checkHolds settles the reservation and releases the permit.
func (f fixture) checkHolds(t *testing.T, n *process.Node) {
	t.Helper()
	mustCall(t, n, fmt.Sprint("POST /v1/reservations/", f.reservation, "/commit"), `{"cost": 2}`)
	mustCall(t, n, fmt.Sprint("POST /v1/permits/", f.permit, "/release"), "")
	for key, want := range map[string]string{reservedKey: "8", permitKey: "2"} {
		left := mustCall(t, n, "POST /v1/peek", "{"+key+"}")["remaining"]
		testutil.Equal(t, "what is left of "+key, fmt.Sprint(left), want)
	}
}

// call sends a request to a route such as "GET /v1/tokens". It uses no types of this version, so that it also sees
// fields that they have lost.
func call(t *testing.T, n *process.Node, token any, route, body string) (status int, answer map[string]any) {
	t.Helper()
	method, path, _ := strings.Cut(route, " ")
	req, err := http.NewRequestWithContext(t.Context(), method, n.URL()+path, strings.NewReader(body))
	testutil.Must(t, err)
	req.Header.Set("Authorization", fmt.Sprint("Bearer ", token))
	req.Header.Set("Content-Type", "application/json")
	res, err := process.HTTPClient.Do(req)
	testutil.Must(t, err)
	defer res.Body.Close()
	if res.StatusCode != http.StatusNoContent {
		decoder := json.NewDecoder(res.Body)
		decoder.UseNumber()
		testutil.Must(t, decoder.Decode(&answer))
	}
	return res.StatusCode, answer
}

// mustForce forces an edit only if the node asks for that, because releases before 0.16.0 lack the parameter.
func mustForce(t *testing.T, n *process.Node, route, body string) {
	t.Helper()
	status, answer := call(t, n, rootToken, route, body)
	if status/100 == 2 {
		return
	}
	if answer["code"] == "needs-force" {
		route += "?force=true"
	}
	mustCall(t, n, route, body)
}

// mustCall repeats a request that was not applied for lack of a leader, as happens when the machine stalls.
func mustCall(t *testing.T, n *process.Node, route, body string) map[string]any {
	t.Helper()
	var status int
	var answer map[string]any
	testutil.EventuallyOK(t, route+" reaches a leader", func() error {
		status, answer = call(t, n, rootToken, route, body)
		if status == http.StatusServiceUnavailable && answer["outcome"] == "not_applied" {
			return fmt.Errorf("%v", answer)
		}
		return nil
	})
	if status/100 != 2 {
		t.Fatalf("%s %s: status %d: %v", route, body, status, answer)
	}
	return answer
}
