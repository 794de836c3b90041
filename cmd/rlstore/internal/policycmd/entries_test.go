package policycmd

import (
	"encoding/json"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAnEntryMatchesWhatOlderNodesStoredForIt(t *testing.T) {
	const (
		one = `[{name: login, algorithm: sliding_window, rate: 5, per: 1m}]`
		two = `[{name: a, rate: 5, per: 1s},
			{name: b, algorithm: fixed_window, rate: 5, per: month, keep: 2, overage: true}]`

		unnamed = `"limits":[{"name":"default","algorithm":"token_bucket","rate":9,"per":"1m","burst":9}]`
		onlyA   = `"limits":[{"name":"a","algorithm":"token_bucket","rate":9,"per":"1s","burst":9}]`
		onlyB   = `"limits":[{"name":"b","algorithm":"fixed_window","rate":9,"per":"month"}]`
		deny    = `"action":"deny"`
	)
	for _, tt := range []struct {
		name, limits, entry, stored string
		differs                     bool
	}{
		{"nothing inherited", one, `[{rate: 9, per: 1m}]`, unnamed, false},
		{"another rate", one, `[{rate: 8, per: 1m}]`, unnamed, true},
		{"a new name", one, `[{name: login, rate: 9, per: 1m}]`, unnamed, true},
		{"a new algorithm", one, `[{algorithm: sliding_window, rate: 9, per: 1m}]`, unnamed, true},
		{"a limit left out", two, `[{name: a, rate: 9, per: 1s}]`, onlyA, false},
		{"the end of overage", two, `[{name: b, rate: 9, per: month, overage: false}]`, onlyB, true},
		{"only credits", `[{name: b, algorithm: fixed_window, rate: 5, per: month, credits: true}]`,
			`[{name: b, algorithm: fixed_window, rate: 0, per: month}]`,
			`"limits":[{"name":"b","algorithm":"fixed_window","per":"month","credits":true}]`, false},
		{"the rate 0", one, `[{rate: 0}]`, deny, false},
		{"the rate 0 in one limit", two, `[{name: a, rate: 0}, {name: b, rate: 9}]`, deny, false},
		{"only overage", two, `[{name: b, rate: 0, overage: true}]`, deny, true},
		{"a deny above a plan", one, `[{name: login, rate: 0}]`, deny + `,"then":{"plan":"pro"}`, true},
	} {
		file := "{name: api, limits: " + tt.limits + ", overrides: [{key: k, limits: " + tt.entry + "}]}"
		docs, errs := policydoc.ParseAll([]byte(file))
		if errs != nil {
			t.Fatalf("%s: %v", tt.name, errs)
		}
		var stored api.Override
		testutil.Must(t, json.Unmarshal([]byte(`{"key":"k","from_file":true,`+tt.stored+"}"), &stored))
		changes := newFileEntries(&docs[0], []api.Override{stored}).changes()
		testutil.Equal(t, tt.name+" differs", changes != nil, tt.differs)
	}
}
