package httpapi

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
)

func TestMalformedJSONIsRejectedWithAReason(t *testing.T) {
	node := newTestNode(t)
	for _, tc := range []struct{ name, body, detail string }{
		{"empty body", "", "empty"},
		{"blank body", " \n ", "empty"},
		{"not JSON", "hello", "invalid JSON"},
		{"cut short", `{"policy":"api"`, "invalid JSON"},
		{"trailing data", `{"policy":"api","key":"k"} {}`, "invalid JSON"},
		{"trailing junk", `{"policy":"api","key":"k"}]`, "invalid JSON"},
		{"an array", `[]`, "the body must be an object"},
		{"a string", `"x"`, "the body must be an object"},
		{"a number", `1`, "the body must be an object"},
		{"null", `null`, "the body can't be null"},
		{"unknown field", `{"policy":"api","key":"k","kost":1}`, "unknown field kost"},
		{"unknown field with an escape", `{"policy":"api","key":"k","k\u006fst":1}`, "kost"},
		{"field in another case", `{"policy":"api","Key":"k"}`, "unknown field Key"},
		{"field twice", `{"policy":"api","key":"k","key":"l"}`, "duplicate field key"},
		{"field twice with an escape", `{"policy":"api","key":"k","k\u0065y":"l"}`, "duplicate field key"},
		{"null policy", `{"policy":null,"key":"k"}`, "policy can't be null"},
		{"null key", `{"policy":"api","key":null}`, "key can't be null"},
		{"null cost", `{"policy":"api","key":"k","cost":null}`, "cost can't be null"},
		{"null limits", `{"limits":null,"key":"k"}`, "limits can't be null"},
		{"key of the wrong type", `{"policy":"api","key":7}`, "key must be a string"},
		{"policy of the wrong type", `{"policy":["api"],"key":"k"}`, "policy must be a string"},
		{"cost of the wrong type", `{"policy":"api","key":"k","cost":"1"}`, "cost must be a whole number"},
		{"cost true", `{"policy":"api","key":"k","cost":true}`, "cost must be a whole number"},
		{"cost with a fraction", `{"policy":"api","key":"k","cost":1.5}`, "cost must be a whole number"},
		{"cost with a tiny fraction", `{"policy":"api","key":"k","cost":1.00000000000000000001}`, "cost must be a whole number"},
		{"cost with a huge exponent", `{"policy":"api","key":"k","cost":1e999999999}`, "below 2^63"},
		{"cost with a leading zero", `{"policy":"api","key":"k","cost":08}`, "write 8 instead of 08"},
		{"cost beyond 64 bits", `{"policy":"api","key":"k","cost":99999999999999999999}`, "below 2^63"},
		{"broken UTF-8", "{\"policy\":\"api\",\"key\":\"a\xff\"}", "invalid UTF-8"},
		{"half a surrogate pair", `{"policy":"api","key":"a\ud800b"}`, "surrogate"},
		{"the other half", `{"policy":"api","key":"\udc00"}`, "surrogate"},
		{"two first halves", `{"policy":"api","key":"\ud800\ud800"}`, "surrogate"},
		{"a wait in quotes", `{"policy":"api","key":"k","max_wait_ms":"1"}`, "max_wait_ms must be a whole number"},
		{"deeply nested arrays", strings.Repeat("[", 20_000), "invalid JSON"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			wantProblem(t, node.post("/v1/take", tc.body), api.InvalidRequest, tc.detail)
		})
	}
}

// The bound includes garbage, so it is higher than what a node charges for a body.
func TestHostileBodiesNeedBoundedMemory(t *testing.T) {
	node := newTestNode(t)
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
			t.Run(name+path, func(t *testing.T) {
				wantResponse(t, node.sendHostile(t, "POST", path, body), http.StatusBadRequest)
			})
		}
	}
	list := fill(`{"limits":[`, `1,`, `1]}`)
	for _, route := range routesWithBodies() {
		t.Run(route.Name, func(t *testing.T) { node.sendHostile(t, route.Method, route.Path, list) })
	}
}

// sendHostile sends a large JSON body, and checks how much memory the node allocates for it.
func (node *testNode) sendHostile(t *testing.T, method, path, body string) response {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	r := node.serve(httptest.NewRequest(method, path, strings.NewReader(body)), jsonType)
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; used > 12*api.MaxBody {
		t.Errorf("allocated %d MiB, want at most %d", used>>20, 12*api.MaxBody>>20)
	}
	return r
}

// routesWithBodies returns the routes that may read JSON, with their paths filled in.
func routesWithBodies() (routes []Route) {
	id := strings.Repeat("0", 31) + "1"
	fillIn := strings.NewReplacer("{name}", "api",
		"reservations/{id}", "reservations/rsv_"+id, "permits/{id}", "permits/pmt_"+id, "{id}", "1")
	for _, r := range boundedRoutes {
		if r.Method == "POST" || r.Method == "PUT" {
			r.Path = fillIn.Replace(r.Path)
			routes = append(routes, r)
		}
	}
	return routes
}
