//go:build check

package sdk

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// A row is a call with its answers before and in an outage. All rows of a scenario share that outage.
type row struct {
	Op, Budgets     string
	Healthy, Outage string
	Except          map[string]string // by language: the answer if no node responds
	Because         string
}

// calls gives each budget the first place once, which must not change the answer.
func (r row) calls(t *testing.T) (calls []call) {
	var all []api.Budget
	for text := range strings.FieldsSeq(r.Budgets) {
		policy, name, _ := strings.Cut(text, "/")
		all = append(all, api.Budget{Policy: "$own-" + policy, Key: tagged(name)})
	}
	for i, first := range all {
		fields := map[string]any{"op": cmp.Or(r.Op, "take"), "policy": first.Policy, "key": first.Key}
		switch others := slices.Concat(all[i+1:], all[:i]); {
		case r.Op == "atomic":
			fields["with"] = others
		case len(others) > 0:
			fields["also"] = others
		}
		if r.Op == "refund" {
			fields["cost"] = 1
		}
		text, err := json.Marshal(fields)
		testutil.Must(t, err)
		var c call
		testutil.Must(t, json.Unmarshal(text, &c))
		calls = append(calls, c)
	}
	return calls
}

// tagged returns a key in the shard that faults hit.
func tagged(name string) string { return "{" + key + "}" + name }

// answerOf returns a text such as "allowed" or "allowed by open".
func (r row) answerOf(t *testing.T, d *driver, state string) string {
	switch state {
	case "healthy":
		return r.Healthy
	case "without a leader":
		return r.Outage
	case "cut off":
		for languages, text := range r.Except {
			if (mark{languages, r.Because}).includes(t, d.name) {
				return text
			}
		}
		return r.Outage
	}
	t.Fatalf("unknown rows %q", state)
	return ""
}

func (r *run) checkRows(t *testing.T, name, state string) {
	var checks []func()
	for _, row := range r.rows {
		for _, c := range row.calls(t) {
			for _, d := range r.drivers {
				want, ids := row.answerOf(t, d, state), d.send(t, c, step{})
				if state == "healthy" { // so that all clients learn in the same order
					d.await(t, ids)
				}
				checks = append(checks, func() {
					if a := d.await(t, ids)[0]; !a.matches(want) {
						t.Errorf("%s, %s (%s): %s of %q, with %s first: got %s by %s, want %s", d.name, name, state,
							c["op"], row.Budgets, c["policy"], a.Result, cmp.Or(a.Source, a.Code), want)
					}
				})
			}
		}
	}
	for _, check := range checks {
		check()
	}
}

func (a answer) matches(text string) bool {
	if text == "failed" { // the outcome depends on whether the client had already noticed the outage
		isError := a.Result == "not_applied" || a.Result == "unknown"
		return isError && a.Code != string(api.InvalidRequest)
	}
	result, source, _ := strings.Cut(text, " by ")
	return a.Result == result && (source == "" || a.Source == source)
}
