package policydoc

import (
	"bytes"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

func FuzzParse(f *testing.F) {
	f.Add([]byte("name: api\nlimits:\n  - {name: burst, rate: 100, per: 1s, burst: 200}\nmode: strict\n"), "api")
	f.Add([]byte(`{"name":"a","limits":[{"rate":5,"per":"1m"},{"rate":1,"per":"24h"}],"revision":4}`), "")
	f.Add([]byte("\xff\xfe\x28\x20\x28\x20@\x00"), "x") // UTF-16, with two line breaks
	f.Add([]byte("limits: &a [*a]\n---\n<<: !!x 1\n"), "x")
	f.Add([]byte("%TAG ! tag:x,2000:\n--- !t\nname: \"\\u0041\"\n"), "")
	f.Fuzz(func(t *testing.T, doc []byte, name string) {
		p, errs := Parse(doc, name)
		checkErrors(t, errs, doc)
		if len(errs) == 0 {
			checkAccepted(t, p)
		}
	})
}

func FuzzParseAll(f *testing.F) {
	f.Add([]byte("name: a\nlimits: [{rate: 5, per: 1m}]\n---\nname: ns/b\nlimits: [{rate: 1, per: 24h}]\n"))
	f.Add([]byte("# nothing\n---\n---\n...\n"))
	f.Add([]byte("{\"name\":\"a\",\"limits\":[{\"rate\":5,\"per\":\"1m\"}]}\n---\nname: a\nlimits: [*x]"))
	f.Fuzz(func(t *testing.T, file []byte) {
		docs, errs := ParseAll(file)
		checkErrors(t, errs, file)
		if len(errs) > 0 {
			return
		}
		seen := map[string]bool{}
		for _, d := range docs {
			checkAccepted(t, d.Policy)
			if seen[d.Policy.Name] {
				t.Errorf("two documents are named %s", d.Policy.Name)
			}
			seen[d.Policy.Name] = true
		}
	})
}

func FuzzParseOverride(f *testing.F) {
	f.Add([]byte("key: vip:*\nlimits: [{rate: 5, per: 1m}]\nreason: they pay\nttl: 720h\n"))
	f.Add([]byte(`{"key":"a","limits":[{"algorithm":"concurrency","max":5}],"revision":4}`))
	f.Add([]byte("{key: a, plan: pro, starts_on: 17}"))
	f.Add([]byte("key: &a [*a]\n---\nkey: '*a*'\n"))
	f.Fuzz(func(t *testing.T, doc []byte) {
		o, errs := WriteParser{}.Parse(doc)
		checkErrors(t, errs, doc)
		if len(errs) == 0 &&
			(api.CheckKey(o.Key) != nil || len(o.Limits) == 0 && o.Plan+o.Action == "" || policy.CheckOverrideSupported(&o) != nil) {
			t.Errorf("accepted as %+v", o)
		}
	})
}

func FuzzParseInline(f *testing.F) {
	f.Add([]byte(`[{"name":"b","rate":1,"per":"1s"}]`))
	f.Add([]byte(`[{"rate":100,"per":"1m0s","burst":200},{"algorithm":"token_bucket","rate":5,"per":"24h"}]`))
	f.Add([]byte(`[{"rate":1e3,"per":1}]`))
	f.Add([]byte(`[{"algorithm":"fixed_window","rate":5,"per":"month"},` +
		`{"algorithm":"sliding_window","rate":5,"per":"1s"},{"algorithm":"concurrency","max":5}]`))
	f.Add([]byte(`{"limits":null}`))
	f.Fuzz(func(t *testing.T, limits []byte) {
		set, err := ParseInline(limits)
		if err != nil {
			if p, ok := err.(*api.Problem); !ok || p.Code != api.InvalidPolicy || len(p.Errors) == 0 {
				t.Fatalf("%v is not an invalid-policy problem with a list of errors", err)
			}
			return
		}
		again, rest, err := wire.CutLimitSet(set.Encoded)
		if err != nil || len(rest) != 0 || !bytes.Equal(wire.AppendLimitSet(nil, &again), set.Encoded) {
			t.Fatalf("the encoding %x does not decode to the same limits: %v", set.Encoded, err)
		}
		if policy.CheckName(set.Policy) == nil || set.Revision != 0 || len(set.Limits) == 0 {
			t.Fatalf("accepted as %+v", set.LimitSet)
		}
		for _, l := range set.Limits {
			isMonthly := l.Algorithm == wire.FixedWindow && l.PerNS == 0
			hasPeriod := isMonthly || l.PerNS >= int64(policy.MinPer) && l.PerNS <= int64(policy.MaxPer)
			hasRate := hasPeriod && l.Rate >= 1 && l.Rate <= api.MaxCost
			hasBurst := l.Burst >= 1 && l.Burst <= api.MaxCost
			if hasRate == (l.Algorithm == wire.Concurrency) || !hasBurst || l.Algorithm > wire.Concurrency {
				t.Fatalf("out of bounds: %+v", l)
			}
		}
	})
}

// checkErrors checks that errors point to lines that exist, except those about the name in the URL.
func checkErrors(t *testing.T, errs []api.FieldError, doc []byte) {
	for _, e := range errs {
		if e.Message == "" || e.Line < 1 && e.Path != "name" || e.Line > len(splitLines(doc))+1 {
			t.Errorf("a document of %d lines: %+v", len(splitLines(doc)), e)
		}
	}
}

// checkAccepted checks what must be true of every parsed policy.
func checkAccepted(t *testing.T, p api.Policy) {
	if policy.CheckName(p.Name) != nil || len(p.Limits) == 0 || p.Revision != 0 || policy.CheckSupported(&p) != nil {
		t.Errorf("accepted as %+v", p)
	}
	checkReparses(t, p)
}

// splitLines returns the lines of text, by YAML's rules. There is at least one.
func splitLines(text []byte) []string {
	return strings.Split(strings.TrimSuffix(lineBreaks.Replace(string(text)), "\n"), "\n")
}

// lineBreaks turns all line breaks of YAML into "\n", also in UTF-16.
var lineBreaks = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\x85", "\n", "\u2028", "\n", "\u2029", "\n",
	"\x20\x28", "\n", "\x28\x20", "\n", "\x20\x29", "\n", "\x29\x20", "\n")
