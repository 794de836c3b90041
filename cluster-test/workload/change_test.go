//go:build soak

package workload

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// A new field of a policy fails this test until the editor changes it.
func TestTheEditorChangesEveryFieldInBothDirections(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	seen := map[string]map[int]bool{} // the results of comparing old and new values, by field
	note := func(before, after any) {
		for field, old := range reflect.ValueOf(before).Fields() {
			name := reflect.TypeOf(before).Name() + "." + field.Name
			if isOnlyForOverrides := name == "Limit.Stated" || name == "Limit.isPlain"; isOnlyForOverrides {
				continue
			}
			if seen[name] == nil {
				seen[name] = map[int]bool{}
			}
			seen[name][compare(old, reflect.ValueOf(after).FieldByIndex(field.Index))] = true
		}
	}
	edited := NewPolicies(rng).edited()
	for _, p := range drawCustomers(rng)[unedited:] {
		edited = append(edited, editedPolicy{Policy: p, changes: customerChanges})
	}
	for range 5000 {
		e := &edited[rng.IntN(len(edited))]
		before, after := e.Policy, changed(rng, e.Policy, e.changes)
		doc, err := json.Marshal(after)
		testutil.Must(t, err)
		if _, errs := policydoc.Parse(doc, after.Name); errs != nil {
			t.Fatalf("the editor would send the invalid policy %s: %v", doc, errs)
		}
		note(before, after)
		note(before.Limits[0], after.Limits[0])
		if before.Anonymous != nil && after.Anonymous != nil {
			note(*before.Anonymous, *after.Anonymous)
		}
		e.Policy = after
	}
	testutil.Equal(t, "some fields of the anonymous part were compared", len(seen["AnonymousPolicy.Limits"]) > 0, true)
	for name, results := range seen {
		fixed := name == "Policy.Name" || name == "Policy.Revision" || name == "Policy.ZoneRules"
		if !fixed && (!results[-1] || !results[1]) {
			t.Errorf("%s doesn't go both up and down", name)
		}
	}
}

// compare orders numbers by their values, and everything else by its text.
func compare(a, b reflect.Value) int {
	if a.CanInt() {
		return cmp.Compare(a.Int(), b.Int())
	}
	if anonymous, ok := a.Interface().(*api.AnonymousPolicy); ok {
		return cmp.Compare(fmt.Sprint(anonymous == nil), fmt.Sprint(b.IsNil()))
	}
	return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b))
}
