package httpapi

import (
	"net/url"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const overridesPath = "/v1/policies/api/overrides"

func TestEditOverrides(t *testing.T) {
	node := newTestNode(t)
	patch := func(body string, headers ...string) response {
		return node.do("PATCH", overridesPath+"?force=true", body, append(headers, jsonType)...)
	}
	const puts = `"put":[{"network":"::ffff:10.0.0.0/104","action":"allow"},{"network":"10.0.0.1","limits":[{"rate":0}]},
		{"key":"k","limits":[{"rate":5,"per":"1s"}]}]`
	first := patch(`{` + puts + `,"reason":"import"}`)
	wantFields(t, first, 200, `{"created":3,"updated":0,"unchanged":0,"deleted":0}`)
	again := patch(`{` + puts + `,"delete":[{"key":"none"}]}`)
	wantFields(t, again, 200, `{"created":0,"unchanged":4}`)
	wantHeader(t, again, "ETag", first.Header.Get("ETag"))
	wantResponse(t, node.get("/v1/policies/api/revisions"), 200, `"overrides-edited"`, `"set":3`, `"reason":"import"`)
	wantFields(t, node.post("/v1/take", `{"policy":"api","key":"10.0.0.2"}`), 200, `{"source":"override"}`)
	wantFields(t, node.post("/v1/explain", `{"policy":"api","key":"10.0.0.1"}`), 200,
		`{"passes":false,"override":{"key":"","network":"10.0.0.1/32","action":"deny"}}`)

	after := decodeInto[api.OverrideList](t, node.get(overridesPath+"?limit=2")).After
	wantFields(t, node.get(overridesPath+"?after="+url.QueryEscape(after)), 200,
		`{"overrides":[{"network":"10.0.0.1/32"}]}`)

	const good = `{"key":"new","action":"deny"}`
	wantProblem(t, patch(`{"put":[`+good+`]}`, `If-Match: "1"`), api.RevisionConflict, "")
	for bad, want := range map[string]string{
		`{"key":"x","action":"block"}`:                           "put[1].action",
		`{"key":"x","network":"10.0.0.0/8","action":"deny"}`:     "not both",
		`{"key":"x","action":"allow","limits":[{"rate":0}]}`:     "not both",
		`{"key":"x","limits":[{"rate":0},{"rate":1,"per":"?"}]}`: "put[1].limits[1].per",
		`{"network":"10.1.2.3/8","action":"deny"}`:               "write 10.0.0.0/8",
	} {
		wantProblem(t, patch(`{"put":[`+good+`,`+bad+`]}`), api.InvalidPolicy, want)
	}
	tooMany := `{"delete":[{"key":"k"}],"put":[` + strings.Repeat(`{},`, api.MaxOverrideEdit-1) + good + `]}`
	for body, want := range map[string]string{
		`{"put":[` + good + `],"delete":[{"key":"new"}]}`:               "twice",
		`{"delete":[{"network":"10.0.0.1"},{"network":"10.0.0.1/32"}]}`: "twice",
		`{"delete":[{"network":"x"}]}`:                                  "delete[0]: invalid network",
		tooMany:                                                         "10001 changes",
	} {
		wantProblem(t, patch(body), api.InvalidRequest, want)
	}
	wantHeader(t, node.get(overridesPath), "ETag", first.Header.Get("ETag"))

	wantFields(t, patch(`{"put":[{"key":"k","limits":[{"rate":0}]}],
		"delete":[{"network":"10.0.0.1"}]}`), 200, `{"updated":1,"deleted":1}`)
	wantProblem(t, node.do("DELETE", overridesPath+"?key=10.0.0.0/8", ""), api.NotFound, "?network=")
	wantResponse(t, node.do("DELETE", overridesPath+"?network=10.0.0.0/8", ""), 204)
	wantFields(t, node.get(overridesPath), 200, `{"total":1,"overrides":[{"key":"k","action":"deny"}]}`)
}

func TestAListOfOverridesCanBeFiltered(t *testing.T) {
	node := newTestNode(t)
	const puts = `{"put":[{"key":"{Acme}:a","action":"allow"},{"key":"{acme}:b","action":"deny"},
		{"key":"other","action":"deny"},{"key":"{acme}*","action":"ban"}]}`
	wantFields(t, node.do("PATCH", overridesPath+"?force=true", puts, jsonType), 200, `{"created":4}`)
	for query, want := range map[string]string{
		"action=deny":               "other {acme}:b",
		"action=ban":                "{acme}*",
		"contains=ACME":             "{Acme}:a {acme}:b {acme}*",
		"contains=acme&action=deny": "{acme}:b",
	} {
		list := decodeInto[api.OverrideList](t, node.get(overridesPath+"?"+query))
		var keys []string
		for _, o := range append(list.Overrides, list.Bans...) {
			keys = append(keys, o.Key)
		}
		if got := strings.Join(keys, " "); got != want || list.Total != 3 {
			t.Errorf("%s: got %q of %d, want %q of 3", query, got, list.Total, want)
		}
	}
	wantProblem(t, node.get(overridesPath+"?action=block"), api.InvalidRequest, "action must be")
}

func TestAListingSelectsTargetsByTheirPermanentLayers(t *testing.T) {
	node := newTestNode(t)
	node.edit("PUT  "+withPlans+"}", "")
	for _, fields := range []string{
		`"key":"sold","plan":"pro"`, `"key":"filed","plan":"pro","from_file":true`, `"key":"banned","action":"ban"`,
		`"key":"filedban","action":"ban","from_file":true`, `"key":"deal","limits":[{"name":"a","rate":7}]`,
		`"key":"exempt","action":"allow"`, `"key":"exempt","action":"deny","ttl":"1h"`,
	} {
		testutil.Between(t, fields, node.edit("PUT /overrides {"+fields+"}", "").StatusCode, 200, 201)
	}
	for layers, want := range map[string]string{
		"file": " filed filedban", "allow,contract": " deal exempt", "deny": "",
	} {
		list, got := decodeInto[api.OverrideList](t, node.get("/v1/policies/p/overrides?layers="+layers)), ""
		for _, o := range append(list.Overrides, list.Bans...) {
			got += " " + o.Key
		}
		testutil.Equal(t, layers, got, want)
	}
	node.edit("DELETE /overrides?key=filed ", "")
	node.edit(`PUT /overrides {"key":"exempt","plan":"pro"}`, "")
	left := decodeInto[api.OverrideList](t, node.get("/v1/policies/p/overrides?layers=file,allow"))
	testutil.Equal(t, "overrides after their layers have ended", len(left.Overrides), 0)
	wantProblem(t, node.get("/v1/policies/p/overrides?layers=file,"), api.InvalidRequest, "each item of layers")
}
