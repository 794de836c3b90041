package envoy

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/envoy/rules"
)

// TestDecisions runs the transcripts in testdata. Commands:
//
//	start [VARIABLE[=VALUE]…]   starts a new service, with a rule for each line of the input
//	ask DESCRIPTOR…             sends a request; see [parseRequest] and [formatResponse]
//	advance DURATION            moves the cluster's clock
//
// -rewrite updates the results in testdata/own. It leaves testdata/original alone: envoyproxy/ratelimit
// defines those responses, so a difference is a bug.
func TestDecisions(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		var f *fixture
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) (out string) {
			var args []string
			for _, arg := range d.CmdArgs {
				args = append(args, arg.String())
			}
			switch d.Cmd {
			case "start":
				env := vars{}
				for _, arg := range args {
					name, value, _ := strings.Cut(arg, "=")
					env[name] = cmp.Or(value, "true")
				}
				f = start(t, strings.ReplaceAll(d.Input, "\n", ","), env)
			case "ask":
				out = formatResponse(f.ask(strings.Join(args, " "))) + "\n"
			case "advance":
				duration, err := time.ParseDuration(args[0])
				testutil.Must(t, err)
				f.Advance(duration)
			default:
				d.Fatalf(t, "unknown command %q", d.Cmd)
			}
			if d.Rewrite && strings.HasPrefix(path, "testdata/original/") {
				testutil.Equal(t, d.Pos, out, d.Expected)
				return d.Expected
			}
			return out
		})
	})
}

func TestAMistakeInARuleIsLoggedAndIgnored(t *testing.T) {
	f := start(t, "{key: a,\nunit: second, "+hourly(2)+"}", nil)
	f.await(f.log, `level=warning`, `file=shop.yaml line=2 reason="unit is ignored here`)
	f.wantResponse("a=1", "OK 1/2")
}

func TestValuesNeedNotBeValidKeys(t *testing.T) {
	f := start(t, "{key: a, "+hourly(2)+"}", nil)
	f.wantResponse("a=\x00 a=\x00 a= a="+strings.Repeat("x", 900), "OK 1/2 0/2 1/2 1/2")
}

func TestAPolicySharesItsKeysAndOverridesWithOtherCallers(t *testing.T) {
	f := start(t, "{key: user, policy: plan}", nil)
	_, err := f.Client().PutOverride(t.Context(), "plan",
		api.Override{Key: "vip", Limits: []api.Limit{{Rate: 9, Per: api.Duration(time.Hour)}}})
	testutil.Must(t, err)
	_, err = f.Client().Take(t.Context(), "plan", "ann", 2)
	testutil.Must(t, err)
	f.wantResponse("user=vip user=ann", "OVER_LIMIT 8/9 !0/2")
}

func TestAPrefixKeepsCountsApartButNotPolicies(t *testing.T) {
	descriptors := "{key: a, " + hourly(2) + "}, {key: user, policy: bill}"
	plain := start(t, descriptors, vars{"REDIS_URL": "unused"})
	plain.await(plain.log, "REDIS_URL is ignored", "CACHE_KEY_PREFIX")
	with := func(prefix string) *fixture {
		return startOn(t, plain.Store, descriptors, vars{"CACHE_KEY_PREFIX": prefix})
	}
	plain.wantResponse("a=1 user=ann", "OK 1/2 9/10")
	with("blue_").wantResponse("a=1 user=ann", "OK 1/2 8/10")
	with("green_").wantResponse("a=1 user=ann", "OK 1/2 7/10")
	with("blue_").wantResponse("a=1", "OK 0/2")
}

func TestWindowsAreCountedFrom1970(t *testing.T) {
	for unit, length := range map[string]int64{
		"second": 1, "minute": 60, "day": 86400, "week": 7 * 86400, "month": 30 * 86400, "year": 365 * 86400,
	} {
		f := start(t, "{key: a, rate_limit: {requests_per_unit: 1, unit: "+unit+"}}", nil)
		resp, err := f.ask("a=1")
		testutil.Must(t, err)
		left := length - f.Now().Unix()%length
		if got := resp.Statuses[0].DurationUntilReset.Seconds; got != left {
			t.Errorf("the %s ends in %d s, want %d", unit, got, left)
		}
		f.Advance(time.Duration(left-1) * time.Second)
		f.wantResponse("a=1", "OVER_LIMIT !0/1")
		f.Advance(time.Second)
		f.wantResponse("a=1", "OK 0/1")
	}
}

func TestTheJSONEndpointMapsDecisionsToStatuses(t *testing.T) {
	f := start(t, "{key: a, "+hourly(2)+"}", nil)
	const request = `{"domain": %q, "hits_addend": 2, "descriptors": [{"entries": [{"key": "a"}]}]}`
	for _, c := range []struct{ domain, want string }{
		{"shop", `200 {"overallCode":"OK"`},
		{"shop", "429 {"},
		{"other", "200 {"},
		{"", "400 Bad Request"},
	} {
		if got := f.fetcher(f.http+"/json", fmt.Sprintf(request, c.domain))(); !strings.HasPrefix(got, c.want) {
			t.Errorf("domain %q got %s, want %s", c.domain, got, c.want)
		}
	}
}

func TestADescriptorsAddendOverridesTheRequests(t *testing.T) {
	f := start(t, "{key: a, "+hourly(9)+"}", nil)
	entries := []*common.RateLimitDescriptor_Entry{{Key: "a"}}
	resp, err := rls.NewRateLimitServiceClient(f.conn).ShouldRateLimit(t.Context(), &rls.RateLimitRequest{
		Domain: "shop", HitsAddend: 3, Descriptors: []*common.RateLimitDescriptor{
			{Entries: entries},
			{Entries: entries, HitsAddend: wrapperspb.UInt64(1)},
			{Entries: entries, IsNegativeHits: true},
		},
	})
	testutil.Equal(t, "the response", formatResponse(resp, err), "OK 6/9 5/9 8/9")
}

func TestAMultiplierLengthensTheWindow(t *testing.T) {
	f := start(t, "", nil)
	for _, c := range []struct {
		unit       string
		multiplier uint32
		length     time.Duration
	}{
		{"SECOND", 30, 30 * time.Second}, {"MINUTE", 7, 7 * time.Minute}, {"HOUR", 5, 5 * time.Hour},
		{"DAY", 3, 72 * time.Hour}, {"MONTH", 2, 60 * 24 * time.Hour},
	} {
		descriptor := fmt.Sprintf("a=1,1/%s,x%d", c.unit, c.multiplier)
		resp, err := f.ask(descriptor)
		testutil.Must(t, err)
		testutil.Equal(t, "the multiplier", resp.Statuses[0].CurrentLimit.UnitMultiplier.GetValue(), c.multiplier)

		// The service works out the end of an unused window itself, and must agree with the cluster.
		config, err := rules.Build([]rules.Document{{Domain: "shop"}}, rules.Options{})
		testutil.Must(t, err)
		match, err := config["shop"].Match(parseRequest(descriptor).Descriptors[0])
		testutil.Must(t, err)
		left := resp.Statuses[0].DurationUntilReset.AsDuration()
		testutil.Equal(t, "the reset of "+descriptor, match.Limits[0].UntilReset(f.Now()).Round(time.Second), left)

		f.Advance(left)
		f.wantResponse(descriptor, "OK 0/1")
		f.Advance(c.length - time.Second)
		f.wantResponse(descriptor, "OVER_LIMIT !0/1")
		f.Advance(time.Second)
		f.wantResponse(descriptor, "OK 0/1")
	}
}

func TestARequestThatMatchesTooManyLimitsChargesNothing(t *testing.T) {
	f := start(t, "{key: a, "+hourly(2)+"}", nil)
	f.wantResponse(strings.Repeat("a=1 ", api.MaxBatch+1),
		fmt.Sprintf("the request matches %d limits; the maximum is %d", api.MaxBatch+1, api.MaxBatch))
	f.wantResponse("a=1", "OK 1/2")
}

func TestARuleWithAnUnusablePolicyLeavesTheOthersInForce(t *testing.T) {
	for _, c := range []struct {
		name, other, policy, failure string
		passes                       int
	}{
		{"a window", hourly(3), "typo", "typo", 3},
		{"a policy", "policy: plan", "typo", "typo", 2},
		{"a billed policy", "policy: bill", "typo", "typo", 10},
		{"a shadow rule", "policy: bill", "typo, shadow_mode: true", "typo", 10},
		{"count_denied", hourly(3), "typo, count_denied: true", "typo", 3},
		{"quotas", hourly(3) + ", quota_mode: true", "typo, quota_mode: true", "typo", 3},
		{"a concurrency limit", "policy: bill", "slots", "permit", 10},
	} {
		for _, setting := range []string{"false", "true"} {
			t.Run(c.name+"/"+setting, func(t *testing.T) {
				f := start(t, "{key: a, "+c.other+"}, {key: b, policy: "+c.policy+"}",
					vars{chargeOnlyIfAllowed: setting, "LOCAL_CACHE_SIZE_IN_BYTES": "1"})
				for range c.passes { // the call fails, so Envoy's failure_mode_deny decides
					testutil.Contains(t, "the response", formatResponse(f.ask("b=k a=k")), c.failure)
				}
				for range 10 {
					testutil.Contains(t, "the response", formatResponse(f.ask("b=k a=k")), "OVER_LIMIT", " !0/")
				}
			})
		}
	}
}

func TestADenialStandsWhileAnotherShardIsDown(t *testing.T) {
	for _, setting := range []string{"false", "true"} {
		f := start(t, "{key: a, policy: plan}, {key: b, policy: bill}, {key: q, policy: plan, quota_mode: true}",
			vars{chargeOnlyIfAllowed: setting})
		f.wantResponse("a=k,+2", "OK 0/2")
		f.wantResponse("a="+keyWithoutLeader+" a=k", "OVER_LIMIT 0/0 !0/2")
		testutil.Contains(t, "with room", formatResponse(f.ask("a="+keyWithoutLeader+" b=k")), "no leader")
		testutil.Equal(t, "the usage", f.used("bill"), 0)
		testutil.Contains(t, "with quotas", formatResponse(f.ask("q="+keyWithoutLeader+" q=k")), "no leader")
	}
}

func TestADeniedBurstDoesNotUseUpTheDay(t *testing.T) {
	const day = "{unit: day, requests_per_unit: 100}"
	for name, rule := range map[string]string{
		"a policy": "policy: daily",
		"windows":  "rate_limits: [{unit: second, requests_per_unit: 5}, " + day + "]",
		"a bucket": "rate_limits: [{algorithm: token_bucket, unit: second, requests_per_unit: 5}, " + day + "]",
	} {
		t.Run(name, func(t *testing.T) {
			f := start(t, "{key: a, "+rule+"}", nil)
			passes := func(requests int) (n int) {
				for range requests {
					if strings.HasPrefix(formatResponse(f.ask("a=k")), "OK") {
						n++
					}
				}
				f.Advance(time.Second)
				return n
			}
			testutil.Equal(t, "the burst's allowed requests", passes(150), 5)
			later := 0
			for range 25 {
				later += passes(6)
			}
			testutil.Equal(t, "the allowed requests after the burst", later, 95)
		})
	}
}

// Envoy may send an addend after the response, and the budget would never run out if the last one didn't count.
func TestAnAddendIsChargedEvenIfItDoesNotFit(t *testing.T) {
	f := start(t, "{key: a, policy: daily}", nil)
	f.wantResponse("a=k,+4", "OK 1/5")
	f.wantResponse("a=k,+4", "OVER_LIMIT !0/5")
	f.wantResponse("a=k,+0", "OVER_LIMIT !0/5")
}
