package rlhttp_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// The policy p is the request's own. Its key is "{a}k".
var headerCases = []struct {
	name, own string
	also      []api.Budget
	costs     map[string]int64
	takes     int
	want      string // of the last take; see summarize
}{
	{
		name: "the user runs out before the organization", own: `limits: [{name: day, rate: 5, per: 24h}]`,
		also: []api.Budget{{Policy: "org", Key: "{a}"}}, takes: 4,
		want: `"day";r=1;t=69120, "month";r=99996;t=2678400 | 5 1 69120`,
	},
	{
		name: "budgets have limits with the same name", own: `limits: [{name: day, rate: 5, per: 24h}]`,
		also: []api.Budget{{Policy: "team", Key: "{a}t"}, {Policy: "p", Key: "{a}other"}}, takes: 1,
		want: `"day";r=4;t=17280, "team/day";r=1;t=43200, "p#2/day";r=4;t=17280 | 2 1 43200`,
	},
	{
		name: "two budgets deny", own: `limits: [{name: day, rate: 2, per: 1h}]`,
		also: []api.Budget{{Policy: "team", Key: "{a}t"}}, takes: 3,
		want: `"day";r=0;t=1800, "team/day";r=0;t=43200 | 2 0 43200 | 43200 day team/day`,
	},
	{
		name: "a further budget is in shadow mode", own: `limits: [{name: day, rate: 5, per: 24h}]`,
		also: []api.Budget{{Policy: "trial", Key: "{a}"}}, takes: 2,
		want: `"day";r=3;t=34560, "new";r=1;t=0 | 5 3 34560`,
	},
	{
		name: "shadow mode, at the last token", own: `enforcement: shadow, limits: [{name: day, rate: 1, per: 24h}]`, takes: 1,
		want: `"day";r=1;t=0 | 1 1 0`,
	},
	{
		name: "a shadow limit", takes: 2,
		own:  `limits: [{name: day, rate: 5, per: 24h}, {name: new, rate: 1, per: 24h, enforcement: shadow}]`,
		want: `"day";r=3;t=34560 | 5 3 34560`,
	},
	{
		name: "overage", takes: 2,
		own:  `limits: [{name: month, ` + monthly + `, rate: 1, keep: 1, overage: true}, {name: day, rate: 5, per: 24h}]`,
		want: `"day";r=3;t=34560 | 5 3 34560`,
	},
	{
		name: "only overage, after credits", takes: 1,
		own:  `limits: [{name: month, ` + monthly + `, rate: 0, keep: 1, credits: true, overage: true}]`,
		want: ``,
	},
	{
		name: "no credits", own: `limits: [{name: month, ` + monthly + `, rate: 0, credits: true}]`, takes: 1,
		want: `"month";r=0;t=60 | 0 0 60 | 60 month`,
	},
	{
		name: "a closed limit that the take doesn't need", own: withClosedLimit, costs: map[string]int64{"images": 0}, takes: 1,
		want: `"day";r=4;t=17280 | 5 4 17280`,
	},
	{
		name: "a closed limit denies", own: withClosedLimit, takes: 1,
		want: `"day";r=5;t=0, "images";r=0;t=60 | 0 0 60 | 60 images`,
	},
	{
		name: "headroom", own: `limits: [{name: day, rate: 4, per: 24h, headroom: 50%}]`, takes: 3,
		want: `"day";r=0;t=21600 | 4 0 21600 | 21600 day`,
	},
	{
		name: "a block", own: `block_for: [1h], limits: [{name: minute, rate: 1, per: 1m}]`, takes: 3,
		want: `"minute";r=0;t=60, "(block)";r=0;t=3600 | 0 0 3600 | 3600 minute (block)`,
	},
	{
		name: "a denied key", takes: 1,
		own:  `limits: [{name: day, rate: 5, per: 24h}], overrides: [{key: "{a}k", action: deny}]`,
		want: `"day";r=5;t=0, "(deny)";r=0;t=60 | 0 0 60 | 60 (deny)`,
	},
}

const (
	monthly         = `algorithm: fixed_window, per: month`
	withClosedLimit = `limits: [{name: day, rate: 5, per: 24h}, {name: images, rate: 5, per: 24h}], ` +
		`plans: {free: [{name: images, rate: 0}]}, overrides: [{key: "{a}k", plan: free}]`
	otherPolicies = `
---
{name: org, limits: [{name: month, ` + monthly + `, rate: 1000000}]}
---
{name: team, limits: [{name: day, rate: 2, per: 24h}]}
---
{name: trial, enforcement: shadow, limits: [{name: new, rate: 1, per: 24h}]}`
)

func TestHeadersSayWhatTheNextRequestWillMeet(t *testing.T) {
	for _, tc := range headerCases {
		t.Run(tc.name, func(t *testing.T) {
			var opts []client.TakeOption
			for _, b := range tc.also {
				opts = append(opts, client.Also(b.Policy, b.Key))
			}
			if tc.costs != nil {
				opts = append(opts, client.Costs(tc.costs))
			}
			beforeLastTake := func() *rltest.Store {
				s := rltest.New(t, `{name: p, headers: [x-ratelimit], `+tc.own+`}`+otherPolicies,
					rltest.At(time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)))
				c := s.Client()
				_, err := c.Take(t.Context(), "org", "{a}", 900_000)
				testutil.Must(t, err)
				for range tc.takes - 1 {
					_, err := c.Take(t.Context(), "p", "{a}k", 1, opts...)
					testutil.Must(t, err)
				}
				return s
			}

			body, err := json.Marshal(api.TakeRequest{Policy: "p", Key: "{a}k", Also: tc.also, Costs: tc.costs})
			testutil.Must(t, err)
			node, take := httptest.NewRecorder(), httptest.NewRequest("POST", "/v1/take?deny_status=429", strings.NewReader(string(body)))
			take.Header.Set("Content-Type", "application/json")
			beforeLastTake().ServeHTTP(node, take)
			testutil.Equal(t, "the node's headers", summarize(node), tc.want)

			middleware := httptest.NewRecorder()
			rlhttp.New(beforeLastTake().Client(), "p", rlhttp.WithKey(func(*http.Request) string { return "{a}k" }),
				rlhttp.WithOptions(func(*http.Request) []client.TakeOption { return opts }),
			)(hello).ServeHTTP(middleware, httptest.NewRequest("GET", "/", nil))
			testutil.Equal(t, "the middleware's headers", summarize(middleware), tc.want)
			testutil.Equal(t, "the middleware's policies",
				strings.Join(rawHeader(middleware.Header(), "RateLimit-Policy"), ""), strings.Join(rawHeader(node.Header(), "RateLimit-Policy"), ""))
		})
	}
}

// summarize returns "RateLimit | the three X-RateLimit headers | Retry-After and the violated policies".
func summarize(w *httptest.ResponseRecorder) string {
	value := func(name string) string { return strings.Join(rawHeader(w.Header(), name), ", ") }
	var problem struct {
		Violated []string `json:"violated-policies"`
	}
	json.Unmarshal(w.Body.Bytes(), &problem) // an allowed request has no such body
	parts := []string{
		regexp.MustCompile(`;a=\d+;w=\d+`).ReplaceAllString(value("RateLimit"), ""),
		value("X-RateLimit-Limit") + " " + value("X-RateLimit-Remaining") + " " + value("X-RateLimit-Reset"),
		value("Retry-After") + " " + strings.Join(problem.Violated, " "),
	}
	return strings.TrimRight(strings.Join(parts, " | "), " |")
}
