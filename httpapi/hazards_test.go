package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/keyhash"
)

const (
	perSecond = `{"name":"a","rate":5,"per":"1s"}`
	perMonth  = `{"name":"m","rate":9,"per":"month","keep":1}`
	withPlans = `{"limits":[` + perSecond + `,` + perMonth + `],"plans":{"free":[],"pro":[{"name":"a","rate":50}]}`
	unbilled  = `{"limits":[` + perSecond + `]`
	somePool  = `,"pool":[{"rate":10,"per":"1s"}]`
	strangers = `,"anonymous":{"limits":[{"rate":1,"per":"1s"}]}`
	ownLAN    = `PUT /overrides {"network":"10.0.0.0/8","action":"allow"}`
)

func checkBy(sources string) string { return unbilled + `,"check":{"key":[` + sources + `]}}` }

func limitsOf(limits ...string) string { return `{"limits":[` + strings.Join(limits, ",") + `]}` }

// edit sends a method, a path below the policy p and a body, separated by spaces.
func (node *testNode) edit(edit, query string) response {
	part := strings.SplitN(edit, " ", 3)
	if strings.HasPrefix(part[1], "/v1/") {
		return node.do(part[0], part[1], part[2], jsonType)
	}
	return node.do(part[0], "/v1/policies/p"+part[1]+query, part[2], jsonType)
}

func TestAHarmfulEditIsRefusedUnlessForced(t *testing.T) {
	const (
		second = `{"rate":5,"per":"1s"}`
		month  = `{"rate":9,"per":"month"}`
		daily  = `{"rate":7,"per":"24h"}`

		unkept  = `{"name":"m","rate":9,"per":"month"}`
		prepaid = `{"name":"m","rate":9,"per":"month","keep":1,"credits":true}`
	)
	ban := func(id string) string { return `PUT /overrides {` + id + `,"action":"ban"}` }
	for name, c := range map[string]struct {
		policy string
		edits  []string // only the last is refused
		advice string
	}{
		"a second unnamed limit": {limitsOf(month), []string{"PUT  " + limitsOf(second, month)}, "write name: default"},
		"a third unnamed limit": {limitsOf(second, month), []string{"PUT  " + limitsOf(second, daily, month)},
			"write name: limit-2"},
		"a removed unnamed limit": {limitsOf(second, month), []string{"PUT  " + limitsOf(month)}, "write name: limit-2"},
		"a limit with the same period": {limitsOf(daily, `{"rate":8,"per":"24h"}`),
			[]string{"PUT  " + limitsOf(`{"rate":1,"per":"24h"}`, daily, `{"rate":8,"per":"24h"}`)}, "write name: limit-1"},
		"no keep":         {limitsOf(perMonth), []string{"PUT  " + limitsOf(unkept)}, "write keep: 1"},
		"no credits":      {limitsOf(prepaid), []string{"PUT  " + limitsOf(perMonth)}, "write credits: true"},
		"no billed limit": {limitsOf(perSecond, perMonth), []string{"PUT  " + unbilled + "}"}, `lose its billed limit "m"`},
		"no anonymous bill": {unbilled + `,"anonymous":` + limitsOf(perMonth) + "}", []string{"PUT  " + unbilled + "}"},
			`p:anonymous would lose its billed limit "m"`},
		"a renamed quota": {limitsOf(perMonth), []string{"PUT  " + limitsOf(month)}, "write name: m"},
		"an echoed burst": {withPlans + "}", []string{"PUT  " + strings.Replace(withPlans, `"rate":5,`, `"rate":6,"burst":5,`, 1) + "}"},
			"plan pro of policy p would get a burst of 5 instead of 50"},
		"a pool beside a bill":    {withPlans + "}", []string{"PUT  " + withPlans + somePool + "}"}, "second allowance"},
		"anonymous beside a pool": {unbilled + somePool + "}", []string{"PUT  " + unbilled + somePool + strangers + "}"}, "add pool"},
		"anonymous beside max_keys": {unbilled + strangers + "}",
			[]string{"PUT  " + unbilled + strangers + `,"max_keys":9}`}, "add max_keys"},
		"a secret in the clear":  {unbilled + "}", []string{"PUT  " + checkBy(`"header:x-api-key"`)}, "use secret:X-Api-Key"},
		"a token in the clear":   {unbilled + "}", []string{"PUT  " + checkBy(`"header:Authorization"`)}, "use secret:Authorization"},
		"a forged address":       {unbilled + "}", []string{"PUT  " + checkBy(`"header:X-Forwarded-For"`)}, "use address"},
		"address before network": {unbilled + "}", []string{"PUT  " + checkBy(`"address","network"`)}, "use two policies"},

		"unnamed custom limits": {withPlans + "}",
			[]string{`PUT /overrides {"key":"k","limits":[` + second + `,` + month + `]}`},
			"use its name"},
		"an address with a port":  {unbilled + "}", []string{ban(`"key":"203.0.113.8:4431"`)}, "use 203.0.113.8"},
		"an address with a space": {unbilled + "}", []string{ban(`"key":"203.0.113.8 "`)}, "use 203.0.113.8"},

		"an IPv6 address":              {unbilled + "}", []string{ban(`"key":"2001:db8:1:2::7"`)}, "use the network 2001:db8:1:2::/64"},
		"an IPv6 address as a network": {unbilled + "}", []string{ban(`"network":"2001:db8:1:2::7"`)}, "use the network 2001:db8:1:2::/64"},
		"a network as a key":           {unbilled + "}", []string{ban(`"key":"10.1.0.0/16"`)}, "use the network 10.1.0.0/16"},
		"a mapped address":             {unbilled + "}", []string{ban(`"key":"::ffff:203.0.113.8"`)}, "use the network 203.0.113.8/32"},
		"another spelling":             {unbilled + "}", []string{ban(`"key":"2001:DB8::/64"`)}, "use the network 2001:db8::/64"},
		"a part of a counted network":  {checkBy(`"network"`), []string{ban(`"key":"203.0.113.8"`)}, "use the network 203.0.113.0/24"},
		"no address in the check":      {checkBy(`"secret:K"`), []string{ban(`"network":"10.0.0.0/8"`)}, "has no address"},
		"a rounded number":             {unbilled + "}", []string{ban(`"key":"1.23457E+11"`)}, "spreadsheet"},
		"a raw secret":                 {checkBy(`"secret:K","address"`), []string{ban(`"key":"sk_1"`)}, keyhash.Of("sk_1")},

		"a header before the address": {unbilled + "}", []string{ban(`"network":"10.0.0.0/8"`),
			"PUT  " + checkBy(`"secret:K","address"`)}, "no longer match the ban of network 10.0.0.0/8"},
		"hashing a header": {checkBy(`"header:K"`), []string{ban(`"key":"sk_1"`), "PUT  " + checkBy(`"secret:K"`)}, "the ban of a raw key"},
		"no longer hashing a header": {checkBy(`"secret:K"`), []string{ban(`"key":"` + keyhash.Of("k") + `"`),
			"PUT  " + checkBy(`"header:K"`)}, "no longer match"},
		"removing the check":        {checkBy(`"secret:K"`), []string{ban(`"key":"` + keyhash.Of("k") + `"`), "PUT  " + unbilled + "}"}, "no longer match"},
		"the address first":         {checkBy(`"header:K","address"`), []string{ban(`"key":"k"`), "PUT  " + checkBy(`"address","header:K"`)}, "the ban of k"},
		"another header":            {checkBy(`"header:K"`), []string{ban(`"key":"k"`), "PUT  " + checkBy(`"header:L"`)}, "the ban of k"},
		"a raw secret behind a CDN": {checkBy(`"secret:K","header:CF-Connecting-IP"`), []string{ban(`"key":"sk_1"`)}, keyhash.Of("sk_1")},
		"an exemption and a ban together": {unbilled + "}", []string{
			`PATCH /overrides {"put":[{"network":"10.0.0.0/8","action":"allow"},{"network":"10.0.0.0/7","action":"ban"}]}`}, "exempts"},
		"a header in front": {checkBy(`"header:K"`), []string{ban(`"key":"k"`), "PUT  " + checkBy(`"header:L","header:K"`)}, "the ban of k"},
		"a shorter window for a bill": {limitsOf(perMonth),
			[]string{`PUT /overrides {"key":"k","limits":[{"name":"m","algorithm":"fixed_window","rate":9,"per":"1h"}]}`},
			"lose its billed quota"},
		"dropping a header": {checkBy(`"header:K"`), []string{ban(`"key":"k"`), "PUT  " + checkBy(`"address"`)}, "the ban of k"},

		"an exemption beside a header": {checkBy(`"header:K"`), []string{ownLAN}, "use secret:K"},
		"a header beside an exemption": {unbilled + "}", []string{ownLAN, "PUT  " + checkBy(`"header:K","address"`)}, "use secret:K"},
		"a ban inside an exemption":    {unbilled + "}", []string{ownLAN, ban(`"network":"10.1.0.0/16"`)}, "which policy p exempts"},
		"a list with an exempt network": {unbilled + "}", []string{ownLAN,
			`PATCH /overrides {"put":[{"network":"10.0.0.0/8","action":"deny"},{"network":"192.0.2.0/24","action":"deny"}]}`}, "exempts"},
		"a ban around an exemption": {unbilled + "}", []string{`PUT /overrides {"key":"10.1.2.3","action":"allow"}`,
			ban(`"network":"10.0.0.0/8"`)}, "would deny 10.1.2.3"},

		"deleting a plan's keys": {withPlans + "}", []string{`PUT /overrides {"key":"k","plan":"pro"}`, "DELETE  "}, "the override k"},
		"deleting a ban":         {unbilled + "}", []string{ban(`"key":"k"`), "DELETE  "}, "the ban of k"},
		"deleting a contract":    {unbilled + "}", []string{`PUT /overrides {"key":"k","limits":[` + perSecond + `]}`, "DELETE  "}, "the override k"},
	} {
		t.Run(name, func(t *testing.T) {
			node := newTestNode(t)
			last := c.edits[len(c.edits)-1]
			for _, edit := range append([]string{"PUT  " + c.policy}, c.edits[:len(c.edits)-1]...) {
				testutil.Between(t, edit, node.edit(edit, "").StatusCode, 200, 204)
			}
			revision := node.CatalogView().Revision
			refusal := node.edit(last, "")
			wantProblem(t, refusal, api.NeedsForce, c.advice)
			wantWithout(t, refusal, "sk_1")
			testutil.Equal(t, "the catalog's revision", node.CatalogView().Revision, revision)

			testutil.Between(t, "the forced edit", node.edit(last, "?force=true").StatusCode, 200, 204)
			if !strings.HasPrefix(last, "DELETE") {
				testutil.Equal(t, "the same edit again", node.edit(last, "").StatusCode, 200)
			}
		})
	}
}

func TestRoutineEditsNeedNoForce(t *testing.T) {
	put := func(fields string) string { return `PUT /overrides {` + fields + `}` }
	for name, edits := range map[string][]string{
		"a subscription's life": {"PUT  " + withPlans + "}", put(`"key":"k","plan":"pro","ttl":"1h"`),
			put(`"key":"k","plan":"pro","starts_on":7`), put(`"key":"k","ttl":"1h","limits":[{"name":"a","rate":7}]`),
			put(`"key":"k","plan":"pro","until":"renewal","then":{"plan":"free"}`), put(`"key":"k","action":"deny"`),
			put(`"key":"k","plan":"free"`), "DELETE /overrides?key=k ", "DELETE  "},
		"a contract": {"PUT  " + withPlans + "}", put(`"key":"k","limits":[` + perMonth + `]`), put(`"key":"k","action":"allow"`)},
		"doubling two quotas": {"PUT  " + limitsOf(`{"rate":1,"per":"24h"}`, `{"rate":2,"per":"24h"}`),
			"PUT  " + limitsOf(`{"rate":2,"per":"24h"}`, `{"rate":4,"per":"24h"}`)},
		"a limit on trial": {"PUT  " + limitsOf(perSecond, `{"name":"d","rate":9,"per":"24h","enforcement":"shadow"}`),
			put(`"key":"k","limits":[` + perSecond + `]`), "PUT  " + limitsOf(perSecond, `{"name":"e","rate":9,"per":"24h"}`)},
		"retiring a quota in a file": {"PUT  " + limitsOf(perSecond, perMonth),
			put(`"key":"k","from_file":true,"limits":[` + perSecond + `,` + perMonth + `]`),
			put(`"key":"k","from_file":true,"limits":[` + perSecond + `]`), "PUT ?force=true " + unbilled + "}"},
		"another keep": {"PUT  " + limitsOf(`{"name":"m","rate":9,"per":"month","keep":12}`), "PUT  " + limitsOf(perMonth)},
		"removing an unbilled quota": {"PUT  " + limitsOf(perSecond, `{"name":"m","rate":9,"per":"month"}`),
			"PUT  " + unbilled + "}"},
		"deleting a temporary ban": {"PUT  " + unbilled + "}", put(`"key":"k","action":"ban","ttl":"1h"`), "DELETE  "},
		"a purge":                  {"PUT  " + unbilled + "}", put(`"key":"k","action":"ban"`), "DELETE ?purge=true "},
		"a file after a billing day": {"PUT  " + withPlans + "}", put(`"key":"k","plan":"pro","starts_on":17`),
			put(`"key":"k","from_file":true,"limits":[` + perMonth + `]`)},
		"a further source": {"PUT  " + checkBy(`"header:K"`), put(`"key":"k","action":"ban"`), "PUT  " + checkBy(`"header:K","address"`)},
		"keeping the name": {"PUT  " + limitsOf(`{"rate":9,"per":"month"}`),
			"PUT  " + limitsOf(`{"rate":5,"per":"1s"}`, `{"name":"default","rate":9,"per":"month"}`)},
		"renaming a short limit": {"PUT  " + unbilled + "}", "PUT  " + limitsOf(`{"rate":5,"per":"1s"}`)},
		"limits for anonymous callers": {"PUT  " + withPlans + strangers + "}",
			put(`"network":"10.0.0.0/8","limits":[{"rate":9,"per":"1s"}]`)},
		"bans of callers": {"PUT  " + checkBy(`"secret:K","address"`), put(`"key":"192.0.2.7","action":"ban"`),
			put(`"key":"2001:db8::/64","action":"ban"`), put(`"network":"2001:db8::/48","action":"ban"`),
			put(`"key":"` + keyhash.Of("k") + `","action":"ban"`), put(`"key":"*","action":"ban"`)},
		"an application's own key": {"PUT  " + limitsOf(`{"rate":1,"per":"1h"}`),
			`POST /v1/take {"policy":"p","key":"2001:db8::/56"}`, put(`"key":"2001:db8::/56","action":"ban"`)},
		"a CDN's header": {"PUT  " + checkBy(`"header:CF-Connecting-IP"`), ownLAN, put(`"key":"2001:db8::7","action":"ban"`)},
		"one exempt server": {"PUT  " + unbilled + "}", ownLAN, put(`"key":"10.1.2.3","action":"ban"`),
			put(`"network":"8.0.0.0/6","action":"deny"`)},
		"a file's overrides": {"PUT  " + withPlans + "}", put(`"key":"k","plan":"pro","from_file":true`),
			put(`"key":"x","action":"allow","from_file":true`), "DELETE  "},
	} {
		t.Run(name, func(t *testing.T) {
			node := newTestNode(t)
			for _, edit := range edits {
				if r := node.edit(edit, ""); r.StatusCode > 204 {
					t.Fatalf("%s: %v", edit, decodeInto[api.Problem](t, r).Detail)
				}
			}
		})
	}
}

func TestForceDoesNotHelpAnInvalidEdit(t *testing.T) {
	node := newTestNode(t)
	node.edit("PUT  "+withPlans+"}", "")
	wantProblem(t, node.edit("PUT  "+unbilled+`,"mode":"auto","hot_keys":["{big}*"]}`, "?force=true"),
		api.InvalidPolicy, "would match nothing")
	wantProblem(t, node.edit(`PUT /overrides {"key":"k","limits":[{"name":"b","rate":1}]}`, "?force=true"),
		api.InvalidPolicy, "use a or m")
}

func TestAMonthImpliesAFixedWindow(t *testing.T) {
	created := newTestNode(t).edit("PUT  "+limitsOf(`{"rate":9,"per":"month"}`), "")
	wantFields(t, created, 201, `{"limits":[{"algorithm":"fixed_window"}]}`)
}

func TestARevertIsRefusedLikeAnEdit(t *testing.T) {
	node := newTestNode(t)
	node.edit("PUT  "+limitsOf(`{"rate":9,"per":"month"}`), "")
	first := decodeInto[api.Policy](t, node.get("/v1/policies/p"))
	node.edit("PUT  "+limitsOf(perMonth), "?force=true")
	revert := fmt.Sprintf(`POST /revert {"revision":%d}`, first.Revision)
	wantProblem(t, node.edit(revert, ""), api.NeedsForce, "write name: m")
	wantResponse(t, node.edit(revert, "?force=true"), 200)
}
