package httpapi

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const (
	shopLimits = `"limits":[{"name":"burst","rate":10,"per":"1s","burst":20},
		{"name":"month","rate":100,"per":"month","keep":12}]`
	shopPlans = `"plans":{"free":[],"pro":[{"name":"month","rate":300}],
		"metered":[{"name":"month","rate":500,"overage":true}],"closed":[{"name":"month","rate":0}]}`
	shopPolicy = `{` + shopLimits + `,` + shopPlans + `}`

	raiseBurst = `"limits":[{"name":"burst","burst":900}]`
	allLimits  = `"limits":[{"name":"burst","rate":7,"per":"1s"},{"name":"month","rate":70,"per":"month"}]`
	downgrade  = `"plan":"pro","until":"renewal","then":{"plan":"free"}`
)

// shop edits the policy p of a node.
type shop struct {
	*testNode
	t *testing.T
}

func openShop(t *testing.T, node *testNode, policy string) shop {
	t.Helper()
	wantResponse(t, node.edit("PUT  "+policy, ""), 201)
	return shop{node, t}
}

// try writes the fields of an override. Its key is k, unless they begin with another target.
func (s shop) try(fields string) response {
	if !strings.HasPrefix(fields, `"key"`) && !strings.HasPrefix(fields, `"network"`) {
		fields = `"key":"k",` + fields
	}
	return s.edit("PUT /overrides {"+fields+"}", "")
}

func (s shop) write(writes ...string) {
	s.t.Helper()
	for _, fields := range writes {
		if r := s.try(fields); r.StatusCode > 201 {
			s.t.Fatalf("%s: %s", fields, r.body)
		}
	}
}

func (s shop) remove(query string) response { return s.edit("DELETE /overrides ", "?key=k"+query) }

func (s shop) explain(key string, anonymous bool) api.Explanation {
	s.t.Helper()
	body := fmt.Sprintf(`{"policy":"p","key":%q,"anonymous":%t}`, key, anonymous)
	return decodeInto[api.Explanation](s.t, s.post("/v1/explain", body))
}

// wantKinds checks the kinds of the layers of k, from the top down.
func (s shop) wantKinds(want string) {
	s.t.Helper()
	var kinds []string
	for _, layer := range overrides.Of(s.explain("k", false).Override) {
		kinds = append(kinds, layer.Kind)
	}
	testutil.Equal(s.t, "the layers", strings.Join(kinds, " "), want)
}

// wantLimits checks a key's limits, each as its name, its rate and what is special about it.
func (s shop) wantLimits(key, want string) {
	s.t.Helper()
	var limits []string
	for _, l := range s.explain(key, false).Terms {
		text := fmt.Sprint(l.Name, " ", l.Rate)
		if l.Burst != 0 && l.Burst != l.Rate {
			text += fmt.Sprint("/", l.Burst)
		}
		if l.Overage {
			text += "+"
		}
		if l.StartsOn != 0 {
			text += fmt.Sprint(" on ", l.StartsOn)
		}
		limits = append(limits, text)
	}
	testutil.Equal(s.t, "the limits of "+key, strings.Join(limits, ", "), want)
}

func TestAChangeKeepsThePlansOverageAndBillingDay(t *testing.T) {
	s := openShop(t, newTestNode(t), shopPolicy)
	s.write(`"plan":"metered","starts_on":17`, `"ttl":"1h",`+raiseBurst)
	s.wantLimits("k", "burst 10/900, month 500+ on 17")
	s.write(`"ttl":"2h","limits":[{"name":"month","overage":false}]`)
	s.wantLimits("k", "burst 10/900, month 500 on 17")

	s.write(`"key":"vip:*","plan":"metered"`, `"key":"vip:1","ttl":"1h",`+raiseBurst)
	s.wantLimits("vip:1", "burst 10/900, month 500+")
}

func TestAChangeThatCannotApplyIsInvalid(t *testing.T) {
	s := openShop(t, newTestNode(t), shopPolicy)
	for limits, want := range map[string]string{
		`{"name":"brust","rate":5}`:   "use burst or month",
		`{"rate":5}`:                  "say which limit",
		`{"name":"burst"}`:            "changes nothing",
		`{"name":"month","burst":5}`:  "only token_bucket",
		`{"name":"burst","rate":"?"}`: "rate",
	} {
		wantProblem(t, s.try(`"limits":[`+limits+`]`), api.InvalidPolicy, want)
	}
	stale := s.put("/v1/policies/p/overrides", `{"key":"k",`+raiseBurst+`}`, `If-Match: "1"`)
	wantProblem(t, stale, api.RevisionConflict, "")
	wantProblem(t, s.put("/v1/policies/none/overrides", `{"key":"k",`+raiseBurst+`}`), api.UnknownPolicy, "")
}

func TestAnUnnamedRate0AmongSeveralLimitsDeniesAllTakes(t *testing.T) {
	wantFields(t, openShop(t, newTestNode(t), shopPolicy).try(`"limits":[{"rate":0}]`), 201, `{"action":"deny"}`)
}

// If merge were ignored, this write would lock out a prepaid key.
func TestMergeIsRejected(t *testing.T) {
	s := openShop(t, newTestNode(t), `{"limits":[{"name":"month","rate":100,"per":"month","credits":true}]}`)
	const write = `{"key":"k","merge":true,"limits":[{"rate":0}]}`
	for _, edit := range []string{"PUT /overrides " + write, `PATCH /overrides {"put":[` + write + `]}`} {
		wantProblem(t, s.edit(edit, ""), api.InvalidPolicy, "name each limit that changes, and omit merge")
	}
	s.wantKinds("")
	s.write(`"limits":[{"name":"month","rate":0}]`)
	s.wantKinds("contract")
}

func TestConcurrentChangesAllTakeEffect(t *testing.T) {
	s := openShop(t, newTestNode(t), shopPolicy)
	for i := range 20 {
		key := fmt.Sprint("k", i)
		var writers sync.WaitGroup
		for _, limit := range []string{`{"name":"burst","rate":11}`, `{"name":"month","rate":101}`} {
			writers.Go(func() { s.try(fmt.Sprintf(`"key":%q,"limits":[%s]`, key, limit)) })
		}
		writers.Wait()
		s.wantLimits(key, "burst 11/20, month 101")
	}
}

func TestAnUnnamedChangeFitsKeysWithAndWithoutAPlan(t *testing.T) {
	s := openShop(t, newTestNode(t), `{"limits":[{"name":"own","rate":10,"per":"1s"}],"plans":{"pro":[{"rate":50}]},
			"anonymous":{"limits":[{"name":"guest","rate":1,"per":"1s"}]}}`)
	s.write(`"plan":"pro"`, `"ttl":"1h","limits":[{"rate":60}]`, `"ttl":"1h","limits":[{"rate":70,"per":"1s"}]`)
	s.wantLimits("k", "own 70")
	s.write(`"network":"10.0.0.0/8","limits":[{"rate":9,"per":"1s"}]`)
	testutil.Equal(t, "an address", describe.Limits(s.explain("10.0.0.1", true).Terms), "guest: 9 per 1s, burst 9")
	wantProblem(t, s.try(`"ttl":"1h","limits":[{"name":"guest","rate":5}]`), api.InvalidPolicy, "no effect")
}

func TestARemovalNamesItsLayer(t *testing.T) {
	removals := map[string]func(s shop, name, value string) response{
		"DELETE": func(s shop, name, value string) response { return s.remove("&" + name + "=" + value) },
		"PATCH": func(s shop, name, value string) response {
			return s.edit(fmt.Sprintf(`PATCH /overrides {"delete":[{"key":"k",%q:%q}]}`, name, value), "")
		},
	}
	for _, remove := range removals {
		for removal, rest := range map[string]string{
			"kind=plan":     "",
			"kind=trial":    "action boost contract plan",
			"kind=contract": "action boost trial plan",
			"kind=boost":    "action trial contract plan",
			"action=deny":   "boost trial contract plan",
			"action=allow":  "action boost trial contract plan",
			"action=ban":    "action boost trial contract plan",
		} {
			s := openShop(t, newTestNode(t), shopPolicy)
			s.write(`"plan":"pro"`, raiseBurst, `"plan":"metered","ttl":"1h"`, `"ttl":"1h",`+raiseBurst,
				`"action":"deny"`, `"action":"ban"`)
			name, value, _ := strings.Cut(removal, "=")
			for range 2 {
				testutil.Between(t, removal, remove(s, name, value).StatusCode, 200, 204)
				s.wantKinds(rest)
			}
			testutil.Equal(t, "the ban after "+removal, s.explain("k", false).Ban == nil, value == api.ActionBan)
			wantProblem(t, remove(s, "kind", "action"), api.InvalidRequest, "invalid kind")
		}
	}
}

func TestAnUnnamedRemovalMustBeUnambiguous(t *testing.T) {
	s := openShop(t, newTestNode(t), shopPolicy)
	s.write(`"plan":"pro"`, `"ttl":"1h",`+raiseBurst, `"action":"deny","ttl":"1h"`, `"action":"ban"`)
	wantResponse(t, s.remove(""), 204)
	wantProblem(t, s.remove(""), api.Conflict, "a boost and the plan pro")
	batch := `PATCH /overrides {"delete":[{"key":"k"}],"put":[{"key":"other","plan":"pro"}]}`
	wantProblem(t, s.edit(batch, "?force=true"), api.Conflict, "nothing was removed")
	wantProblem(t, s.remove("&kind="), api.InvalidRequest, "kind is empty")
	wantProblem(t, s.remove("&kind=plan&action=deny"), api.InvalidRequest, "not both")
	s.wantKinds("boost plan")
	wantResponse(t, s.remove("&kind=boost"), 204)
	wantResponse(t, s.remove(""), 204)
	s.wantKinds("")
}

// Clients still send include, which nodes of 0.18.0 need.
func TestResponsesDescribeLayersWithAndWithoutInclude(t *testing.T) {
	const closed = `{"key":"k","limits":[{"name":"month","rate":0,"overage":false}]}`
	for _, request := range []string{
		"GET /overrides ", "GET /revisions ", "PUT /overrides " + closed, `PUT /overrides {"key":"k","plan":"free"}`,
		`PATCH /overrides {"put":[{"key":"k","plan":"free"}]}`, `POST /v1/explain {"policy":"p","key":"k"}`,
	} {
		for _, query := range []string{"", "?include=limits", "?include=kinds"} {
			if query == "?include=limits" && request != "GET /revisions " {
				continue
			}
			s := openShop(t, newTestNode(t), shopPolicy)
			s.write(`"key":"k*",`+raiseBurst, `"plan":"pro"`, closed[1:len(closed)-1], `"action":"ban"`,
				`"action":"allow"`)
			r := s.edit(strings.Replace(request, "/v1/explain", "/v1/explain"+query, 1), query)
			wantResponse(t, r, 200, `"kind"`, `"stated"`)
		}
	}
}

func TestAnOverridesLimitsCanBeCopiedIntoAPlan(t *testing.T) {
	const doc = `{"limits":[{"name":"month","rate":9,"per":"month","keep":1,"overage":true}],
		"plans":{"capped":[{"name":"month","rate":5,"overage":false,"stated":"overage"}]}}`
	wantResponse(t, newTestNode(t).do("PUT", "/v1/policies/new", doc, "Content-Type: application/json"), 201)
}

func TestHTTPSettingsSayWhetherAPolicyIsBilled(t *testing.T) {
	s := openShop(t, newTestNode(t), shopPolicy)
	for _, query := range []string{"", "&include=billed"} {
		wantFields(t, s.get("/v1/http-settings?policy=p"+query), 200, `{"billed":true}`)
	}
}

func TestWritingBackAnOverrideChangesNothing(t *testing.T) {
	expiry := regexp.MustCompile(`"expires_in_ms":\d+,`)
	for _, fields := range []string{
		`"limits":[{"name":"burst","rate":0}]`,
		`"limits":[{"name":"month","overage":false}]`,
		`"limits":[{"name":"month","overage":true}]`,
		`"limits":[{"name":"month","rate":0,"overage":true}]`,
		`"limits":[{"name":"month","rate":0,"overage":false}]`,
		`"limits":[{"name":"month","per":"month","overage":true}]`,
		allLimits, allLimits + `,"until":"renewal"`, raiseBurst + `,"until":"renewal"`,
		`"plan":"metered","until":"renewal"`, downgrade, `"action":"deny"`,
	} {
		s := openShop(t, newTestNode(t), shopPolicy)
		s.write(`"plan":"pro","starts_on":17`)
		s.write(fields)
		read := func() string {
			list := decodeInto[struct{ Overrides []json.RawMessage }](t, s.edit("GET /overrides ", ""))
			return expiry.ReplaceAllString(string(list.Overrides[0]), "")
		}
		before := read()
		wantResponse(t, s.edit("PUT /overrides "+before, ""), 200)
		wantResponse(t, s.edit(`PATCH /overrides {"put":[`+before+`]}`, ""), 200)
		testutil.Equal(t, "the override", read(), before)
	}
}

func TestAPlanThatEndsShortlyAfterARenewalEndsAtIt(t *testing.T) {
	const daily = `{"limits":[{"name":"burst","algorithm":"fixed_window","rate":9,"per":"24h","keep":1}],
		"plans":{"free":[],"pro":[]}}`
	const pro = `"plan":"pro","starts_on":17`
	for _, c := range []struct{ policy, fields, until, want string }{ // it is 01-02T03:04:05
		{shopPolicy, pro + `,"then":{"plan":"free"}`, "01-17T14:30:00", "01-17T00:00:00"},
		{shopPolicy, pro, "02-17T23:59:59", "02-17T00:00:00"},
		{shopPolicy, `"plan":"pro"`, "02-01T09:00:00", "02-01T00:00:00"},
		{shopPolicy, pro, "01-18T00:00:00", ""},
		{shopPolicy, pro, "01-16T23:00:00", ""},
		{shopPolicy, `"plan":"pro","starts_on":2`, "01-02T09:00:00", ""}, // that renewal has passed
		{shopPolicy, raiseBurst, "02-01T09:00:00", ""},
		{shopPolicy, `"action":"deny"`, "02-01T09:00:00", ""},
		{daily, `"plan":"pro"`, "01-05T04:47:00", "01-05T00:00:00"},
		{daily, `"plan":"pro"`, "01-05T04:48:00", ""}, // a fifth of the window
		{withoutKeep(daily), `"plan":"pro"`, "01-05T01:00:00", ""},
	} {
		s := openShop(t, newTestNode(t), c.policy)
		if c.want == "" {
			c.want = c.until
		}
		written := s.try(c.fields + `,"until":"2026-` + c.until + `Z"`)
		wantFields(t, written, 201, `{"until":"2026-`+c.want+`Z"}`)
	}

	s := openShop(t, newTestNode(t), shopPolicy)
	const ttl = 30 * 24 * time.Hour // until three hours after the renewal
	wantFields(t, s.try(fmt.Sprintf(`"plan":"pro","ttl":"%s"`, ttl)), 201,
		fmt.Sprintf(`{"expires_in_ms":%d}`, ttl.Milliseconds()))

	s = openShop(t, newTestNode(t), withoutKeep(shopPolicy))
	const late = `"plan":"pro","until":"2026-02-01T09:00:00Z"`
	s.write(late)
	wantResponse(t, s.edit("PUT  "+shopPolicy, ""), 200)
	wantFields(t, s.try(late), 200, `{"until":"2026-02-01T09:00:00Z"}`) // a stored end
}

func withoutKeep(policy string) string {
	return regexp.MustCompile(`,"keep":\d+|,"overage":true`).ReplaceAllString(policy, "")
}
