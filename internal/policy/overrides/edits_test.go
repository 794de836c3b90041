package overrides_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAnExpiryIsMentionedOnlyIfItCanConcernTheKey(t *testing.T) {
	type changes = []api.PolicyRevision
	for name, tc := range map[string]struct {
		earlier changes
		want    bool
	}{
		"another key":         {changes{{Override: "10.0.0.2"}}, false},
		"another network":     {changes{{Network: "11.0.0.0/8"}}, false},
		"the key":             {changes{{Override: "10.0.0.1"}}, true},
		"its prefix":          {changes{{Override: "10.*"}}, true},
		"its network":         {changes{{Network: "10.0.0.0/8"}}, true},
		"a batch":             {changes{{Set: 2}}, true},
		"a complete history":  {slices.Repeat(changes{{Override: "other"}}, 18), false},
		"a truncated history": {slices.Repeat(changes{{Override: "other"}}, 19), true},
	} {
		for _, end := range (changes{{Revision: 51, Expired: 1}, {Revision: 51, Removed: 2}}) {
			history := api.RevisionList{Revisions: append(changes{end}, tc.earlier...)}
			editsSince := overrides.EditsSince(func(string) (api.RevisionList, error) { return history, nil })
			got := editsSince(api.Denial{Policy: "api", Key: "10.0.0.1", PolicyRevision: 50})
			testutil.Equal(t, name+": "+got, strings.Contains(got, "maybe the key's"), tc.want)
		}
	}
}
