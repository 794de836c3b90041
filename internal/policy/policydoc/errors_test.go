package policydoc

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestOversizedTextsAreRejected(t *testing.T) {
	_, errs := Parse(bytes.Repeat([]byte(" "), maxDocumentBytes+1), "")
	testutil.Equal(t, "document", formatErrors(errs), "1 : the document is 65537 bytes; the maximum is 65536\n")
	_, errs = WriteParser{}.Parse(bytes.Repeat([]byte(" "), maxDocumentBytes+1))
	testutil.Equal(t, "override", formatErrors(errs), "1 : the document is 65537 bytes; the maximum is 65536\n")
	_, errs = ParseAll(make([]byte, maxFileBytes+1))
	testutil.Equal(t, "file", formatErrors(errs), "1 : the file is 16777217 bytes; the maximum is 16777216\n")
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
			start := testutil.CPUTime(t)
			_, asPolicy := Parse([]byte(doc), "")
			_, asOverride := WriteParser{}.Parse([]byte(doc))
			if p, o := len(asPolicy), len(asOverride); min(p, o) == 0 || max(p, o) > maxErrors+1 {
				t.Errorf("got %d errors as a policy and %d as an override, want 1 to %d", p, o, maxErrors+1)
			}
			for _, e := range append(asPolicy, asOverride...) {
				if len(e.Path)+len(e.Message) > 1000 {
					t.Errorf("an error is %d bytes long, want at most 1000", len(e.Path)+len(e.Message))
				}
			}
			if d := testutil.CPUTime(t) - start; d > 5*time.Second {
				t.Errorf("parsing took %s of processor time, want at most 5s", d)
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
	const first = "line 2, limits[0].rate: must be at least 1, not 0"
	testutil.Equal(t, "the detail of two errors", p.Detail, "2 errors, starting with "+first)
	testutil.Equal(t, "the detail of one error", Problem(errs[:1]).Detail, first)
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
}
