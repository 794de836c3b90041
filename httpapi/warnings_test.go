package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func warningsIn(t *testing.T, r response) string {
	t.Helper()
	testutil.Between(t, "the status", r.StatusCode, 200, 204)
	list := r.Header.Values(api.HeaderWarning)
	testutil.Between(t, "warnings", len(list), 0, maxWarnings)
	for _, text := range list {
		testutil.Between(t, "the bytes of "+text, len(text), 1, maxWarningBytes)
		if strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' }) || strings.Contains(text, "--") {
			t.Errorf("%q has a flag, or isn't ASCII", text)
		}
	}
	return strings.Join(list, "\n")
}

func TestAnEditGetsItsWarnings(t *testing.T) {
	const (
		plain  = `{"limits":[{"name":"a","rate":5,"per":"1s"}]}`
		pooled = `{"limits":[{"name":"a","rate":5,"per":"1s"}],"pool":[{"rate":10,"per":"1s"}]`
		month  = `{"name":"m","algorithm":"fixed_window","rate":9,"per":"month"`
		billed = `{"limits":[{"name":"a","rate":5,"per":"1s"},` + month + `,"keep":1}],"plans":{"pro":[{"name":"a","rate":50}]}}`
	)
	for name, c := range map[string]struct {
		policy string
		edits  []string // a method, a path below the policy's and a body; only the last must warn
		want   string   // "" for no warning
	}{
		"nothing": {plain, []string{"PUT  " + plain, `PUT /overrides {"key":"192.0.2.7","action":"ban"}`}, ""},
		"a lifted ban": {billed, []string{`PUT /overrides {"key":"k","action":"ban"}`,
			`PATCH /overrides {"put":[{"key":"k","plan":"pro"}],"delete":[{"key":"k","action":"ban"}]}`}, ""},
		"a rename":    {plain, []string{`PUT  {"limits":[{"name":"b","rate":5,"per":"1s"}]}`}, `name it "a"`},
		"credits":     {`{"limits":[` + month + `,"credits":true}]}`, []string{`PUT ?force=true {"limits":[` + month + `}]}`}, "turns credits off"},
		"a pool":      {plain, []string{"PUT  " + pooled + "}"}, "will start full again"},
		"a ban above": {billed, []string{`PUT /overrides {"key":"a*","action":"ban"}`, `PUT /overrides {"key":"aü","plan":"pro"}`}, `a\u00fc stays banned`},
		"a long key": {billed, []string{`PUT /overrides {"key":"*","action":"ban"}`,
			`PUT /overrides {"key":"` + strings.Repeat("ü", 120) + `","plan":"pro"}`}, "..."},
	} {
		t.Run(name, func(t *testing.T) {
			node := newTestNode(t)
			warningsIn(t, node.put("/v1/policies/p", c.policy, jsonType))
			var got string
			for _, edit := range c.edits {
				part := strings.SplitN(edit, " ", 3)
				got = warningsIn(t, node.do(part[0], "/v1/policies/p"+part[1], part[2], jsonType))
			}
			if !strings.Contains(got, c.want) || c.want == "" && got != "" {
				t.Errorf("got the warnings %q, want %q", got, c.want)
			}
		})
	}
}

// Clients log only one warning a minute, so routine edits must not use that up.
func TestWritesOfOverridesWarnAlikeAloneAndInABatch(t *testing.T) {
	const policy = `{"limits":[{"name":"a","rate":5,"per":"1s"},{"name":"m","algorithm":"fixed_window","rate":9,"per":"month","keep":1}],
		"plans":{"free":[{"name":"m","rate":10}],"pro":[{"name":"m","rate":50}]}}`
	const free, trial = `"plan":"free","starts_on":17`, `"plan":"pro","ttl":"336h"`
	const downgrade = `"plan":"pro","until":"renewal","then":{"plan":"free"}`
	const boost = `"until":"renewal","limits":[{"name":`
	own := func(rate int) string {
		return fmt.Sprintf(`"limits":[{"name":"a","rate":%d,"per":"1s"},{"name":"m","algorithm":"fixed_window","rate":9,"per":"month","keep":1}]`, rate)
	}
	for _, c := range []struct {
		want   string // of the last write
		writes []string
	}{
		{"", []string{free, `"plan":"pro"`}},
		{"", []string{free, trial}},
		{"", []string{free, `"action":"deny","ttl":"1h"`}},
		{"", []string{free, trial, `"plan":"pro"`}},
		{"", []string{free, trial, `"plan":"pro","ttl":"720h"`}},
		{"", []string{`"plan":"pro"`, downgrade, downgrade}},
		{"", []string{own(6), own(7)}},
		{"", []string{free, boost + `"a","rate":7}]`, boost + `"m","rate":70}]`}},
		{"", []string{`"action":"ban","ttl":"1h"`, `"action":"ban"`}},
		{"", []string{free, `"action":"deny"`}},
		{"", []string{free, trial, `"plan":"free"`}},
		{"", []string{trial, own(6)}},
		{"", []string{own(6), trial}},
		{"", []string{trial, `"plan":"free","ttl":"1h"`}},
		{"what k had: deny", []string{`"action":"deny"`, free}},
		{"keeps its longer ban", []string{`"action":"ban"`, `"action":"ban","until":"renewal"`}},
	} {
		for method, form := range map[string]string{"PUT": `{"key":"k",%s}`, "PATCH": `{"put":[{"key":"k",%s}]}`} {
			node := newTestNode(t)
			want, got := c.want, ""
			warningsIn(t, node.put("/v1/policies/p", policy, jsonType))
			for _, write := range c.writes {
				got = warningsIn(t, node.edit(method+" /overrides "+fmt.Sprintf(form, write), ""))
			}
			if !strings.Contains(got, want) || want == "" && got != "" {
				t.Errorf("%s of %q: got the warnings %q, want %q", method, c.writes, got, want)
			}
		}
	}
}

func TestALargeEditGetsFiveWarnings(t *testing.T) {
	node := newTestNode(t)
	wantResponse(t, node.put(overridesPath, `{"key":"k*","action":"ban"}`, jsonType), 201)
	wantResponse(t, node.put(overridesPath, `{"key":"last","action":"ban"}`, jsonType), 201)
	var puts []string
	for i := range api.MaxOverrideEdit {
		puts = append(puts, fmt.Sprintf(`{"key":"k%d","action":"allow"}`, i+1))
	}
	puts[len(puts)-1] = `{"key":"last","action":"ban","ttl":"1h"}`
	got := warningsIn(t, node.do("PATCH", overridesPath, `{"put":[`+strings.Join(puts, ",")+`]}`, jsonType))
	testutil.Contains(t, "the warnings", got, "k3 stays banned", "last keeps", "\nthere are 9996 more warnings")
}
