package warnings

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/util/safetext"
)

// OfOverrides returns the warnings about changes of p's overrides. If the policy is unknown, p has only its name.
func OfOverrides(p *api.Policy, changes []Change) (list []Warning) {
	for _, c := range changes {
		if c.New == nil {
			continue
		}
		if missed, ok := MissedRequests(p.Check, c.New); ok {
			list = append(list, missed.about("policy "+p.Name))
			break // the others would get the same
		}
	}
	for _, c := range changes {
		if c.New != nil {
			list = append(list, ofWrite(p, c)...)
		}
	}
	return list
}

func ofWrite(p *api.Policy, c Change) []Warning {
	if c.Stored != nil && overrides.KeptLongerBan(c.New, c.Stored) {
		return []Warning{warn("%s keeps its longer %s", safetext.Line(c.ID.String()), describe.Layer(c.Stored)).
			remedy("to shorten that, lift it first")}
	}
	list := slices.Concat(lostBillingDay(c), coveringBoosts(p.Name, c), neighbors(p.Name, c))
	if old := overrides.Find(c.Old, api.KindPlan); old != nil && c.New.FromFile && c.New.Plan != "" && !old.FromFile {
		list = append(list, warn("the file replaces the plan %s that someone else gave %s", old.Plan, c.ID))
	}
	for _, lost := range cmp.Or(c.Stored, c.New).Replaced {
		if IsUnexpectedLoss(&lost, c.New) {
			list = append(list, Replaced(&lost))
		}
	}
	return list
}

// IsUnexpectedLoss reports whether the author of a write may not expect it to end a layer. That is a file's ban, a
// deny, or terms of another kind, unless the write is a plan.
func IsUnexpectedLoss(lost, write *api.Override) bool {
	if overrides.IsBan(lost) {
		return lost.FromFile
	}
	kind := policy.KindOf(write)
	erasesTerms := kind != api.KindPlan && lost.Action == "" && policy.KindOf(lost) != kind
	liftsDeny := lost.Action == api.ActionDeny && write.Action == ""
	return (erasesTerms || liftsDeny) && !(write.FromFile && lost.FromFile)
}

// Replaced warns that a write has ended a layer.
func Replaced(lost *api.Override) Warning {
	name := safetext.Line(lost.ID().String())
	if overrides.IsBan(lost) && lost.FromFile {
		return warn("this replaces a policy file's ban of %s, so removing it from the file now lifts nothing", name).
			remedy("to give it back to the file, lift it and run 'rlstore policy apply'")
	}
	return warn("this replaces what %s had: %s", name, describe.Layer(lost))
}

// lostBillingDay warns if a plan from a file takes away a key's billing day. Any other plan keeps it.
func lostBillingDay(c Change) []Warning {
	after := c.New
	hadDay := c.Old != nil && c.Day != 0
	dropsDay := c.New.FromFile && overrides.IsPermanentPlan(after) && after.StartsOn == 0
	if !hadDay || !dropsDay {
		return nil
	}
	return []Warning{warn("the months of %s no longer start on day %d", c.ID, c.Day).
		remedy("to keep that day, add starts_on: %d to the file", c.Day)}
}

// coveringBoosts warns if a boost keeps a new contract from having its effect for now.
func coveringBoosts(policyName string, c Change) []Warning {
	if policy.KindOf(c.New) != api.KindContract {
		return nil
	}
	isChanged := func(l api.Limit) bool {
		return slices.ContainsFunc(c.New.Limits, func(change api.Limit) bool { return change.Name == l.Name })
	}
	for _, layer := range overrides.Of(c.Stored) {
		if layer.Kind == api.KindBoost && slices.ContainsFunc(layer.Limits, isChanged) {
			removal := c.ID
			removal.Kind = api.KindBoost
			return []Warning{warn("%s still has the %s", safetext.Line(c.ID.String()), describe.Layer(layer)).
				remedy("to end that now, remove the boost").
				command("to end it now, run: %s", describe.RemoveCommand(policyName, removal))}
		}
	}
	return nil
}

// neighbors warns if a ban or other overrides keep a change from having its effect.
func neighbors(policyName string, c Change) (list []Warning) {
	name := c.ID.String()
	if c.Ban != nil {
		list = append(list, warn("%s stays banned", safetext.Line(name)).
			remedy("to end that, lift the %s", safetext.Line(describe.Subject(c.Ban.ID()))).
			command("to lift the ban, run: %s", describe.LiftCommand(policyName, c.Ban)))
	}
	if len(c.Served) > 0 {
		list = append(list, warn("deny doesn't cover the keys in %s that have overrides of their own: %s",
			safetext.Line(name), safetext.Line(describe.Some(c.Served))).remedy("to cover them, use the action ban"))
	}
	return list
}
