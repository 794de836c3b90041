package dashboard

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/wire"
)

// question is a refusal by the dashboard itself. Confirming it sends force=dashboard, which the API never sees.
type question struct{ error }

func (q question) Unwrap() error { return q.error }

// checkIntent refuses the edits that the API accepts, but that support rarely means. The visitor can still force them.
func checkIntent(req *pageRequest, policy string, o *api.Override) error {
	if req.FormValue("force") != "" || overrides.IsBan(o) {
		return nil
	}
	x, _ := explainKey(req, policy, o.Key) // the edit itself will say what is wrong
	switch {
	case o.TTL > 0 && o.LimitFields != nil:
		return checkNoLockout(req, x.Terms)
	case overrides.IsPermanentPlan(o):
		return checkNotInherited(&x, o)
	}
	return nil
}

// checkNotInherited refuses to pin the plan that a key already gets from a wider target.
func checkNotInherited(x *api.Explanation, o *api.Override) error {
	lasting := findLayer(x, isLastingPlan)
	if lasting.Plan != o.Plan || lasting.Key == o.Key {
		return nil
	}
	advice := "to undo a trial, a contract or a boost, remove that layer instead"
	if o.StartsOn != 0 {
		advice = "set the billing day there instead, such as on the customer's page"
	}
	return fieldError(api.NeedsForce, "plan", "this plan already comes from a prefix or a network, and later "+
		"changes there would no longer apply here; %s", advice)
}

// canLockOut reports whether l is a quota that stays used up for days if it drops below the key's usage.
func canLockOut(l api.Limit) bool {
	isLong := l.Per == api.Month || time.Duration(l.Per) > 24*time.Hour
	return wire.TraitsOf(l).Window && isLong && !l.Overage
}

// CanLockOut reports whether the end of a larger plan can leave the key with nothing for days.
func (b *bucket) CanLockOut() bool { return slices.ContainsFunc(b.OwnLimits, canLockOut) }

// checkNoLockout refuses to raise a quota until a date, because its usage still counts when the quota drops back.
func checkNoLockout(req *pageRequest, limits []api.Limit) error {
	for _, l := range limits {
		if !canLockOut(l) || req.formInt("rate."+l.Name) <= l.Rate {
			continue
		}
		advice := "enter the period's last day and make the change anyway"
		if policy.IsBilled(l) {
			advice = "choose to end with the billing period"
		}
		if l.Credits {
			advice = "use Add credits instead, or " + advice
		}
		return fieldError(api.NeedsForce, "rate."+l.Name, "what the key has used still counts after the end date, "+
			"so it could be locked out for the rest of its period; %s. For a contract, clear the date", advice)
	}
	return nil
}
