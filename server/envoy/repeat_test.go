package envoy

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/envoy/rules"
)

func TestTheLocalCacheRepeatsDenialsAndChargesNothing(t *testing.T) {
	f := start(t, "{key: a, "+hourly(1)+"}", vars{"LOCAL_CACHE_SIZE_IN_BYTES": "1000", "USE_PROMETHEUS": "1"})
	f.wantResponse("a=1", "OK 0/1")
	testutil.Eventually(t, "a denial is repeated", func() bool {
		f.wantResponse("a=1", "OVER_LIMIT !0/1")
		return strings.Contains(f.fetcher(f.metrics+"/metrics")(), `_over_limit_with_local_cache{domain="shop",key1="a"}`)
	})
	f.wantResponse("a=2", "OK 0/1")
}

func TestAHigherLimitEndsARememberedDenial(t *testing.T) {
	f := start(t, "{key: a, "+hourly(1)+"}", vars{"LOCAL_CACHE_SIZE_IN_BYTES": "1000"})
	for range 8 {
		_, err := f.ask("z=1,2/HOUR")
		testutil.Must(t, err)
	}
	resp, err := f.ask("z=1,100/HOUR")
	testutil.Must(t, err)
	testutil.Equal(t, "the code", resp.OverallCode.String(), "OK")
}

func TestTheStoreLearnsOfRepeatedDenials(t *testing.T) {
	for _, setting := range []string{"false", "true"} {
		f := start(t, "{key: user, policy: flood}", vars{chargeOnlyIfAllowed: setting})
		admin, denied := f.Client(), uint64(0)
		f.wantResponse("user=ann", "OK 0/1")
		testutil.Eventually(t, "top has nearly all denials", func() bool {
			for range 20 {
				_, err := f.ask("user=ann")
				testutil.Must(t, err)
			}
			denied += 20
			f.Advance(20 * time.Millisecond) // the service's client has a memory, too
			top, err := admin.Top(t.Context(), "denied", 1)
			testutil.Must(t, err)
			return denied > 100 && len(top.Keys) == 1 && top.Keys[0].Denied > denied*2/3
		})
	}
}

func TestWeeksCanBeginOnAnyDay(t *testing.T) {
	for day := time.Sunday; day <= time.Saturday; day++ {
		const rule = "{key: a, rate_limit: {requests_per_unit: 1, unit: week}}"
		f := start(t, rule, vars{"WEEK_RATE_LIMIT_RESET_DAY": strings.ToUpper(day.String())})
		resp, err := f.ask("a=1")
		testutil.Must(t, err)
		left := resp.Statuses[0].DurationUntilReset.AsDuration()
		testutil.Equal(t, "the reset", f.Now().Add(left).UTC().Format("Monday 15:04"), day.String()+" 00:00")

		start, err := rules.ParseWeekStart(day.String())
		testutil.Must(t, err)
		doc, err := rules.Parse("shop.yaml", []byte("{domain: shop, descriptors: ["+rule+"]}"))
		testutil.Must(t, err)
		config, err := rules.Build([]rules.Document{doc}, rules.Options{WeekStart: start})
		testutil.Must(t, err)
		unused, err := config["shop"].Match(parseRequest("a=2").Descriptors[0])
		testutil.Must(t, err)
		testutil.Equal(t, "the reset of an unused counter", unused.Limits[0].UntilReset(f.Now()).Round(time.Second), left)
	}
}

func TestEachUnitCanHaveItsOwnHeaders(t *testing.T) {
	f := start(t, "{key: a, "+hourly(5)+"}", vars{"LIMIT_PER_UNIT_HEADERS_ENABLED": "true"})
	resp, err := f.ask("a=1 y=1,3/HOUR z=1,9/DAY unknown=1")
	testutil.Must(t, err)
	var headers []string
	for _, h := range resp.ResponseHeadersToAdd {
		headers = append(headers, h.Key+": "+h.Value)
	}
	testutil.Equal(t, "the headers", strings.Join(headers, ", "),
		"RateLimit-Limit-Hours: 3, RateLimit-Remaining-Hours: 2, RateLimit-Limit-Days: 9, RateLimit-Remaining-Days: 8")
}

func TestAVariableWithoutAnEffectGetsAWarning(t *testing.T) {
	env := vars{
		"REDIS_POOL_SIZE": "4", "BACKEND_TYPE": "redis", "HOUR_RATE_LIMIT_OFFSET": "",
		"USE_CALENDAR_MONTH_RATE_LIMIT": "true", "WEEK_RATE_LIMIT_RESET_DAY": "Monday",
		"RATE_LIMIT_SERVICE_HOST": "x", "RATE_LIMIT_SERVICE_PORT_GRPC": "1", "RATE_LIMIT_PORT": "x",
		"RATELIMIT_PORT_8081_TCP": "x", "MY_RATE_LIMIT_PORT_8081_TCP_ADDR": "x",
		"DOG_STATSD_MOGRIFIER_RATE_LIMIT_NAME": "x",
	}
	var want []string
	for _, name := range []string{
		"DAY_RATE_LIMIT_RESET_HOUR", "EXPIRATION_JITTER_MAX_SECONDS",
		"USE_CALENDAR_YEAR_RATE_LIMIT", "YEAR_RATE_LIMIT_START_MONTH",
	} {
		env[name] = "1"
		want = append(want, name+" is set, but has no effect in rlstore")
	}
	for name, value := range env {
		t.Setenv(name, value)
	}
	s, err := ReadSettings(func(name string) string { return env[name] }, io.Discard)
	testutil.Must(t, err)
	slices.Sort(s.Warnings)
	testutil.Equal(t, "the warnings", fmt.Sprint(s.Warnings), fmt.Sprint(want))
}
