package policydoc

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const policyWithoutOverrides = "name: api\nlimits: [{rate: 1, per: 1s}]\n"

func TestMistakesInAFilesOverridesHaveALineAndAPath(t *testing.T) {
	for overrides, want := range map[string]string{
		"\n# - {key: k, action: deny}": "3 overrides: the list is missing; write overrides: []",
		"\n- key: *\n  action: deny":   `4 : invalid YAML or JSON: a value that begins with * or & needs quotes`,
		"[{key: k, limits: [{rate: 1.0005k, per: 1s}]}]": "3 overrides[0].limits[0].rate: must be a whole number, " +
			"not 1.0005k; k means 1000",

		"{key: k}":                              "3 overrides: must be a list",
		"\n- k":                                 "4 overrides[0]: must be a mapping",
		"\n- key: k\n  action: deny\n  ttl: 1h": "6 overrides[0].ttl: overrides in a policy file are permanent",
		"[{key: k, expires_in_ms: 5}]":          "3 overrides[0].expires_in_ms: overrides in a policy file are",
		"\n- {key: k, limits: [{rate: x}]}":     "4 overrides[0].limits[0].rate: ",

		"\n- {network: '::A/128', action: deny}\n- {network: '::a/128', action: allow}": "5 overrides[1]: duplicate",
	} {
		_, errs := ParseAll([]byte(policyWithoutOverrides + "overrides: " + overrides))
		if got := formatErrors(errs); len(errs) != 1 || !strings.HasPrefix(got, want) {
			t.Errorf("overrides: %s\ngot %swant %s", overrides, got, want)
		}
	}
}

func TestOnlyFilesCanListOverrides(t *testing.T) {
	_, errs := Parse([]byte(policyWithoutOverrides+"overrides: []"), "api")
	testutil.Contains(t, "errors", formatErrors(errs), "3 overrides: only files for 'rlstore policy apply'")
}

func TestTheEditsOfALongListDoNotGrow(t *testing.T) {
	testutil.Equal(t, "edits", len(SplitEdit(make([]api.Override, 21_000), nil)), 21)
}

func TestSplitEditsFitIntoRequests(t *testing.T) {
	put := make([]api.Override, EditSize)
	for i := range put {
		put[i].Reason = strings.Repeat("<", 1000) // JSON needs 6 bytes for each
	}
	edits := SplitEdit(put, make([]api.OverrideID, EditSize+1))
	testutil.Equal(t, "edits", len(edits), 3)
	changes := 0
	for _, e := range edits {
		body, err := json.Marshal(e)
		testutil.Must(t, err)
		testutil.Between(t, "bytes", len(body), 1, api.MaxBody)
		testutil.Between(t, "changes", len(e.Put)+len(e.Delete), 1, EditSize)
		changes += len(e.Put) + len(e.Delete)
	}
	testutil.Equal(t, "all changes", changes, len(put)+EditSize+1)
}

func TestALongListOfOverridesIsParsedInPieces(t *testing.T) {
	const count = 5000
	var b strings.Builder
	for i := range count {
		fmt.Fprintf(&b, "  - key: k%d\n    action: deny # %s\n", i, strings.Repeat("x", 200))
	}
	items := b.String()
	long := "name: api\noverrides: # all\n" + items
	const limits = "limits: [{rate: 1, per: 1s}]\n"

	docs, errs := ParseAll([]byte(long + limits + "---\n" + strings.Replace(long, "api", "b", 1) + limits))
	if len(docs) != 2 {
		t.Fatal(formatErrors(errs))
	}
	for _, d := range docs {
		testutil.Equal(t, "overrides", len(d.Overrides), count)
		testutil.Equal(t, "last key", d.Overrides[count-1].Key, "k4999")
	}
	for want, file := range map[string]string{
		"10003 overrides[5000]: duplicate":    long + "  - {key: k0, action: deny}\n" + limits,
		"10003 limits[0].rate: ":              long + "limits: [{per: 1s}]\n",
		"'rlstore policy override set -f'":    "name: api\noverrides: [" + strings.Repeat("{key: k}, ", 110_000) + "]",
		"the document is ":                    strings.Replace(long, "overrides", "limits", 1),
		"the maximum is 1048576. Split it in": "name: api\noverrides:\n- [" + strings.Repeat("a,", 1<<20) + "]\n",
	} {
		_, errs := ParseAll([]byte(file))
		if got := formatErrors(errs); len(errs) != 1 || !strings.Contains(got, want) {
			t.Errorf("got %.300s, want %s", got, want)
		}
	}
}
