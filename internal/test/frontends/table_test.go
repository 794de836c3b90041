package frontends

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// A table is the scenario about outages that all clients run. sdk/TESTING.md describes the fields.
type table struct {
	Name     string
	Limit    json.RawMessage // 1,000 tokens, which don't come back during a test
	Policies map[string]map[string]any
	Actions  map[string]string
	Rows     []row
}

type row struct {
	Op, Budgets, Healthy, Outage string
	Except                       map[string]string // by the name of a way
}

func readTable(t *testing.T) table {
	const name = "the table of outages"
	var scenarios []table
	testutil.Must(t, json.Unmarshal([]byte(testutil.ReadFile(t, "../../../sdk/scenarios.json")), &scenarios))
	i := slices.IndexFunc(scenarios, func(s table) bool { return s.Name == name })
	if i < 0 || len(scenarios[i].Rows) == 0 {
		t.Fatalf("sdk/scenarios.json has no rows in %q", name)
	}
	return scenarios[i]
}

// putPolicies creates the policies of the table, and "auto", in which the keys of memoryCases are promoted.
func (c *cluster) putPolicies(t *testing.T) {
	admin, table := c.client(t), readTable(t)
	var hotKeys []string
	for i := range memoryCases {
		hotKeys = append(hotKeys, fmt.Sprint("auto", i))
	}
	table.Policies["auto"] = map[string]any{"mode": "auto", "lease_ttl": "1m", "hot_keys": hotKeys}
	for name, fields := range table.Policies {
		if fields["limits"] == nil {
			fields["limits"] = []any{table.Limit}
		}
		doc, err := json.Marshal(fields)
		testutil.Must(t, err)
		_, err = admin.PutPolicyYAML(t.Context(), name, doc)
		testutil.Must(t, err)
		for key, action := range table.Actions {
			_, err := admin.PutOverride(t.Context(), name, api.Override{Key: "{k}" + key, Action: action})
			testutil.Must(t, err)
		}
	}
}

// check sends the calls of a row that a front end offers.
func (r row) check(t *testing.T, w way, send func(call) answer, when, text string) {
	if w.onlyTakes && r.Op != "" {
		return
	}
	routes := map[string]string{"reserve": "reservations", "permit": "permits"}
	for _, c := range takesOf(r.Budgets, w) {
		c.route = cmp.Or(routes[r.Op], r.Op, c.route)
		got := send(c)
		hasNoVerdict := r.Op == "peek" || r.Op == "refund"
		if hasNoVerdict && got != failed {
			got.verdict = "ok"
		}
		want(t, fmt.Sprintf("%s of %v %s", c.route, c.budgets, when), got, text)
	}
}
