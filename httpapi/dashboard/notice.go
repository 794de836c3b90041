package dashboard

import (
	"encoding/json"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/overrides"
)

// The details of a change reach the next page in its URL. Anyone can write a link, so a notice shows only the URL's
// numbers, and names that the policy has.

// Chosen returns the page's buckets in the policy that its URL names.
func (req *pageRequest) Chosen() (buckets []*bucket) {
	switch data := req.Data.(type) {
	case keyData:
		buckets = data.Buckets
	case *customer:
		buckets = data.Accounts
	}
	return slices.DeleteFunc(slices.Clone(buckets), func(b *bucket) bool { return b.Name != req.FormValue("policy") })
}

// chosenTerms returns the limits and the plans of [pageRequest.Chosen].
func (req *pageRequest) chosenTerms() (limits []api.Limit, plans []string) {
	for _, b := range req.Chosen() {
		limits = slices.Concat(limits, b.OwnLimits, b.part.Limits)
		plans = append(plans, b.Plans()...)
	}
	return limits, plans
}

func hasLimit(limits []api.Limit, name string) bool {
	return slices.ContainsFunc(limits, func(l api.Limit) bool { return l.Name == name })
}

// BillChanges returns what the refund that has led to this page has changed.
func (req *pageRequest) BillChanges() (changes []describe.BillChange) {
	var claimed []describe.BillChange
	if json.Unmarshal([]byte(req.FormValue("bill")), &claimed) != nil {
		return nil
	}
	limits, _ := req.chosenTerms()
	for _, c := range claimed {
		if hasLimit(limits, c.Limit) {
			c.Unit = unitOf(limits, c.Limit)
			changes = append(changes, c)
		}
	}
	return changes
}

// Replaced returns what the form that has led to this page has replaced.
func (req *pageRequest) Replaced() (list []api.Override) {
	limits, plans := req.chosenTerms()
	hasText := func(l api.Limit) bool {
		numbers := api.Limit{
			Name: l.Name, Rate: l.Rate, Per: l.Per, Burst: l.Burst, Max: l.Max, Keep: l.Keep, StartsOn: l.StartsOn,
			Credits: l.Credits, Overage: l.Overage, Stated: l.Stated, // which is never shown
		}
		return l != numbers || !hasLimit(limits, l.Name)
	}
	isNoneOr := func(names []string, name string) bool { return name == "" || slices.Contains(names, name) }
	for _, text := range req.URL.Query()["replaced"] {
		var o api.Override
		if json.Unmarshal([]byte(text), &o) != nil {
			continue
		}
		if slices.ContainsFunc(o.Limits, hasText) {
			o.Limits = nil
		}
		isKind := o.Kind == api.KindAction || isNoneOr(overrides.RemovableKinds, o.Kind)
		if isKind && isNoneOr(policy.Actions, o.Action) && isNoneOr(plans, o.Plan) {
			list = append(list, o)
		}
	}
	return list
}
