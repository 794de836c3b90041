package policy_test

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestOverridesAndPlansInheritFromFormat4On(t *testing.T) {
	p, errs := policydoc.Parse([]byte(`
limits:
  - {name: m, algorithm: fixed_window, rate: 9, per: month, credits: true, headroom: 20%, warn_at: [80%, 100%]}
  - {name: plain, rate: 5, per: 1s}
  - {name: bursty, rate: 5, per: 1s, burst: 7}
plans: {pro: [{name: m, rate: 0}, {name: plain, rate: 50}, {name: bursty, rate: 50}]}`), "p")
	testutil.Equal(t, "errors", len(errs), 0)
	first := func(o *api.Override, format uint8) string {
		l := policy.ResolveOverride(p, o, format).Limits[0]
		return fmt.Sprint(l.Rate, l.Credits, l.Headroom, l.WarnAt, l.MoreWarnAt[0])
	}
	for limit, want := range map[string]string{
		"{name: m, algorithm: fixed_window, rate: 1, per: 24h}":   "1 true 20 80 100",
		"{algorithm: fixed_window, rate: 1, per: month}":          "1 true 20 80 100",
		"{name: m, rate: 1, per: 1s, headroom: 5%, warn_at: 50%}": "1 false 5 50 0",
		"{rate: 1, per: 1h}": "1 false 0 0 0",
	} {
		testutil.Equal(t, limit, first(mustParseOverride(t, limit), 4), want)
	}
	testutil.Equal(t, "format 3", first(mustParseOverride(t, "{name: m, rate: 1, per: 1s}"), 3), "1 false 0 0 0")
	testutil.Equal(t, "a plan", first(&api.Override{Plan: "pro"}, 4), "0 true 20 80 100")
	limits := policy.PlanLimits(&p, "pro")
	testutil.Equal(t, "its bursts", fmt.Sprint(limits[1].Burst, limits[2].Burst), "50 7")
}
