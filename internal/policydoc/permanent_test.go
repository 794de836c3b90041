package policydoc

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const policyWithoutOverrides = "name: api\nlimits: [{rate: 1, per: 1s}]\n"

func TestMistakesInAFilesOverridesHaveALineAndAPath(t *testing.T) {
	for overrides, want := range map[string]string{
		"\n# - {key: k, action: deny}":          "3 overrides: the list is missing; write overrides: []",
		"{key: k}":                              "3 overrides: must be a list",
		"\n- k":                                 "4 overrides[0]: must be a mapping",
		"\n- key: k\n  action: deny\n  ttl: 1h": "6 overrides[0].ttl: overrides in a policy file are permanent",
		"[{key: k, expires_in_ms: 5}]":          "3 overrides[0].expires_in_ms: overrides in a policy file are",
		"\n- {key: k, limits: [{per: 1s}]}":     "4 overrides[0].limits[0].rate: ",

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
