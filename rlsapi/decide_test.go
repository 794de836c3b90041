package rlsapi

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
)

func TestDecisions(t *testing.T) {
	a2, b5 := "{key: a, "+hourly(2)+"},", "{key: b, "+hourly(5)+"},"
	for name, c := range map[string]struct{ rules, setting, script string }{
		"denied hits count, but not in the next window": {a2 + b5, "", `a=1 a=1 a=1 b=1 -> OVER_LIMIT 1/2 0/2 !0/2 4/5;
			a=2 b=1 -> OK 1/2 3/5; a=1,+9 -> OVER_LIMIT !0/2; a=1,20/HOUR -> OK 7/20; 1h; a=1 -> OK 1/2`},
		"addend 0":     {a2, "", "a=1,+0 a=1,+2 a=1,+0 -> OK 2/2 0/2 0/2; a=1 a=1,+0 -> OVER_LIMIT !0/2 !0/2"},
		"huge addends": {a2, "", "a=1,+9223372036854775807 a=2,+18446744073709551615 a=1 a=2 -> OVER_LIMIT !0/2 !0/2 !0/2 !0/2"},
		"any value":    {a2, "", "a=\x00 a=\x00 a= a=" + strings.Repeat("x", 900) + " -> OK 1/2 0/2 1/2 1/2"},
		"limit 0":      {"{key: a, " + hourly(0) + "}", "", "a=1 -> OVER_LIMIT !0/0"},
		"lookup": {a2 + "{key: a, value: 'v*p*', " + hourly(3) + "}, {key: a, value: 'v*', " + hourly(4) + "}, {key: a, value: vip, descriptors: [" + b5 + "]}", "",
			"a=x a=vp a=vip2 a=v a=vip a=vip,b=1 b=1,a=vip a=x,b=1 -> OK 1/2 2/3 2/3 3/4 0/0 4/5 0/0 0/0"},
		"share_threshold": {"{key: a, value: 'v*', share_threshold: true, descriptors: [" + b5 + "]}", "", "a=v1,b=1 a=v2,b=1 a=v2,b=2 -> OK 4/5 3/5 4/5"},
		"limits in requests": {"{key: a, shadow_mode: true, " + hourly(9) + "}", "",
			"z=1,3/DAY a=1,0/DAY -> OVER_LIMIT 2/3 !0/0; a=1 a=1,3/ -> invalid rate limit unit 'UNKNOWN'; a=1 -> OK 8/9"},
		"unlimited replaces": {"{key: a, rate_limit: {name: x, unit: Day, requests_per_unit: 2}}, {key: b, rate_limit: {unlimited: true, replaces: [{name: x}]}}", "",
			"a=1 b=1 -> OK 0/0 4294967295/0; a=1 -> OK 1/2"},
		"shadow rule":    {"{key: a, shadow_mode: yes, " + hourly(1) + "}", "", "a=1,+2 -> OK 0/1"},
		"shadow service": {a2, "SHADOW_MODE", "a=1,+3 -> OK !0/2"},
		"quota rule": {"{key: q, quota_mode: true, " + hourly(1) + "}," + a2, "",
			"q=1,+2 q=2 -> OK !0/1 0/1; q=1 q=2 a=1 -> OVER_LIMIT !0/1 !0/1 1/2; q=3 a=1,+2 -> OVER_LIMIT 0/1 !0/2"},
		"quota service": {a2, "QUOTA_MODE", "a=1,+3 a=2 -> OK !0/2 1/2; a=1 z=1 -> OVER_LIMIT !0/2 0/0"},
		"free denials":  {a2 + b5, "STOP_CACHE_KEY_INCREMENT_WHEN_OVERLIMIT", "a=1,+3 b=1 -> OVER_LIMIT !0/2 5/5; a=1,+2 b=1 -> OK 0/2 4/5; b=1 a=1 -> OVER_LIMIT 4/5 !0/2"},
		"token bucket": {"{key: a, rate_limit: {algorithm: token_bucket, unit: second, requests_per_unit: 1, burst: 3}}", "",
			"a=1,+3 -> OK 0/1; 2s; a=1 -> OK 1/1; a=1,+99 a=1,+0 -> OVER_LIMIT !0/1 !0/1; 5s; a=1 -> OK 1/1"},
		"several limits": {"{key: a, rate_limits: [{unit: second, requests_per_unit: 2}, {unit: day, requests_per_unit: 4}, {unit: day, requests_per_unit: 5}]}", "",
			"a=1,+3 -> OVER_LIMIT !0/2; 1s; a=1 -> OK 0/4; a=1 -> OVER_LIMIT !0/4"},
		"shadow policy":  {"{key: a, policy: trial}", "", "a=1 a=1 a=1,+0 -> OK 0/1 0/1 0/1"},
		"no descriptors": {a2, "", "-> rate limit descriptor list must not be empty"},
	} {
		t.Run(name, func(t *testing.T) { start(t, c.rules, vars{c.setting: "t"}).play(c.script) })
	}
}

func TestAPolicySharesItsKeysAndOverridesWithOtherCallers(t *testing.T) {
	w := start(t, "{key: user, policy: plan}", nil)
	_, err := w.Client().PutOverride(t.Context(), "plan", api.Override{Key: "vip", Limits: []api.Limit{{Rate: 9, Per: api.Duration(time.Hour)}}})
	must(t, err)
	_, err = w.Client().Take(t.Context(), "plan", "ann", 2)
	must(t, err)
	w.play("user=vip user=ann -> OVER_LIMIT 8/9 !0/2")
}

func TestWindowsAreCountedFrom1970(t *testing.T) {
	for unit, length := range map[string]int64{"second": 1, "minute": 60, "day": 86400, "week": 7 * 86400, "month": 30 * 86400, "year": 365 * 86400} {
		w := start(t, "{key: a, rate_limit: {requests_per_unit: 1, unit: "+unit+"}}", nil)
		resp, err := w.ask("a=1")
		must(t, err)
		left := length - w.Now().Unix()%length
		if got := resp.Statuses[0].DurationUntilReset.Seconds; got != left {
			t.Errorf("the %s ends in %d s, want %d", unit, got, left)
		}
		w.play(fmt.Sprintf("%ds; a=1 -> OVER_LIMIT !0/1; 1s; a=1 -> OK 0/1", left-1))
	}
}

func TestHeadersAndMetadata(t *testing.T) {
	w := start(t, "{key: a, detailed_metric: true, metadata: {m: {x: 1}}, "+hourly(9)+"}, {key: b, metadata: {m: {x: 2, z: [3]}}, "+hourly(5)+"}",
		vars{"LIMIT_RESPONSE_HEADERS_ENABLED": "1", "LIMIT_LIMIT_HEADER": "L", "RESPONSE_DYNAMIC_METADATA": "1"})
	for _, c := range [][3]string{
		{"a=1 b=1", "L=5 RateLimit-Remaining=4 RateLimit-Reset=3590 ", `{"descriptors":[{"entries":["a=1"]},{"entries":["b=1"]}],"domain":"shop","metadata":{"m":{"x":1,"z":[3]}}}`},
		{"a=1,+8 b=1,+9", "L=5 RateLimit-Remaining=0 RateLimit-Reset=3590 ", `"hitsAddend":9}],"domain":"shop","metadata":{"m":{"x":1}}}`},
		{"z=1", "", `"domain":"shop"}`},
	} {
		resp, err := w.ask(c[0])
		must(t, err)
		headers := ""
		for _, h := range resp.ResponseHeadersToAdd {
			headers += h.Key + "=" + h.Value + " "
		}
		if metadata, _ := json.Marshal(resp.DynamicMetadata.AsMap()); headers != c[1] || !strings.HasSuffix(string(metadata), c[2]) {
			t.Errorf("%s got %s and %s", c[0], headers, metadata)
		}
	}
}

func TestJSON(t *testing.T) {
	w := start(t, "{key: a, "+hourly(2)+"}", nil)
	const request = `{"domain": %q, "hits_addend": 2, "descriptors": [{"entries": [{"key": "a"}]}]}`
	for _, c := range [][2]string{{"shop", `200 {"overallCode":"OK"`}, {"shop", "429 {"}, {"other", "200 {"}, {"", "400 Bad Request"}} {
		if got := w.page("18080/json", fmt.Sprintf(request, c[0]))(); !strings.HasPrefix(got, c[1]) {
			t.Errorf("domain %q got %s, want %s", c[0], got, c[1])
		}
	}
}
