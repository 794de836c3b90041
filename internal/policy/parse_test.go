package policy

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
)

const minute = api.Duration(time.Minute)

// fivePerMinute is the normalized form of {rate: 5, per: 1m}.
var fivePerMinute = api.Limit{Name: "default", Algorithm: "token_bucket", Rate: 5, Per: minute, Burst: 5}

// formatErrors formats errors as golden text, one per line.
func formatErrors(errs []api.FieldError) string {
	var b strings.Builder
	for _, e := range errs {
		fmt.Fprintf(&b, "%d %s: %s\n", e.Line, e.Path, e.Message)
	}
	return b.String()
}

func normalized(name string, limits ...api.Limit) api.Policy {
	return api.Policy{Name: name, Limits: limits, Mode: "strict", OnUnavailable: "closed", Enforcement: "enforce"}
}

func TestParseFillsInDefaults(t *testing.T) {
	second := api.Duration(time.Second)
	cases := []struct {
		name, doc, urlName string
		want               api.Policy
	}{
		{"a full document does not change",
			"name: api\nlimits:\n  - {name: burst, algorithm: token_bucket, rate: 100, per: 1s, burst: 200}\n" +
				"mode: strict\non_unavailable: closed\nenforcement: enforce\n", "",
			normalized("api", api.Limit{Name: "burst", Algorithm: "token_bucket", Rate: 100, Per: second, Burst: 200})},
		{"burst defaults to rate, and the name of a single limit to default",
			"name: api\nlimits: [{rate: 5, per: 1m}]", "",
			normalized("api", fivePerMinute)},
		{"limits without names are numbered",
			"name: a\nlimits: [{rate: 5, per: 60s}, {name: x, rate: 1, per: 1s}, {rate: 6, per: 1m0s}]", "",
			normalized("a",
				api.Limit{Name: "limit-1", Algorithm: "token_bucket", Rate: 5, Per: minute, Burst: 5},
				api.Limit{Name: "x", Algorithm: "token_bucket", Rate: 1, Per: second, Burst: 1},
				api.Limit{Name: "limit-3", Algorithm: "token_bucket", Rate: 6, Per: minute, Burst: 6})},
		{"JSON with tabs",
			"{\n\t\"name\":\"ns/a.b\",\n\t\"limits\":[{\"rate\":5,\"per\":\"1m\"}]}", "ns/a.b",
			normalized("ns/a.b", fivePerMinute)},
		{"the URL has the name",
			"limits: [{rate: 5, per: 1m}]", "ns/api",
			normalized("ns/api", fivePerMinute)},
		{"revision is ignored",
			"name: api\nrevision: 18446744073709551615\nlimits: [{rate: 5, per: 1m}]", "api",
			normalized("api", fivePerMinute)},
		{"minimum and maximum values",
			"name: api\nlimits: [{rate: 9007199254740991, per: 8784h, burst: 9007199254740991}, {rate: 1000000, per: 1ms, burst: 1}]", "",
			normalized("api",
				api.Limit{Name: "limit-1", Algorithm: "token_bucket", Rate: api.MaxCost, Per: maxPer, Burst: api.MaxCost},
				api.Limit{Name: "limit-2", Algorithm: "token_bucket", Rate: 1000000, Per: minPer, Burst: 1})},
		{"all algorithms and a time zone",
			`name: a
limits:
- {algorithm: fixed_window, rate: 5, per: month}
- {algorithm: fixed_window, rate: 5, per: 1m}
- {algorithm: sliding_window, rate: 6, per: 1m}
- {algorithm: concurrency, max: 7}
time_zone: Europe/Berlin
time_zone_rules: [[0, 3600]]
enforcement: off
`, "", api.Policy{Name: "a", Mode: "strict", OnUnavailable: "closed", Enforcement: "off", TimeZone: "Europe/Berlin", Limits: []api.Limit{
				{Name: "limit-1", Algorithm: "fixed_window", Rate: 5, Per: api.Month},
				{Name: "limit-2", Algorithm: "fixed_window", Rate: 5, Per: minute},
				{Name: "limit-3", Algorithm: "sliding_window", Rate: 6, Per: minute},
				{Name: "limit-4", Algorithm: "concurrency", Max: 7},
			}}},
		{"defaults of mode leased",
			"name: a\nmode: leased\non_unavailable: local\nlimits: [{rate: 5, per: 1m}]", "",
			api.Policy{Name: "a", Mode: "leased", LeaseTTL: api.Duration(5 * time.Second), OnUnavailable: "local", Enforcement: "enforce",
				Limits: []api.Limit{fivePerMinute}}},
		{"defaults of mode soft",
			"name: a\nmode: soft\nlimits: [{rate: 5, per: 1m}]", "",
			api.Policy{Name: "a", Mode: "soft", SyncInterval: second, OnUnavailable: "closed", Enforcement: "enforce",
				Limits: []api.Limit{fivePerMinute}}},
		{"all fields of mode auto and on_unavailable open",
			"name: a\nmode: auto\nlease_ttl: 100ms\nhot_keys: [x, 'user:{7}']\n" +
				"on_unavailable: open\non_unavailable_for: 60s\nlimits: [{rate: 5, per: 1m}]", "",
			api.Policy{Name: "a", Mode: "auto", LeaseTTL: minLeaseTTL, HotKeys: []string{"x", "user:{7}"},
				OnUnavailable: "open", OnUnavailableFor: minute, Enforcement: "enforce",
				Limits: []api.Limit{fivePerMinute}}},
		{"comments",
			`name: api
limits:
  - {name: burst, rate: 100, per: 1s, burst: 200}      # algorithm: token_bucket
  - {name: daily, algorithm: fixed_window, rate: 100000, per: 24h}
mode: strict                 # strict | leased | soft
on_unavailable: closed       # open | closed | local
enforcement: enforce         # enforce | shadow | off
`, "", normalized("api",
				api.Limit{Name: "burst", Algorithm: "token_bucket", Rate: 100, Per: second, Burst: 200},
				api.Limit{Name: "daily", Algorithm: "fixed_window", Rate: 100000, Per: 24 * 60 * minute})},
		{"empty documents are ignored",
			"# policies\n---\n---\nname: a\nlimits: [{rate: 5, per: 1m}]\n---\n", "",
			normalized("a", fivePerMinute)},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			got, errs := Parse([]byte(c.doc), c.urlName)
			if len(errs) > 0 {
				t.Fatalf("rejected:\n%s", formatErrors(errs))
			}
			if !reflect.DeepEqual(got, c.want) {
				t.Errorf("got  %+v\nwant %+v", got, c.want)
			}
			checkReparses(t, got)
		})
	}
}

// checkReparses checks that the server accepts the JSON that it returned itself.
func checkReparses(t *testing.T, p api.Policy) {
	t.Helper()
	p.Revision, p.ZoneRules = 7, []api.ZoneShift{{0, 3600}, {1, 0}}
	b, err := json.Marshal(p)
	if err != nil {
		t.Fatal(err)
	}
	again, errs := Parse(b, p.Name)
	if len(errs) > 0 {
		t.Fatalf("the server rejects its own JSON %s:\n%s", b, formatErrors(errs))
	}
	p.Revision, p.ZoneRules = 0, nil
	if !reflect.DeepEqual(again, p) {
		t.Fatalf("got %+v, want %+v", again, p)
	}
}

func TestParseAllUsesLineNumbersOfTheFile(t *testing.T) {
	docs, errs := ParseAll([]byte("# two\nname: a\nlimits: [{rate: 5, per: 1m}]\n---\n---\n\nname: b\nlimits: [{rate: 6, per: 1m}]\n---\n"))
	if len(errs) > 0 {
		t.Fatal(formatErrors(errs))
	}
	want := []Doc{
		{normalized("a", fivePerMinute), 2},
		{normalized("b", api.Limit{Name: "default", Algorithm: "token_bucket", Rate: 6, Per: minute, Burst: 6}), 7},
	}
	if !reflect.DeepEqual(docs, want) {
		t.Errorf("got  %+v\nwant %+v", docs, want)
	}

	docs, errs = ParseAll([]byte("name: a\nlimits: [{rate: 5, per: 1m}]\n---\nname: b\n" +
		"limits: [{rate: -6, per: 1m}]\n---\nname: a\nlimits: [{rate: 5, per: 1m}]\n---\nname: [\n"))
	if got, want := formatErrors(errs), `5 limits[0].rate: must be 1 to 9007199254740991, not -6
7 name: duplicate name "a", also defined on line 1
10 : invalid YAML or JSON: did not find expected node content
`; got != want || docs != nil {
		t.Errorf("got %v and\n%swant\n%s", docs, got, want)
	}

	if _, errs := ParseAll([]byte("---\n---\n")); formatErrors(errs) != "1 : the file is empty\n" {
		t.Errorf("an empty file: %s", formatErrors(errs))
	}
}

func TestHeadersMustBeAListOfKnownNames(t *testing.T) {
	const limits = "name: p\nlimits: [{rate: 1, per: 1s}]\n"
	for _, tc := range []struct{ field, want string }{
		{"headers: []", ""},
		{"headers: [x-ratelimit]", ""},
		{"headers: x-ratelimit", "must be a list"},
		{"headers: [x-ratelimit, x-ratelimit]", "duplicate value"},
		{"headers: [retry-after]", "headers[0]"},
	} {
		p, errs := Parse([]byte(limits+tc.field), "")
		if tc.want == "" {
			if errs != nil || strings.Contains(tc.field, "x-") != slices.Contains(p.Headers, XRateLimit) {
				t.Errorf("%s: got headers %q and errors %v, want the list as written", tc.field, p.Headers, errs)
			}
			continue
		}
		if len(errs) != 1 || errs[0].Line != 3 || !strings.Contains(errs[0].Path+": "+errs[0].Message, tc.want) {
			t.Errorf("%s: %+v, want %q", tc.field, errs, tc.want)
		}
	}
}
