package policydoc

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// TestDocuments runs the transcripts in testdata/documents. Each shows a text, and then its normalized form or
// all its errors with their lines. -rewrite updates the results. Commands:
//
//	policy [url=NAME]   one policy
//	file                several policies
//	inline              the limits of a request
func TestDocuments(t *testing.T) {
	datadriven.Walk(t, "testdata/documents", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) (out string) {
			text := []byte(d.Input)
			switch d.Cmd {
			case "file":
				docs, errs := ParseAll(text)
				for _, doc := range docs {
					out += fmt.Sprintf("line %d: %s", doc.Line, formatPolicy(doc.Policy))
				}
				return out + formatErrors(errs)
			case "inline":
				set, err := ParseInline(text)
				if err != nil {
					return formatErrors(api.AsProblem(err).Errors)
				}
				return fmt.Sprintf("%s, smallest burst %d", set.Policy, set.MinBurst)
			}
			var name string
			d.MaybeScanArgs(t, "url", &name)
			p, errs := Parse(text, name)
			if len(errs) > 0 {
				return formatErrors(errs)
			}
			checkReparses(t, p)
			return formatPolicy(p)
		})
	})
}

// formatErrors formats errors as golden text, one per line.
func formatErrors(errs []api.FieldError) string {
	var b strings.Builder
	for _, e := range errs {
		fmt.Fprintf(&b, "%d %s: %s\n", e.Line, e.Path, e.Message)
	}
	return b.String()
}

// formatPolicy returns the JSON of a policy, with each limit on its own line.
func formatPolicy(p api.Policy) string {
	b, _ := json.Marshal(p)
	breakLines := strings.NewReplacer(`[{"name"`, "[\n  {\"name\"", `,{"name"`, ",\n  {\"name\"", "}],", "}],\n ")
	return breakLines.Replace(string(b)) + "\n"
}

// checkReparses checks that the server accepts the JSON that it returned itself.
func checkReparses(t *testing.T, p api.Policy) {
	t.Helper()
	p.Revision, p.ZoneRules = 7, []api.ZoneShift{{0, 3600}, {1, 0}}
	b, err := json.Marshal(p)
	testutil.Must(t, err)
	again, errs := Parse(b, p.Name)
	if len(errs) > 0 {
		t.Fatalf("the server rejects its own JSON %s:\n%s", b, formatErrors(errs))
	}
	p.Revision, p.ZoneRules = 0, nil
	if !reflect.DeepEqual(again, p) {
		t.Fatalf("got %+v, want %+v", again, p)
	}
}
