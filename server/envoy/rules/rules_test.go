package rules

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestErrorsMatchEnvoyproxyRatelimit(t *testing.T) {
	rule := func(text string) string { return "{domain: d, descriptors: [" + text + "]}" }
	limit := func(text string) string { return rule("{key: k, rate_limit: {" + text + "}}") }
	for text, want := range map[string]string{
		"":                             "config file cannot have empty domain",
		"domain: first":                "duplicate domain 'first' in config file",
		"{":                            "error loading config file: ",
		limit("requests_per_unit: -1"): "error loading config file: ",
		limit("units: day"):            "config error, unknown key 'units'",
		"0.25: x":                      "config error, key is not of type string: 0.25",
		rule("x"):                      "config error, yaml file contains list of type other than map: x",
		rule("{value: v}"):             "descriptor has empty key",
		rule("{key: k, value: v}, {key: k, value: v}"):     "duplicate descriptor composite key 'd.k_v'",
		limit("unit: ages"):                                "invalid rate limit unit 'ages'",
		limit("unit: day, unlimited: true"):                "should not specify rate limit unit when unlimited",
		limit("unit: day, replaces: [{}]"):                 "should not have an empty replaces entry",
		limit("unit: day, name: x, replaces: [{name: x}]"): "replaces should not contain name of same descriptor",
		rule("{key: k, share_threshold: true}"): "share_threshold " +
			"can only be used with wildcard values (containing '*'), but found key 'k'",

		// These cases use keys that only rlstore supports.
		limit("unit: day, burst: 3"):                         "burst needs",
		limit("unit: day, algorithm: leaky"):                 "invalid algorithm 'leaky'",
		limit("unit: day, algorithm: token_bucket"):          "a token_bucket needs requests_per_unit",
		rule("{key: k, policy: p, rate_limit: {unit: day}}"): "'d.k' has both a policy and a rate limit",
		rule("{key: k, policy: 'inline:x'}"):                 "invalid policy name",
		rule("{key: k, count_denied: true}"):                 "'d.k' has count_denied, but no policy",
	} {
		d, err := Parse("f.yaml", []byte(text))
		if err == nil {
			_, err = Build([]Document{{Domain: "first"}, d}, Options{})
		}
		if err == nil || !strings.HasPrefix(err.Error(), "f.yaml: "+want) {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}

func TestARuleFileIsDecodedLikeOtherFiles(t *testing.T) {
	d, err := Parse("f.yaml", []byte(testutil.UTF16("domain: café\r\n")))
	testutil.Must(t, err)
	testutil.Equal(t, "the domain", d.Domain, "café")
	_, err = Parse("f.yaml", []byte("\ndomain: caf\xe9\n"))
	testutil.Contains(t, "the error", fmt.Sprint(err), "f.yaml", "line 2", "save the file as UTF-8")
}
