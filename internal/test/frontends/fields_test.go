package frontends

import (
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/test/identity"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// Several functions build the response to a take, and a field that one of them forgets is silently zero. So the
// test in this file compares which fields are set, whatever their names are.

// A fieldCase is a policy and a take. Together, the cases must set every field of each kind of response.
type fieldCase struct {
	name   string
	limits string // in YAML
	more   string // other fields of the policy

	maxWait time.Duration
	id      string
	also    bool // with a second budget
	credits bool // the key has a grant
}

// takesOfACase makes a key hot. The response to the last take counts.
const takesOfACase = 30

const (
	plenty = "{name: plenty, rate: 100000, per: 24h, unit: calls}"
	scarce = "{name: scarce, rate: 20, per: 24h}"
	month  = "{name: month, algorithm: fixed_window, per: month, keep: 2, "
)

var memoryFieldCases = []fieldCase{
	{name: "allowed", limits: plenty, more: "on_unavailable: open, on_unavailable_for: 1m"},
	{name: "denied", limits: scarce},
	{name: "window", limits: month + "rate: 100000}"},
	{name: "two-limits", limits: plenty + ", " + month + "rate: 100000}"},
	{name: "two-limits-denied", limits: plenty + ", " + scarce},
}

// Memory doesn't decide these.
var storeFieldCases = []fieldCase{
	{name: "wait", limits: "{rate: 20, per: 1h}", maxWait: 24 * time.Hour},
	{name: "shadowed", limits: scarce, more: "enforcement: shadow"},
	{name: "shadow-limit", limits: plenty + ", {rate: 1, per: 24h, enforcement: shadow}"},
	{name: "overage", limits: month + "rate: 1, overage: true}"},
	{name: "overage-and-limit", limits: plenty + ", " + month + "rate: 1, overage: true}"},
	{name: "credits", limits: month + "rate: 1, credits: true}", credits: true},
	{name: "remembered", limits: fmt.Sprintf("{rate: %d, per: 24h}", takesOfACase-1), more: "remember_denials: 1s"},
	{name: "duplicate", limits: plenty, id: "id"},
	{name: "also", limits: plenty, also: true},
}

// These fields are in no response of the cases.
var unsetFields = []string{
	"client.Decision.Used", "client.Decision.Limits.Used", // only in a peek
	"api.Decision.Used", "api.Decision.Limits.Used", "api.Decision.Limits.Held",
	"api.Decision.Headers", "api.Decision.Tightest", // only on request, and derived from the finished response
	"adapter.Result.Err",
}

// In a decision from memory, these fields have what the cluster last reported, which may be 0.
var staleFields = []string{
	"client.Decision.Limits.Remaining", "client.Decision.Limits.RetryAfter", "client.Decision.Limits.ResetAfter",
	"api.Decision.Limits.Remaining", "api.Decision.Limits.ResetAfterMS",
}

// A builder is one of the ways to get a response. Those with the same type of response must agree.
type builder struct {
	name string
	take func(c fieldCase, policy, key string) (response any, source string) // source is "" if it doesn't say
}

func startBuilders(t *testing.T, c *cluster) []builder {
	cl := c.client(t)
	viaClient := func(c fieldCase, policy, key string) (any, string) {
		opts := []client.TakeOption{client.MaxWait(c.maxWait)}
		if c.id != "" {
			opts = append(opts, client.RequestID(c.id+key))
		}
		if c.also {
			opts = append(opts, client.Also(policy, "{"+key+"}other"))
		}
		d, err := cl.Take(t.Context(), policy, key, 1, opts...)
		testutil.Must(t, err)
		return d, d.Source
	}
	viaJSON := func(url string) func(fieldCase, string, string) (any, string) {
		return func(c fieldCase, policy, key string) (any, string) {
			body := map[string]any{"policy": policy, "key": key, "max_wait_ms": c.maxWait.Milliseconds()}
			if c.id != "" {
				body["request_id"] = c.id + key
			}
			if c.also {
				body["also"] = []api.Budget{{Policy: policy, Key: "{" + key + "}other"}}
			}
			var d api.Decision
			testutil.Equal(t, "status", post(t, url+"/v1/take", body, &d), http.StatusOK)
			return d, d.Source
		}
	}
	viaAdapter := func(store adapter.Store) func(fieldCase, string, string) (any, string) {
		return func(c fieldCase, policy, key string) (any, string) {
			op := wire.Op{Kind: wire.Take, Key: key, Cost: 1, MaxWaitMS: c.maxWait.Milliseconds(), WantsReceipt: true}
			res := store.Decide(t.Context(), identity.Admin{}, []adapter.Request{{Policy: policy, Op: op}})[0]
			testutil.Must(t, res.Err)
			return res, ""
		}
	}
	return []builder{
		{"the Go client", viaClient},
		{"a node", viaJSON(c.url)},
		{"an edge", viaJSON("http://" + startEdge(t, c).HTTPAddr)},
		{"a node's adapter", viaAdapter(c.limiter.Adapter())},
		{"the client's adapter", viaAdapter(adapter.StoreOf(c.client(t)))},
	}
}

// respond makes a key hot, and returns a response. Unless the mode is strict, it comes from memory.
func (b builder) respond(t *testing.T, c fieldCase, mode, key string) (response any) {
	policy := c.name + "-" + mode
	for range takesOfACase - 1 {
		b.take(c, policy, key)
	}
	testutil.Eventually(t, policy+" is decided from memory through "+b.name, func() bool {
		var source string
		response, source = b.take(c, policy, key)
		return mode == api.ModeStrict || source != api.SourceStore
	})
	return response
}

func TestEveryBuilderOfAResponseSetsTheSameFields(t *testing.T) {
	cluster := startCluster(t)
	admin, builders := cluster.client(t), startBuilders(t, cluster)
	everSet := map[string]bool{}
	check := func(c fieldCase, modes ...string) {
		first := map[string]bool{} // whether a field is set in the first response that has it
		for _, mode := range modes {
			policy := c.name + "-" + mode
			doc := fmt.Appendf(nil, "{mode: %s, limits: [%s], %s}", mode, c.limits, c.more)
			_, err := admin.PutPolicyYAML(t.Context(), policy, doc)
			testutil.Must(t, err)
			for i, b := range builders {
				key := fmt.Sprint("k", i)
				if c.credits {
					grant := map[string]any{"policy": policy, "key": key, "id": "grant", "amount": 1000}
					testutil.Equal(t, "status", post(t, cluster.url+"/v1/credits", grant, new(any)), http.StatusOK)
				}
				response, got := reflect.ValueOf(b.respond(t, c, mode, key)), map[string]bool{}
				noteFields(got, response.Type().String(), response)
				for field, isSet := range got {
					everSet[field] = everSet[field] || isSet
					isStale := mode != api.ModeStrict && slices.Contains(staleFields, field)
					if want, ok := first[field]; !ok {
						first[field] = isSet
					} else if isSet != want && !isStale {
						t.Errorf("%s through %s: %s is set: %t, want %t", policy, b.name, field, isSet, want)
					}
				}
			}
		}
	}
	for _, c := range memoryFieldCases {
		check(c, api.ModeStrict, api.ModeLeased, api.ModeSoft)
	}
	for _, c := range storeFieldCases {
		check(c, api.ModeStrict)
	}
	for field, isSet := range everSet {
		if !isSet && !slices.Contains(unsetFields, field) {
			t.Errorf("no response has %s; fill it, or add a case that does", field)
		}
	}
}

// noteFields records for each exported field of v whether it is set. For a list, one element is enough.
func noteFields(isSet map[string]bool, path string, v reflect.Value) {
	for field, value := range v.Fields() {
		name := path + "." + field.Name
		switch {
		case field.Anonymous:
			noteFields(isSet, path, value)
		case field.IsExported():
			isSet[name] = isSet[name] || !value.IsZero()
			if strings.HasSuffix(name, ".Limits") {
				for _, limit := range value.Seq2() {
					noteFields(isSet, name, limit)
				}
			}
		}
	}
}
