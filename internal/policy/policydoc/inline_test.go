package policydoc

import (
	"testing"

	"github.com/rlstore/rlstore/internal/policy"
)

func TestEqualInlineLimitsShareBuckets(t *testing.T) {
	groups := [][]string{
		{`[{"rate":5,"per":"1m"}]`, `[{"name":"default","rate":5,"per":"60s","burst":5}]`,
			"[ {\n\"burst\": 5, \"per\": \"1m0s\", \"rate\": 5, \"algorithm\": \"token_bucket\"} ]"},
		{`[{"rate":6,"per":"1m"}]`},
		{`[{"rate":5,"per":"2m"}]`},
		{`[{"rate":5,"per":"1m","burst":6}]`},
		{`[{"name":"x","rate":5,"per":"1m"}]`},
		{`[{"rate":5,"per":"1m"},{"rate":6,"per":"1m"}]`},
		{`[{"rate":6,"per":"1m"},{"rate":5,"per":"1m"}]`},
		{`[{"algorithm":"fixed_window","rate":5,"per":"1m"}]`},
		{`[{"algorithm":"sliding_window","rate":5,"per":"1m"}]`},
		{`[{"algorithm":"fixed_window","rate":5,"per":"month"}]`},
		{`[{"algorithm":"concurrency","max":5}]`},
	}
	owner := map[string]int{}
	for i, group := range groups {
		for _, text := range group {
			set, err := ParseInline([]byte(text))
			if err != nil {
				t.Fatalf("%s: %v", text, err)
			}
			if set.Revision != 0 || policy.CheckName(set.Policy) == nil {
				t.Errorf("%s: a stored policy could have the name %q and revision %d", text, set.Policy, set.Revision)
			}
			if j, ok := owner[string(set.Encoded)]; ok && j != i {
				t.Errorf("groups %d and %d share the encoding of %q", i, j, set.Policy)
			}
			if j, ok := owner[set.Policy]; ok && j != i {
				t.Errorf("groups %d and %d share %q", i, j, set.Policy)
			}
			owner[set.Policy], owner[string(set.Encoded)] = i, i
		}
	}
	if len(owner) != 2*len(groups) {
		t.Errorf("%d groups have %d identities", len(groups), len(owner)/2)
	}
}
