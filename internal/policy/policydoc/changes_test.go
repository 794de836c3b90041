package policydoc

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const (
	severalLimits = `limits: [{name: s, algorithm: sliding_window, rate: 10, per: 1s}, {name: b, rate: 5, per: 1s},
  {name: m, rate: 9, per: month, keep: 1, credits: true}, {name: c, algorithm: concurrency, max: 2}]`
	oneLimit    = "limits: [{name: b, rate: 5, per: 1s}]"
	withGuests  = oneLimit + "\nanonymous: {limits: [{name: g, rate: 1, per: 1s}]}"
	dailyGuests = oneLimit + "\nanonymous: {limits: [{name: g, algorithm: fixed_window, rate: 1, per: 24h}]}"
)

func TestAChangeHasOnlyTheFieldsThatItSets(t *testing.T) {
	for _, c := range []struct{ policy, limits, want string }{
		{severalLimits, "{name: b, rate: 7}", "{name:b,rate:7}"},
		{severalLimits, "{name: b, rate: 7, per: 1m}", "{name:b,algorithm:token_bucket,rate:7,per:1m,burst:7}"},
		{severalLimits, "{name: s, rate: 7, per: 1m}", "{name:s,algorithm:sliding_window,rate:7,per:1m}"},
		{severalLimits, "{name: c, max: 3}", "{name:c,algorithm:concurrency,max:3}"},
		{severalLimits, "{name: b, rate: 0}", "{name:b,rate:0}"},
		{severalLimits, "{name: b, enforcement: enforce}", "{name:b,enforcement:enforce}"},
		{severalLimits, "{name: m, overage: true}", "{name:m,overage:true}"},
		{severalLimits, "{name: m, overage: false}", "{name:m,overage:false}"},
		{severalLimits, "{name: m, per: month}", "{name:m,algorithm:fixed_window,per:month,rate:0}"},
		{severalLimits, "{name: m, per: month, overage: true}",
			"{name:m,algorithm:fixed_window,per:month,overage:true}"},
		{oneLimit, "{rate: 7}", "{name:b,rate:7}"},
		{withGuests, "{rate: 1,000,000}", "{name:b,rate:1000000},{name:g,rate:1000000}"},
		{dailyGuests, "{rate: 7}", "{name:b,rate:7}"},
		{dailyGuests, "{rate: 7, per: 1s, burst: 9}", "{name:b,algorithm:token_bucket,rate:7,per:1s,burst:9}"},

		{severalLimits, "{rate: 7}", "error: say which limit changes: s, b, m or c"},
		{severalLimits, "{name: b}", "error: changes nothing"},
		{severalLimits, "{name: b, per: 1s, burst: 10}", "error: a period needs its rate"},
		{severalLimits, "{name: b, rate: 1}, {name: b, rate: 2}", "error: duplicate name"},
		{severalLimits, "{name: s, burst: 1}", "error: only token_bucket"},
		{severalLimits, "{name: b, overage: true}", "error: fixed_window"},
		{severalLimits, "{name: b, max: 1}", "error: only concurrency"},
		{severalLimits, "{name: pool, rate: 1}", "error: can't change a pool"},
		{severalLimits, "{name: b, rate: unlimited}", "error: use the action allow"},
		{severalLimits, "{name: null, rate: 1}", "error: name"},
		{severalLimits, "5", "error: must be a mapping"},
	} {
		p, errs := Parse([]byte(c.policy), "p")
		testutil.Equal(t, "errors in the policy", formatErrors(errs), "")
		of := OverridesOf(func() *api.Policy { return &p })
		o, errs := WriteParser{Policy: of}.Parse([]byte("{key: k, limits: [" + c.limits + "]}"))
		if want, isError := strings.CutPrefix(c.want, "error: "); isError {
			testutil.Contains(t, c.limits, formatErrors(errs), want)
			continue
		}
		testutil.Equal(t, "errors in "+c.limits, formatErrors(errs), "")
		text, err := json.Marshal(api.PlainLimits(o.Limits))
		testutil.Must(t, err)
		testutil.Equal(t, c.limits, strings.ReplaceAll(string(text), `"`, ""), "["+c.want+"]")
	}
}
