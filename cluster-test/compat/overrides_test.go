//go:build check

package compat

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// shopFile is a policy file, with room for one more limit.
const shopFile = `name: shop
limits:
  - {name: second, rate: 100, per: 1s}
  - {name: month, algorithm: fixed_window, rate: 1000, per: month, keep: 12}
  %s
anonymous:
  limits: [{name: second, rate: 5, per: 1s}]
plans:
  free: []
  team: [{name: month, rate: 10000}]
  pro: [{name: second, rate: 200}, {name: month, rate: 50000, overage: true}]
overrides:
  - {key: file-plan, plan: team}
  - {key: file-deny, action: deny}
  - key: file-list
    limits:
      - {name: second, rate: 900, per: 1s}
      - {name: month, algorithm: fixed_window, rate: 9000, per: month}
`

const (
	shopOverrides = "/v1/policies/shop/overrides"
	anonymously   = "anonymous " // a prefix for the keys of [customers]
)

// customers has what each key must get, as [termsOf] describes it.
type customers map[string]string

// withTranslation is the only release that served format 10 and accepted the edits of format 11.
var withTranslation = releasesFrom("0.17.0")[0]

func TestTheOverridesOfAClusterThatWasNeverFinalizedKeepTheirMeaning(t *testing.T) {
	forEach(t, lastWithLists, func(t *testing.T, old *version) {
		current.binary(t)
		withTranslation.extract(t)
		withTranslation.binary(t)
		nodes := startCluster(t, old, 3, "--shards=1")
		want := fillShop(t, nodes[0])
		want.check(t, "before the upgrade", nodes)
		roll := func(v *version) {
			for _, n := range nodes {
				restartAs(t, n, v)
				want.check(t, fmt.Sprintf("after %s has restarted as %s", n.ID, v.name), nodes)
			}
		}

		roll(withTranslation)
		want.editUnfinalized(t, nodes[0])
		applyOlderFiles(t, nodes[0])
		want.check(t, "after translated edits", nodes)
		roll(current)
		wantServedFormat(t, newClient(t, nodes.URLs()))
		checkOlderFiles(t, nodes[0])
		finalize(t, newClient(t, nodes.URLs()))
		want.check(t, "after finalization", nodes)

		applyShop(t, nodes[0], "- {name: jobs, algorithm: concurrency, max: 3}")
		for key, terms := range want {
			if strings.Contains(terms, "=") && !strings.HasPrefix(key, anonymously) {
				want[key] += " jobs=3"
			}
		}
		want.check(t, "after the policy has gained a limit", nodes)

		want.editFinalized(t, nodes[0])
		want.check(t, "after edits of layers", nodes)
	})
}

func applyShop(t *testing.T, n *process.Node, moreLimits string) {
	mustCommand(t, n, "policy", "apply", fileWith(t, fmt.Sprintf(shopFile, moreLimits)))
}

// fillShop stores each kind of override that 0.16.0 has.
func fillShop(t *testing.T, n *process.Node) customers {
	applyShop(t, n, "")
	const month = `{"name": "month", "algorithm": "fixed_window", "rate": 7000, "per": "month"}`
	for _, override := range []string{
		`{"key": "plan", "plan": "pro", "starts_on": 17}`,
		`{"key": "boosted", "plan": "team"}`,
		`{"key": "{acme}*", "plan": "team"}`,
		`{"key": "trial", "plan": "team"}`, `{"key": "trial", "plan": "pro", "ttl": "336h"}`,
		`{"key": "ended-trial", "plan": "team"}`, `{"key": "ended-trial", "plan": "pro", "ttl": "336h"}`,
		`{"key": "downgrade", "plan": "pro", "ttl": "336h", "then": {"plan": "team"}}`,
		`{"key": "merge", "merge": true, "limits": [{"name": "second", "rate": 300}]}`,
		`{"key": "merge-on-plan", "plan": "pro"}`,
		`{"key": "merge-on-plan", "merge": true, "limits": [{"name": "second", "rate": 400}], "ttl": "168h"}`,
		`{"key": "custom", "limits": [{"name": "second", "rate": 700, "per": "1s"}, ` + month + `]}`,
		`{"key": "only-quota", "limits": [` + month + `]}`,
		`{"network": "10.0.0.0/8", "limits": [{"name": "second", "rate": 50, "per": "1s"}]}`,
		`{"key": "exempt", "action": "allow"}`,
		`{"key": "denied", "action": "deny"}`,
		`{"key": "suspended", "plan": "pro"}`, `{"key": "suspended", "action": "deny", "ttl": "168h"}`,
		`{"key": "pardoned", "plan": "team"}`, `{"key": "pardoned", "action": "deny", "ttl": "168h"}`,
		`{"key": "canceled", "plan": "team"}`, `{"key": "canceled", "plan": "pro", "ttl": "336h"}`,
		`{"key": "banned", "plan": "team"}`, `{"key": "banned", "action": "ban"}`,
	} {
		mustCall(t, n, "PUT "+shopOverrides+"?force=true", override)
	}
	return customers{
		"stranger": "second=100 month=1000", "contract": "second=100 month=1000",
		"plan":    "day 17: second=200 month=50000+overage",
		"boosted": "second=100 month=10000", "{acme}": "second=100 month=10000", "{acme}ann": "second=100 month=10000",
		"trial": "second=200 month=50000+overage", "ended-trial": "second=200 month=50000+overage",
		"downgrade": "second=200 month=50000+overage", "canceled": "second=200 month=50000+overage",
		"merge": "second=300 month=1000", "merge-on-plan": "second=400 month=50000+overage",
		"custom": "second=700 month=7000", "only-quota": "month=7000",
		"file-plan": "second=100 month=10000", "file-list": "second=900 month=9000", "file-deny": "denied",
		"exempt": "exempt", "denied": "denied", "suspended": "denied", "pardoned": "denied", "banned": "denied",
		anonymously + "10.1.2.3": "second=50", anonymously + "192.0.2.1": "second=5",
	}
}

// editUnfinalized sends the requests of format 11 to a node that stores them as format 10.
func (want customers) editUnfinalized(t *testing.T, n *process.Node) {
	mustCall(t, n, "PUT "+shopOverrides, `{"key": "contract", "limits": [{"name": "month", "rate": 2000}]}`)
	want["contract"] = "second=100 month=2000"
	mustCall(t, n, "PUT "+shopOverrides, `{"key": "custom", "limits": [{"name": "second", "rate": 800}]}`)
	want["custom"] = "second=800 month=7000"
	mustCall(t, n, "PUT "+shopOverrides,
		`{"key": "boosted", "limits": [{"name": "second", "rate": 500}], "ttl": "168h"}`)
	want["boosted"] = "second=500 month=10000"

	mustCall(t, n, "DELETE "+shopOverrides+"?key=ended-trial&kind=trial", "")
	want["ended-trial"] = "second=100 month=10000"
	mustCall(t, n, "DELETE "+shopOverrides+"?key=pardoned&action=deny", "")
	want["pardoned"] = "second=100 month=10000"
	mustCall(t, n, "DELETE "+shopOverrides+"?key=canceled&kind=plan", "")
	want["canceled"] = "second=100 month=1000"
	mustCall(t, n, "DELETE "+shopOverrides+"?key=plan&kind=boost", "") // it has none
}

// editFinalized adds layers that format 10 couldn't keep, and uncovers those that 0.16.0 has stored beneath others.
func (want customers) editFinalized(t *testing.T, n *process.Node) {
	for _, body := range []string{
		`{"key": "trial", "limits": [{"name": "second", "rate": 600}], "ttl": "1h"}`,
		`{"key": "downgrade", "limits": [{"name": "second", "rate": 600}], "ttl": "1h"}`,
		`{"key": "plan", "limits": [{"name": "second", "rate": 600}]}`,
	} {
		mustCall(t, n, "PUT "+shopOverrides, body)
	}
	for _, query := range []string{
		"key=trial&kind=trial", "key=downgrade&kind=trial", "key=merge-on-plan&kind=boost", "key=boosted&kind=boost",
		"key=merge&kind=contract", "key=suspended&action=deny", "key=banned&action=ban",
	} {
		mustCall(t, n, "DELETE "+shopOverrides+"?"+query, "")
	}
	maps.Copy(want, customers{
		"trial":         "second=600 month=10000 jobs=3",
		"downgrade":     "second=600 month=50000+overage jobs=3", // a plan with a successor isn't a trial
		"plan":          "day 17: second=600 month=50000+overage jobs=3",
		"merge-on-plan": "second=200 month=50000+overage jobs=3",
		"boosted":       "second=100 month=10000 jobs=3",
		"merge":         "second=100 month=1000 jobs=3",
		"suspended":     "second=200 month=50000+overage jobs=3",
		"banned":        "second=100 month=10000 jobs=3",
	})
}

// check waits until each node has the right terms for each key. A follower may lag behind an edit.
func (want customers) check(t *testing.T, when string, nodes process.Cluster) {
	t.Helper()
	for _, n := range nodes {
		testutil.EventuallyOK(t, fmt.Sprintf("%s has the right terms %s", n.ID, when), func() error {
			for _, key := range slices.Sorted(maps.Keys(want)) {
				got, err := termsOf(t, n, key)
				if err != nil || got != want[key] {
					return fmt.Errorf("%s has %q, want %q (error: %v)", key, got, want[key], err)
				}
			}
			return nil
		})
	}
}

// termsOf describes a key's access, or its billing day and limits. It doesn't use the Go client, whose parameter
// include=kinds nodes of 0.16.0 refuse.
func termsOf(t *testing.T, n *process.Node, key string) (string, error) {
	key, isAnonymous := strings.CutPrefix(key, anonymously)
	body := fmt.Sprintf(`{"policy": "shop", "key": %q, "anonymous": %t}`, key, isAnonymous)
	status, answer := call(t, n, rootToken, "POST /v1/explain", body)
	if status != http.StatusOK {
		return "", fmt.Errorf("status %d: %v", status, answer)
	}
	text, err := json.Marshal(answer)
	testutil.Must(t, err)
	var x api.Explanation
	testutil.Must(t, json.Unmarshal(text, &x))
	switch {
	case x.Source == api.SourceOverride && x.Passes:
		return "exempt", nil
	case x.Source == api.SourceOverride:
		return "denied", nil
	}
	var parts []string
	if x.BillingDay != 0 {
		parts = append(parts, fmt.Sprintf("day %d:", x.BillingDay))
	}
	for _, l := range x.Limits {
		part := fmt.Sprintf("%s=%d", l.Name, l.Limit)
		if slices.Contains(x.Overage, l.Name) {
			part += "+overage"
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, " "), nil
}
