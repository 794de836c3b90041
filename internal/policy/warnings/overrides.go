package warnings

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/util/safetext"
	"github.com/rlstore/rlstore/internal/wire"
)

// OfApplied returns all warnings about changes that a program has made. Each write needs Stored.
// So they name only what has really ended, and leave out routine edits, such as a trial that becomes permanent.
func OfApplied(p *api.Policy, changes []Change) []Warning {
	for i := range changes {
		changes[i].isApplied = true
	}
	return append(Losses(p, changes), OfOverrides(p, changes)...)
}

// OfOverrides returns the warnings about changes of p's overrides, apart from [Losses]. If the policy is
// unknown, p has only its name.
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
	list := slices.Concat(lostLayers(p, c), lostBillingDay(c), neighbors(p.Name, c))
	if len(p.Limits) == 0 || len(c.New.Limits) == 0 {
		return list
	}
	list = slices.Concat(list, missingLimits(p, c), lostWindow(p, c))
	if policy.HasCredits(p) && policy.CreditHeir(p, c.New.Limits) < 0 {
		list = append(list, warn("%s no longer spends credits, because the override lacks the fixed_window "+
			"limit that has them", c.ID))
	}
	return list
}

// missingLimits warns about limits of the policy that an override drops, and about limits that it renames.
func missingLimits(p *api.Policy, c Change) (list []Warning) {
	missing := MissingLimits(p.Limits, c.New.Limits)
	drops := len(p.Limits) > 1 && len(missing) > 0
	if drops {
		list = append(list, warn("an override replaces all limits, so %s is no longer subject to the %s %s",
			c.ID, describe.And(missing), describe.Plural(len(missing), "limit", "limits")))
	}
	old := c.Old
	for old != nil && old.Action != "" {
		old = old.Then
	}
	switch {
	case old != nil && len(old.Limits) > 0: // the counts are under the names of the old override
		list = append(list, renamedLimits(describe.Subject(c.ID), old.Limits, c.New.Limits)...)
	case !drops:
		list = append(list, renamedLimits(describe.Subject(c.ID), p.Limits, c.New.Limits)...)
	}
	return list
}

// lostLayers warns about what a write ends for good. For a file, the diff shows that, and the command line names the
// temporary overrides. So only plans are left, which a billing service may have assigned.
func lostLayers(p *api.Policy, c Change) (list []Warning) {
	for _, lost := range c.lostLayers() {
		switch {
		case overrides.IsPermanentPlan(lost):
			list = append(list, warn("%s loses its %s", c.ID, describe.Effect(lost)).
				remedy("only a ban or an override with a ttl keeps it"))
		case overrides.IsBan(lost) && !lost.FromFile: // the key is banned for at least as long
		case slices.ContainsFunc(c.endedTerms(), func(o *api.Override) bool { return overrides.HaveSameEffect(o, lost) }):
			// Ended says so
		case c.isApplied && isUpdate(lost, c.Stored):
		case c.isApplied && overrides.MovesEnd(p, c.Old, c.New) && overrides.HaveSameEffect(lost, c.Old): // MovedEnds says so
		case c.Stored != nil:
			list = append(list, Replaced(lost))
		}
	}
	if old := overrides.Permanent(c.Old); old != nil && old.Plan != "" && c.New.FromFile && !old.FromFile {
		list = append(list, warn("the file replaces the plan %s that someone else gave %s", old.Plan, c.ID))
	}
	return list
}

// isUpdate reports whether new numbers or another plan take over for at least as long, as when a trial converts.
func isUpdate(old, next *api.Override) bool {
	isSameKind := old.Limits != nil && next.Limits != nil || old.Plan != "" && next.Plan != ""
	return isSameKind && !overrides.Outlasts(old, next)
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
	after := cmp.Or(c.Stored, c.New)
	hadDay := c.Old != nil && c.Day != 0
	dropsDay := c.New.FromFile && overrides.IsPermanentPlan(after) && after.StartsOn == 0
	if !hadDay || !dropsDay {
		return nil
	}
	return []Warning{warn("the months of %s no longer start on day %d", c.ID, c.Day).
		remedy("to keep that day, add starts_on: %d to the file", c.Day)}
}

// neighbors warns if a ban or other overrides keep a change from having its effect.
func neighbors(policy string, c Change) (list []Warning) {
	name := c.ID.String()
	if c.Ban != nil {
		list = append(list, warn("%s stays banned", safetext.Line(name)).
			remedy("to end that, lift the %s", safetext.Line(describe.Subject(c.Ban.ID()))).
			command("to lift the ban, run: %s", describe.LiftCommand(policy, c.Ban)))
	}
	if len(c.Served) > 0 {
		list = append(list, warn("deny doesn't cover the keys in %s that have overrides of their own: %s",
			safetext.Line(name), safetext.Line(describe.Some(c.Served))).remedy("to cover them, use the action ban"))
	}
	return list
}

// lostWindow warns if an override turns a first-use window into a token bucket, which is the default.
func lostWindow(p *api.Policy, c Change) (list []Warning) {
	if c.New.Merge || c.New.FromFile {
		return nil
	}
	for _, l := range c.New.Limits {
		wasWindow := func(m api.Limit) bool { return m.Name == l.Name && m.Algorithm == api.AlgorithmFirstUseWindow }
		if wire.TraitsOf(l).Refills && slices.ContainsFunc(p.Limits, wasWindow) {
			const advice = "to keep the first-use window, remove the override and set it with %s"
			list = append(list, warn("%s: limit %q becomes a token bucket, so the key's current takes can use up a new "+
				"window after the override", safetext.Line(describe.Subject(c.ID)), l.Name).
				remedy(advice, "merge: true").command(advice, "--merge"))
		}
	}
	return list
}
