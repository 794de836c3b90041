package overrides

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
)

// Until a cluster is finalized, it stores format 10. There, limits are a list that replaces all of a key's limits, a
// write keeps at most a permanent plan beneath it, and a removal takes the top layer. These functions translate what
// fits, and refuse what would lose a layer.
//
// In all of them, stacks are those that match all keys of the write, the narrowest first, and current has the limits
// that these keys have now.

// NeedsFinalizing returns the problem for an edit that format 10 can't store.
func NeedsFinalizing(format string, args ...any) error {
	return api.NewProblem(api.Conflict, "nothing was changed: "+format+", so this edit needs format 11; "+
		"upgrade all nodes and run 'rlstore cluster finalize-upgrade' first", args...)
}

// MakeList replaces the changes of a write, if it has any, by a list of all limits. limitsOf and hasSpent describe a
// target in p or in its anonymous part.
func MakeList(p *api.Policy, o *api.Override, stacks []*api.Override,
	limitsOf func(*api.Policy, api.OverrideID) []api.Limit, hasSpent func(*api.Policy, string) bool) error {
	if o.Limits == nil {
		return nil
	}
	id := o.ID()
	current := limitsOf(policydoc.PartsFor(p, id)[0], id)
	if IsWholeList(p, o, stacks, current) {
		return SetList(o, WholeList(p, o, current))
	}
	stacks = WithoutFileEntry(stacks, o)
	if err := CheckMergeKeeps(p, o, stacks); err != nil {
		return err
	}
	mergedIn := func(part *api.Policy) []api.Limit {
		if o.FromFile { // it inherits nothing from the entry that it replaces
			return MergedList(p, o, Shape(p, part, stacks))
		}
		return MergedList(p, o, limitsOf(part, id))
	}
	list, anonymous := mergedIn(p), policy.AnonymousPart(p)
	hasTerms := func(stack *api.Override) bool { return slices.ContainsFunc(Of(stack), isNoAction) }
	if anonymous == nil || slices.ContainsFunc(stacks, hasTerms) || slices.Equal(list, mergedIn(anonymous)) {
		return SetList(o, list)
	}
	// The list replaces the limits of both parts, so a wrong guess would change all numbers.
	usesOwn, usesAnonymous := hasSpent(p, id.Key+id.Network), hasSpent(anonymous, id.Key+id.Network)
	switch {
	case usesAnonymous && !usesOwn:
		list = mergedIn(anonymous)
	case usesAnonymous || !usesOwn && policydoc.MayBeAnonymous(p, id):
		return NeedsFinalizing("%.140q may use the anonymous limits or the others, "+
			"and the write doesn't list all limits", id)
	}
	return SetList(o, list)
}

func isNoAction(layer *api.Override) bool { return layer.Action == "" }

// IsWholeList reports whether a write replaces all limits of its keys, as it did before format 11. It must list all
// limits, or bring limits of its own and omit no quota.
func IsWholeList(p *api.Policy, write *api.Override, stacks []*api.Override, current []api.Limit) bool {
	isOmitted := func(l api.Limit) bool { return !slices.ContainsFunc(write.Limits, hasName(l.Name)) }
	if !slices.ContainsFunc(current, isOmitted) {
		return hasWholeLimits(write) || closesAll(write, current)
	}
	mayRetireQuota := len(WithoutFileEntry(stacks, write)) < len(stacks)
	isLostQuota := func(l api.Limit) bool {
		isRetired := mayRetireQuota && policy.LimitNamed(p, l.Name) == nil
		return isOmitted(l) && isQuota(l) && !isRetired
	}
	if !hasWholeLimits(write) || slices.ContainsFunc(current, isLostQuota) {
		return false
	}
	isNew := func(change api.Limit) bool { return !slices.ContainsFunc(current, hasName(change.Name)) }
	part := policydoc.PartsFor(p, write.ID())[0]
	return slices.ContainsFunc(write.Limits, isNew) || !slices.ContainsFunc(part.Limits, isOmitted)
}

// hasWholeLimits reports whether a write has the form of a list, and doesn't ask to be merged.
func hasWholeLimits(write *api.Override) bool {
	isPartial := func(change api.Limit) bool { return !policy.IsComplete(change) }
	return !write.Merge && !slices.ContainsFunc(write.Limits, isPartial)
}

// closesAll reports whether each change of a write allows nothing.
func closesAll(write *api.Override, current []api.Limit) bool {
	staysOpen := func(change api.Limit) bool {
		hasCredits := func(l api.Limit) bool { return l.Name == change.Name && l.Credits }
		return !change.States("rate") || !isClosed(change) || slices.ContainsFunc(current, hasCredits)
	}
	return !write.Merge && !slices.ContainsFunc(write.Limits, staysOpen)
}

func isClosed(l api.Limit) bool { return l.Rate == 0 && l.Max == 0 && !l.Credits && !l.Overage }

// isQuota reports whether a limit's counts would be missed if a list omitted or renamed it.
func isQuota(l api.Limit) bool {
	isLong := l.Per == api.Month || l.Per >= api.Duration(time.Hour)
	return l.Keep > 0 || l.Credits || isLong && l.Enforcement != api.EnforcementShadow
}

func hasName(name string) func(api.Limit) bool {
	return func(l api.Limit) bool { return l.Name == name }
}

// WithoutFileEntry returns stacks without the entry that a write replaces, if both come from a file.
func WithoutFileEntry(stacks []*api.Override, write *api.Override) []*api.Override {
	if write.FromFile && len(stacks) > 0 && stacks[0].FromFile && stacks[0].ID() == write.ID() {
		return stacks[1:]
	}
	return stacks
}

// WholeList returns the list for a write that [IsWholeList] accepts.
func WholeList(p *api.Policy, write *api.Override, current []api.Limit) (list []api.Limit) {
	for _, change := range write.Limits {
		var kept api.Limit
		if i := slices.IndexFunc(current, hasName(change.Name)); i >= 0 {
			kept.StartsOn = dayToKeep(p, write, current[i].StartsOn)
			kept.Credits = current[i].Credits && change.Rate == 0
		} else if policydoc.IsUnnamedPair(p, write.Limits) {
			continue // it is for the other part
		}
		l, _ := policy.Changed(kept, change) // SetList checks the result
		list = append(list, l)
	}
	return list
}

// dayToKeep returns the billing day that a list must state for keys whose months start on day.
func dayToKeep(p *api.Policy, write *api.Override, day int64) int64 {
	policyDay := policy.BillingDay(&api.Override{Limits: p.Limits})
	switch {
	case day == 0 || day == policyDay:
		return day
	case write.FromFile: // it means the same in any cluster
		return policyDay
	case IsTemporary(write): // the catalog keeps the key's own day
		return 0
	}
	return day
}

// MergedList returns the list that results from a write's changes to the current limits of its keys.
func MergedList(p *api.Policy, write *api.Override, current []api.Limit) []api.Limit {
	changes := slices.Clone(write.Limits)
	for i, change := range changes {
		if OmitsOverage(change) && !write.Merge { // before format 11, only a merge inherits it
			changes[i].Stated = policy.StatedFields(change, change.States("rate"), true)
		}
	}
	list := policy.Apply(p, current, changes, nil)
	for i, l := range list {
		if own := policy.LimitNamed(p, l.Name); own != nil && own.Headroom == l.Headroom {
			list[i].Headroom = "" // a list inherits it, unless it has overage
		}
	}
	return list
}

// OmitsOverage reports whether a change looks like a hard cap, but would inherit overage.
func OmitsOverage(change api.Limit) bool {
	looksLikeCap := change.Per != 0 || change.States("rate")
	return looksLikeCap && !change.Overage && !change.States("overage")
}

// SetList gives a write a list from [WholeList] or [MergedList]. A list can't close a limit, so one that closes all
// becomes a deny.
func SetList(write *api.Override, list []api.Limit) error {
	isOpen := func(l api.Limit) bool { return !isClosed(l) }
	switch {
	case len(list) > 0 && !slices.ContainsFunc(list, isOpen):
		write.Limits, write.Action = nil, api.ActionDeny
	case slices.ContainsFunc(list, isClosed):
		return NeedsFinalizing("only some limits of %.140q would have the rate 0 (the action deny closes all)",
			write.ID())
	case !policy.IsList(list):
		return NeedsFinalizing("%.140q would have the limits %s", write.ID(), describe.Limits(list))
	default:
		write.Limits = list
	}
	return nil
}

// CheckMergeKeeps returns a problem if a list from [MergedList] would discard or freeze a layer.
func CheckMergeKeeps(p *api.Policy, write *api.Override, stacks []*api.Override) error {
	for _, stack := range stacks {
		for _, layer := range Of(stack) {
			if layer.Action != "" && passesAction(write, layer) {
				continue
			}
			if keepsLayer(p, write, layer, stacks) {
				return nil
			}
			return NeedsFinalizing("%.140q has %s, which this cluster can't keep beside the new limits yet",
				stack.ID(), describe.Layer(layer))
		}
	}
	return nil
}

// passesAction reports whether a write may end or escape an allow or deny. Whole limits always could, and a contract
// ends its own target's action in format 11, too.
func passesAction(write, action *api.Override) bool {
	isContract := !IsTemporary(write) && !write.FromFile
	return hasWholeLimits(write) && (isContract || action.ID() != write.ID())
}

// sameEnd is how far apart two ends may be, because someone has copied a ttl from a listing.
const sameEnd = time.Minute

// keepsLayer reports whether the layer that supplies a key's limits survives a merged list, or continues in it.
func keepsLayer(p *api.Policy, write, layer *api.Override, stacks []*api.Override) bool {
	switch {
	case layer.Action != "":
		return false
	case IsPermanentPlan(layer):
		return IsTemporary(write)
	case layer.ID() != write.ID(): // the list must not outlast the numbers that it copies
		return !IsTemporary(layer) || IsTemporary(write) && Left(write) <= Left(layer)+sameEnd
	case layer.Plan != "", write.FromFile, IsTemporary(layer) != IsTemporary(write):
		return false
	case !IsTemporary(layer), write.Merge: // a merge has always moved the end of earlier ones
		return true
	}
	endsAlike := (Left(write) - Left(layer)).Abs() <= sameEnd
	return endsAlike || !boostsOthers(p, write, layer, stacks[1:])
}

// boostsOthers reports whether a temporary list changes a limit that a write doesn't name.
func boostsOthers(p *api.Policy, write, list *api.Override, wider []*api.Override) bool {
	var beneath []api.Limit
	for _, part := range policydoc.PartsFor(p, write.ID()) {
		beneath = append(beneath, Shape(p, part, append([]*api.Override{list.Then}, wider...))...)
	}
	return slices.ContainsFunc(list.Limits, func(l api.Limit) bool {
		isSame := func(b api.Limit) bool {
			hasSameNumbers := b.Rate == l.Rate && b.Burst == l.Burst && b.Max == l.Max
			return b.Name == l.Name && b.Overage == l.Overage && hasSameNumbers
		}
		return !slices.ContainsFunc(write.Limits, hasName(l.Name)) && !slices.ContainsFunc(beneath, isSame)
	})
}

// TopsToRemove returns how many layers a named removal takes from the top of its target's stack, which may be nil.
func TopsToRemove(stack *api.Override, id api.OverrideID) (count int, _ error) {
	for i, layer := range Of(stack) {
		if !IsRemovedBy(layer, id) {
			continue
		}
		if i > count {
			return 0, NeedsFinalizing("%s lies beneath %s", describe.Layer(layer), describe.Layer(stack))
		}
		count++
	}
	return count, nil
}
