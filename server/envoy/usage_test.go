package envoy

import (
	"maps"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestUsageIsWhatTheServiceLetsPass(t *testing.T) {
	const bill = "{key: a, policy: bill}"
	for _, tc := range []struct {
		name, rules, request string
		env                  vars
		times, passes        int
		used                 int64
	}{
		{"its own burst limit denies", bill, "a=k", nil, 300, 10, 10},
		{"another rule denies", bill + ", {key: b, " + hourly(3) + "}", "a=k b=k", nil, 15, 3, 3},
		{"another policy denies", bill + ", {key: b, policy: plan}", "b=k a=k", nil, 15, 2, 2},
		{"the same key denies", bill, "a=k,+3 a=k,+3", nil, 3, 1, 6},
		{"hits above the burst", bill, "a=k,+11", nil, 2, 0, 0},
		{"count_denied", "{key: a, policy: bill, count_denied: true}", "a=k,+4", nil, 5, 2, 20},
		{"count_denied, and another rule denies",
			"{key: a, policy: bill, count_denied: true}, {key: b, policy: plan}", "a=k b=k", nil, 5, 2, 5},
		{"a shadow rule", "{key: a, policy: bill, shadow_mode: true}", "a=k,+4", nil, 5, 5, 20},
		{"a shadow rule above the burst", "{key: a, policy: bill, shadow_mode: true}", "a=k,+11", nil, 2, 2, 22},
		{"a shadow rule, and another rule denies",
			"{key: a, policy: bill, shadow_mode: true}, {key: b, policy: plan}", "a=k,+8 b=k", nil, 5, 2, 16},
		{"a shadow service", bill, "a=k,+4", vars{"SHADOW_MODE": "true"}, 5, 5, 20},
		{"a shadow service, and another rule is over", bill + ", {key: b, policy: plan}", "a=k b=k",
			vars{"SHADOW_MODE": "true"}, 5, 5, 5},
		{"another quota is left", bill + ", {key: b, " + hourly(4) + "}", "a=k,+4 b=k",
			vars{"QUOTA_MODE": "true"}, 6, 4, 16},
		{"a shadow policy", "{key: a, policy: trial-bill}", "a=k,+11", nil, 2, 2, 22},
		{"a shadow policy, and another rule denies", "{key: a, policy: trial-bill}, {key: b, policy: plan}",
			"a=k,+8 b=k", nil, 5, 2, 16},
	} {
		for _, setting := range []string{"false", "true"} {
			t.Run(tc.name+"/"+setting, func(t *testing.T) {
				env := vars{chargeOnlyIfAllowed: setting}
				maps.Copy(env, tc.env)
				f, passes := start(t, tc.rules, env), 0
				for range tc.times {
					if strings.HasPrefix(formatResponse(f.ask(tc.request)), "OK") {
						passes++
					}
				}
				testutil.Equal(t, "the requests that passed", passes, tc.passes)
				testutil.Equal(t, "the usage", f.used("bill")+f.used("trial-bill"), tc.used)
			})
		}
	}
}

func (f *fixture) used(policy string) (sum int64) {
	list, err := f.Client().Usage(f.Context(), api.UsageQuery{Policy: policy, LimitName: "month"})
	testutil.Must(f.T, err)
	for _, row := range list.Usage {
		sum += row.Used
	}
	return sum
}
