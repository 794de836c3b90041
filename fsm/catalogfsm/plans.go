package catalogfsm

import (
	"maps"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// An override stores only the name of its plan, so editing a plan touches no override.

// assignment has the fields of an [api.Override] with a plan. Others may have a billing day that they have kept, or be
// from a file.
type assignment struct {
	Plan     string `json:"plan,omitempty"`
	StartsOn int64  `json:"starts_on,omitempty"`
	FromFile bool   `json:"from_file,omitempty"`
}

// assignment returns the zero value if o is nil.
func (o *override) assignment() assignment {
	if o == nil {
		return assignment{}
	}
	return o.terms.label().assignment
}

// countPlans adds delta to the keys of o's plan, and of the plans that it covers. o may be nil.
func (t *overrideTable) countPlans(o *override, delta int) {
	for ; o != nil; o = o.then {
		plan := o.assignment().Plan
		if plan == "" {
			continue
		}
		if t.planKeys == nil {
			t.planKeys = map[string]int{}
		}
		if t.planKeys[plan] += delta; t.planKeys[plan] == 0 {
			delete(t.planKeys, plan)
		}
	}
}

// checkPlans returns a problem if doc lacks a plan that has keys.
func (t *overrideTable) checkPlans(doc *api.Policy) *api.Problem {
	for _, plan := range slices.Sorted(maps.Keys(t.planKeys)) {
		if _, ok := doc.Plans[plan]; !ok {
			return PlanInUse(doc.Name, plan, t.planKeys[plan])
		}
	}
	return nil
}

// PlanInUse returns the problem for the removal of a plan that has keys.
func PlanInUse(policyName, plan string, keys int) *api.Problem {
	return api.NewProblem(api.Conflict, "plan %s can't be removed, because it has %s; move its keys to another "+
		"plan first; 'rlstore policy override list %s --plan %[1]s' shows them",
		plan, describe.Count(keys, "key", "keys"), policyName)
}
