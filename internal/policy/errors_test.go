package policy

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
)

func TestParseReportsEveryErrorWithItsPosition(t *testing.T) {
	const some = "\nlimits: [{rate: 5, per: 1m}]\n"
	cases := []struct{ name, doc, urlName, want string }{
		{"all errors, sorted by line",
			`mode: fast
on_unavailable: fail
enforcement: maybe
limits:
- rate: "100"
  per: 60
- rate: 1.5
  per: 1s
  burst: true
- {}
- 3
- rate: 0
  per: 9000h
  burst: 99999999999999999999
colour: blue
`, "", `
1 name: missing; add a name such as api
1 mode: invalid mode "fast"; use strict, leased, soft, auto
2 on_unavailable: invalid on_unavailable "fail"; use closed, open, local
3 enforcement: invalid enforcement "maybe"; use enforce, shadow, off
5 limits[0].rate: must be a number, not text; remove the quotes
6 limits[0].per: missing unit; write 60s or 60ms, for example
7 limits[1].rate: must be a whole number such as 100, not "1.5"
9 limits[1].burst: must be a whole number such as 100, not "true"
10 limits[2].rate: missing; add the tokens per period, such as 100
10 limits[2].per: missing; add the length of the period, such as 1s or 24h
11 limits[3]: must be a mapping such as {rate: 100, per: 1s}, not a number
12 limits[4].rate: must be 1 to 9007199254740991, not 0
13 limits[4].per: must be 1ms to 8784h, not 9000h
14 limits[4].burst: must be 1 to 9007199254740991, not 99999999999999999999
15 colour: unknown field "colour"; use name, limits, mode, lease_ttl, sync_interval, hot_keys, on_unavailable, on_unavailable_for, enforcement, time_zone, headers, pool, max_keys, anonymous, revision, time_zone_rules
`},
		{"a mistyped field is one error",
			"name: a\nlimit:\n- {rate: 1, per: 1s, brust: 5}\n", "", `
2 limit: unknown field "limit"; did you mean limits?
3 limits[0].brust: unknown field "brust"; did you mean burst?
`},
		{"a limit's fields at the top level",
			"name: a\nrate: 5\nper: 1s\nburst: 9\n", "", `
2 rate: put this field under limits, as in limits: [{rate: 100, per: 1s, burst: 200}]
3 per: put this field under limits, as in limits: [{rate: 100, per: 1s, burst: 200}]
4 burst: put this field under limits, as in limits: [{rate: 100, per: 1s, burst: 200}]
`},

		{"duplicate fields",
			"name: a\nlimits:\n- rate: 1\n  per: 1s\n  rate: 2\nname: a\n", "", `
5 limits[0].rate: duplicate field, also set on line 3
6 name: duplicate field, also set on line 1
`},
		{"JSON", "{\"name\":\"a\",\n\"limits\":[{\"rate\":1e3,\n\"per\":\"1s\",\"Rate\":1}]}", "", `
2 limits[0].rate: must be a whole number such as 100, not "1e3"
3 limits[0].Rate: unknown field "Rate"; did you mean rate?
`},
		{"numbers that only YAML knows",
			"name: a\nlimits:\n- rate: 1_000\n  per: 1s\n  burst: 0x10\n- rate: 010\n  per: 1:30\n", "", `
3 limits[0].rate: must be a whole number such as 100, not "1_000"
5 limits[0].burst: must be a whole number such as 100, not "0x10"
6 limits[1].rate: must be a whole number such as 100, not "010"
7 limits[1].per: invalid duration "1:30"; use a value such as 500ms, 1m30s or 24h
`},
		{"fields without a value",
			"name:\nlimits:\n- name:\n  rate:\n  per:\n  burst:\nmode:\n", "", `
1 name: missing value; add one or remove the field
3 limits[0].name: missing value; add one or remove the field
4 limits[0].rate: missing value; add one or remove the field
5 limits[0].per: missing value; add one or remove the field
6 limits[0].burst: missing value; add one or remove the field
7 mode: missing value; add one or remove the field
`},
		{"lists and mappings instead of values",
			"name: [a]\nlimits: {rate: 1}\nmode: {}\nrevision: [1]", "", `
1 name: must be text, not a list
2 limits: must be a list such as [{rate: 100, per: 1s}], not a mapping
3 mode: must be text, not a mapping
4 revision: must be a whole number; the server sets it, so you can remove the field
`},
		{"a rate above one token per nanosecond",
			"name: a\nlimits: [{rate: 1000001, per: 1ms}]", "", `
2 limits[0].rate: 1000001 per 1ms is too fast; the maximum is 10^9 per second
`},
		{"fields of other algorithms",
			`name: a
limits:
- {rate: 1, per: month, max: 3}
- {algorithm: leaky, rate: 1, per: 1s}
- {algorithm: fixed_window, rate: 1, per: month, burst: 5}
- {algorithm: fixed_window, rate: 1, per: 1d}
- {algorithm: sliding_window, rate: 1, per: month, burst: 1, max: 1}
- {algorithm: sliding_window}
- {algorithm: concurrency, rate: 1, per: 1s, burst: 5, max: 5}
- {algorithm: concurrency}
- {algorithm: concurrency, max: 0}
- {algorithm: fixed_window, rate: 1, per: 7h}
- {algorithm: fixed_window, rate: 1, per: 168h}
`, "", `
3 limits[0].max: only concurrency limits have max; use rate and per
3 limits[0].per: only fixed_window limits can use month; write a duration such as 24h
4 limits[1].algorithm: invalid algorithm "leaky"; use token_bucket, fixed_window, sliding_window, concurrency
5 limits[2].burst: only token_bucket limits have burst; remove it
6 limits[3].per: days aren't supported; write 24h instead of 1d
7 limits[4].max: only concurrency limits have max; use rate and per
7 limits[4].per: only fixed_window limits can use month; write a duration such as 24h
7 limits[4].burst: only token_bucket limits have burst; remove it
8 limits[5].rate: missing; add the tokens per period, such as 100
8 limits[5].per: missing; add the length of the period, such as 1s or 24h
9 limits[6].rate: concurrency limits have no rate; remove it
9 limits[6].per: concurrency limits have no per; remove it
9 limits[6].burst: concurrency limits have no burst; remove it
10 limits[7].max: missing; add the number of permits that can be held at the same time, such as 10
11 limits[8].max: must be 1 to 9007199254740991, not 0
12 limits[9].per: fixed windows can't last 7h; use a length that divides a day, such as 1m, 6h or 24h, or 168h for a week, or month
`},
		{"fields of other modes",
			`name: a
mode: soft
lease_ttl: 1s
hot_keys: [x]
on_unavailable_for: 1m
limits: [{rate: 1, per: 1s}]
sync_interval: 5ms
---
`, "", `
3 lease_ttl: lease_ttl only works with mode leased or auto; remove it
4 hot_keys: hot_keys only works with mode auto; remove it
5 on_unavailable_for: on_unavailable_for only works with on_unavailable open or local; remove it
7 sync_interval: must be 10ms to 1m, not 5ms
`},
		{"more fields of other modes, and a fraction of a millisecond",
			"name: a\nmode: leased\nlease_ttl: 100ms1us\nsync_interval: 1s\n" +
				"on_unavailable: open\non_unavailable_for: 1ms\nlimits: [{rate: 1, per: 1s}]", "", `
3 lease_ttl: must be a whole number of milliseconds, not 100.001ms
4 sync_interval: sync_interval only works with mode soft; remove it
6 on_unavailable_for: must be 1s to 8784h, not 1ms
`},
		{"modes that don't work with concurrency limits",
			"name: a\nlimits:\n- {rate: 1, per: 1s}\n- {algorithm: concurrency, max: 1}\nmode: leased\non_unavailable: open\n", "", `
5 mode: "leased" does not work with concurrency limits; remove the field
6 on_unavailable: "open" does not work with concurrency limits; remove the field
`},
		{"invalid and duplicate hot keys",
			"name: a\nmode: auto\nhot_keys: [a, \"\", 7, a, {}]\nlimits: [{rate: 1, per: 1s}]", "", `
3 hot_keys[1]: ` + api.AsProblem(api.CheckKey("")).Detail + `
3 hot_keys[2]: must be text, not a number; put it in quotes
3 hot_keys[3]: duplicate key "a"
3 hot_keys[4]: must be text, not a mapping
`},
		{"too many hot keys",
			"name: a\nmode: auto\nhot_keys: [" + strings.Repeat("k,", 65) + "]\nlimits: [{rate: 1, per: 1s}]", "", `
3 hot_keys: too many keys: 65; the maximum is 64
`},
		{"an unknown time zone",
			"name: a\ntime_zone: Mars/Olympus\nlimits:\n- {algorithm: fixed_window, rate: 1, per: 24h}", "", `
2 time_zone: unknown time zone "Mars/Olympus"; use an IANA name such as UTC or Europe/Berlin
`},
		{"the machine's time zone",
			"name: a\ntime_zone: Local\nlimits:\n- {algorithm: fixed_window, rate: 1, per: 24h}", "", `
2 time_zone: unknown time zone "Local"; use an IANA name such as UTC or Europe/Berlin
`},
		{"an invalid unit and warn_at",
			"name: a\nlimits: [{rate: 1, per: 1s, unit: US dollars, warn_at: 101%}]", "", `
2 limits[0].unit: invalid unit "US dollars"; use one word, such as tokens or microdollars
2 limits[0].warn_at: must be a whole percentage from 1% to 100%, such as 80%
`},
		{"a time zone without a fixed window",
			"name: a\ntime_zone: Europe/Berlin\nlimits:\n- {rate: 1, per: 24h}", "", `
2 time_zone: time_zone only works with fixed_window limits; remove it
`},
		{"duplicate names of limits",
			"name: a\nlimits:\n- {name: x, rate: 1, per: 1s}\n- {name: x, rate: 1, per: 1s}\n" +
				"- {name: limit-4, rate: 1, per: 1s}\n- {rate: 1, per: 1s}", "", `
4 limits[1].name: duplicate name "x", also used by limits[0]
6 limits[3].name: duplicate name "limit-4", also used by limits[2]
`},
		{"a number as name", "name: 42" + some, "", `
1 name: must be text, not a number; put it in quotes
`},
		{"invalid names", "name: Api\nlimits: [{name: a/b, rate: 1, per: 1s}]", "", `
1 name: invalid policy name "Api": ` + nameRule + `; you can add a namespace, as in team/api
2 limits[0].name: invalid name "a/b": ` + nameRule + `
`},
		{"a name that differs from the URL's", "name: b" + some, "a", `
1 name: the document has the name "b", but the URL has "a"; use the same name
`},
		{"an invalid name in the URL", "limits: [{rate: 5, per: 1m}]", "A", `
0 name: invalid policy name "A": ` + nameRule + `; you can add a namespace, as in team/api
`},
		{"a reserved name", "name: ns/overrides" + some, "", `
1 name: invalid policy name "ns/overrides": the word overrides is reserved
`},
		{"no limits", "name: a\n", "", `
1 limits: missing; add a list such as [{rate: 100, per: 1s}]
`},
		{"empty limits", "name: a\nlimits: []\n", "", `
2 limits: the list is empty; add a limit such as {rate: 100, per: 1s}
`},
		{"too many limits", "name: a\nlimits: [" + strings.Repeat("1,", 17) + "]", "", `
2 limits: too many limits: 17; the maximum is 16
`},
		{"anchors, aliases, tags and merge keys",
			"name: &n a\nlimits:\n- {rate: 1, per: 1s, <<: {burst: 1}}\n- !!map {rate: 1}\n- {rate: 2, per: 1s, name: *n}\n", "", `
1 name: YAML anchors are not supported; remove &n
3 limits[0].<<: YAML merge keys are not supported; write out the fields
4 limits[1]: YAML tags are not supported; remove !!map
5 limits[2].name: YAML aliases are not supported; write out the value
`},
		{"an alias without an anchor", "name: a\nlimits: *x\n", "", `
2 : invalid YAML or JSON: alias *x has no anchor; write out the value
`},
		{"two documents", "name: a" + some + "---\nname: b" + some, "", `
4 : only one policy is allowed here
`},
		{"an empty document", "# nothing\n", "", `
1 : the document is empty; a policy needs at least a name and limits
`},
		{"null", "null", "", `
1 : must be a mapping such as {name: api, limits: [{rate: 100, per: 1s}]}, not null
`},
		{"a list", "- name: a\n", "", `
1 : must be a mapping such as {name: api, limits: [{rate: 100, per: 1s}]}, not a list
`},
		{"a syntax error from the YAML scanner", "name: a\n\tlimits: 1\n", "", `
2 : invalid YAML or JSON: indent with spaces, not tabs
`},
		{"a tab before a list", "name: a\nlimits:\n\t- {rate: 5, per: 1s}\n", "", `
3 : invalid YAML or JSON: indent with spaces, not tabs
`},
		{"a character that starts no value", "name: @a\n# \t\n", "", `
1 : invalid YAML or JSON: found character that cannot start any token
`},
		{"a syntax error from the YAML parser", "name: a\nlimits: [{rate: 5, per: 1s}\n", "", `
2 : invalid YAML or JSON: did not find expected ',' or ']'
`},
		{"invalid JSON", `{"name":"a" "limits":[]}`, "", `
1 : invalid YAML or JSON: did not find expected ',' or '}'
`},
		{"a document that is too large", strings.Repeat(" ", maxDocumentBytes+1), "", `
1 : the document is 65537 bytes; the maximum is 65536
`},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			_, errs := Parse([]byte(c.doc), c.urlName)
			if got := formatErrors(errs); got != c.want[1:] {
				t.Errorf("got\n%swant%s", got, c.want)
			}
		})
	}
}

func TestMaliciousDocumentsAreRejectedQuickly(t *testing.T) {
	laughs := "a: &a [x,x,x,x,x,x,x,x,x]\n"
	for c := 'b'; c < 'z'; c++ {
		laughs += fmt.Sprintf("%c: &%c [%s]\n", c, c, strings.Repeat(fmt.Sprintf("*%c,", c-1), 9))
	}
	cases := map[string]string{
		"a billion laughs":  laughs,
		"deep lists":        "limits: " + strings.Repeat("[", 9000) + strings.Repeat("]", 9000),
		"deeper lists":      strings.Repeat("[", maxDocumentBytes),
		"deep mappings":     strings.Repeat("{a: ", 9000),
		"deep indentation":  strings.Repeat("- ", maxDocumentBytes/2),
		"many fields":       strings.Repeat("a: 1\n", maxDocumentBytes/5),
		"many other fields": manyFields(),
		"many documents":    strings.Repeat("---\na\n", maxDocumentBytes/6),
		"a long name":       "name: " + strings.Repeat("x", maxDocumentBytes-10),
	}
	for name, doc := range cases {
		t.Run(name, func(t *testing.T) {
			start := time.Now()
			_, errs := Parse([]byte(doc), "")
			if len(errs) == 0 {
				t.Error("the document was accepted")
			}
			if len(errs) > maxErrors+1 {
				t.Errorf("got %d errors, want at most %d", len(errs), maxErrors+1)
			}
			for _, e := range errs {
				if len(e.Path)+len(e.Message) > 1000 {
					t.Errorf("an error is %d bytes long, want at most 1000", len(e.Path)+len(e.Message))
				}
			}
			if d := time.Since(start); d > 10*time.Second {
				t.Errorf("parsing took %s, want at most 10s", d)
			}
		})
	}
}

func manyFields() string {
	var b strings.Builder
	for i := 0; b.Len() < maxDocumentBytes-20; i++ {
		fmt.Fprintf(&b, "f%d: 1\n", i)
	}
	return b.String()
}

func TestProblemSummarizesErrors(t *testing.T) {
	_, errs := Parse([]byte("name: a\nlimits: [{rate: 0, per: 1}]"), "")
	p := Problem(errs)
	if p.Code != api.InvalidPolicy || p.Status != 422 || !reflect.DeepEqual(p.Errors, errs) {
		t.Errorf("got %+v, want invalid-policy with status 422 and all errors", p)
	}
	if want := "2 errors, starting with line 2, limits[0].rate: must be 1 to 9007199254740991, not 0"; p.Detail != want {
		t.Errorf("detail %q, want %q", p.Detail, want)
	}
	if p := Problem(errs[:1]); p.Detail != "line 2, limits[0].rate: must be 1 to 9007199254740991, not 0" {
		t.Errorf("got detail %q, want just the one error", p.Detail)
	}
	if p := Problem([]api.FieldError{{Message: "the file is empty"}}); p.Detail != "the file is empty" {
		t.Errorf("got detail %q, want just the one error", p.Detail)
	}
}

// Editors jump to these lines.
func TestErrorsPointToLinesThatExist(t *testing.T) {
	for doc, want := range map[string]int{
		"":                             1,
		"\n\n":                         1,
		"[[[[":                         1,
		"{\n":                          1,
		"name: y\nlimits: [":           2,
		"name: y\nlimits: [\n":         2,
		"name: y\r\nlimits: [\r\n":     2,
		"name: y\rlimits: [\r":         2,
		"a: \"x\n\n":                   2,
		"%YAML 1.1\n":                  1,
		"name: y\nlimits:\n":           2,
		strings.Repeat("#\n", 1<<16):   1,
		"name: y\nlimits: [{rate: 1}]": 2,
	} {
		_, errs := Parse([]byte(doc), "")
		if len(errs) == 0 {
			t.Errorf("%.40q is accepted", doc)
		}
		for _, e := range errs {
			if e.Path != "name" && e.Line != want {
				t.Errorf("%.40q: line %d, want %d: %s", doc, e.Line, want, e.Message)
			}
			if e.Line < 1 || e.Line > want {
				t.Errorf("%.40q: line %d does not exist: %s", doc, e.Line, e.Message)
			}
		}
	}
	if _, errs := ParseAll(make([]byte, maxFileBytes+1)); len(errs) != 1 || errs[0].Line != 1 {
		t.Errorf("a file that is too large: %s", formatErrors(errs))
	}
}
