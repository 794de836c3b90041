package rules

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestLintNamesTheLineOfEachMistake(t *testing.T) {
	const rule = "domain: d\ndescriptors:\n- key: k\n"
	const limit = rule + "  rate_limit:\n    unit: day\n"
	const valid = limit + "    requests_per_unit: 1\n"
	for _, c := range []struct{ text, want string }{
		{valid, ""},
		{"---\n" + valid + "---\n# nothing\n", ""},
		{limit + "    requests_per_unit: 1_000\n", ""},
		{limit + "    requests_per_unit: 0\n", ""},
		{rule + "  value: 010\n  shadow_mode: no\n  descriptors:\n", ""},
		{rule + "  policy: p\n  shadow_mode: yes\n  metadata: {unit: x}\n", ""},
		{rule + "  rate_limit: &a {unit: day, requests_per_unit: 1}\n- {key: b, rate_limit: {<<: [*a], unit: hour}}",
			""},
		{valid + "    name: x\n- {key: b, rate_limit: {unlimited: yes, replaces: [{name: x}, {name: other}]}}", ""},

		{valid + "  unit: hour\n", "7: unit is ignored here; it belongs inside rate_limit"},
		{valid + "    shadow_mode: true\n", "7: shadow_mode is ignored here; it belongs in a descriptor"},
		{valid + "shadow_mode: true\n", "7: shadow_mode is ignored here"},
		{valid + "  domain: e\n", "7: domain is ignored here; it belongs at the top of the file"},
		{valid + "    unit: hour\n", "5: unit is overridden, because line 7 sets it again"},
		{valid + "  rate_limit: {unit: hour}\n", "4: rate_limit is overridden, because line 7 sets it again"},
		{valid + "    <<: {unit: hour}\n", "5: unit is overridden, because line 7 sets it again"},
		{valid + "    replaces: [{name: y}]\n",
			`7: replaces has no effect, because no limit in this domain is named "y"`},
		{valid + "  value: null\n", "7: value is read as empty"},
		{"rate_limit: &a {unit: day, requests_per_unit: 1}\n" + rule + "  rate_limit: *a", "1: rate_limit is ignored"},
		{limit, "5: this limit has no requests_per_unit"},
		{limit + "    requests_per_unit: 010\n", "6: requests_per_unit: 010 is read as 8"},
		{limit + "    requests_per_unit: 0.5\n", "6: requests_per_unit: 0.5 is read as 0"},
		{rule + "  rate_limit:\n", "4: rate_limit is ignored, because it has no value"},
		{rule + "  rate_limits: [{unlimited: true, requests_per_unit: 5}]", "4: requests_per_unit is ignored, because"},
		{rule + "  shadow_mode: yes\n  descriptors: [{key: b, policy: p}]", "4: shadow_mode is ignored, because"},
		{rule + "  rate_limit: &a {unit: day}\n- {key: b, rate_limit: *a}", "4: this limit has no requests_per_unit"},
	} {
		d, err := Parse("f.yaml", []byte(c.text))
		testutil.Must(t, err)
		other, err := Parse("g.yaml",
			[]byte("{domain: d, descriptors: [{key: o, rate_limit: {name: other, unlimited: true}}]}"))
		testutil.Must(t, err)
		docs := []Document{d, other}
		_, err = Build(docs, Options{MergeDomains: true})
		testutil.Must(t, err)
		got, err := Lint(docs)
		testutil.Must(t, err)
		if len(got) != min(1, len(c.want)) || c.want != "" && !strings.HasPrefix(got[0].String(), "f.yaml:"+c.want) {
			t.Errorf("%s\ngot %v, want %q", c.text, got, c.want)
		}
	}
}

func TestAMistakeThatVoidsALimitIsAnError(t *testing.T) {
	const rule = "domain: d\ndescriptors:\n- key: k\n"
	const valid = rule + "  rate_limit:\n    unit: day\n    requests_per_unit: 1\n"
	for text, want := range map[string]string{
		rule + "  unit: day\n  requests_per_unit: 1\n":                "4: unit is ignored here",
		rule + "  rate_limit:\n  unit: day\n  requests_per_unit: 1\n": "5: unit is ignored here",
		rule + "rate_limit: {unit: day, requests_per_unit: 1}\n":      "4: rate_limit is ignored here",
		rule + "policy: p\n": "4: policy is ignored here",

		valid + "    descriptors: [{key: b, policy: p}]\n": "7: descriptors is ignored here",
		valid + "descriptors: [{key: b, policy: p}]\n":     "2: descriptors is overridden",
		valid + "  key: b\n":                               "3: key is overridden",
		valid + "---\ndomain: e\n":                         "7: this document is ignored",
		valid + "---\na: b\nc: d: e\n":                     "9: part of the file is not valid YAML",
	} {
		d, err := Parse("f.yaml", []byte(text))
		testutil.Must(t, err)
		if _, err := Lint([]Document{d}); err == nil || !strings.HasPrefix(err.Error(), "f.yaml:"+want) {
			t.Errorf("%s\ngot %v, want %q", text, err, want)
		}
	}
}
