package overrides

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
)

// Until a cluster is finalized, it stores format 10. There, limits are a list that replaces all of a key's limits, a write
// keeps at most a permanent plan beneath it, and a removal takes the top layer. These functions translate what fits, and
// refuse what would lose a layer.

// NeedsFinalizing returns the problem for an edit that format 10 can't store.
func NeedsFinalizing(format string, args ...any) error {
	return api.NewProblem(api.Conflict, "nothing was changed: "+format+", so this edit needs format 11; "+
		"upgrade all nodes and run 'rlstore cluster finalize-upgrade' first", args...)
}

// CompleteList returns a write as a list, if it names and completes each limit of p or of its anonymous part. current has
// the limits that its keys have now, whose billing day it keeps.
func CompleteList(p *api.Policy, write *api.Override, current []api.Limit) (list []api.Limit, ok bool) {
	names := func(l api.Limit) bool { return slices.ContainsFunc(write.Limits, hasName(l.Name)) }
	isLeftOut := func(l api.Limit) bool { return !names(l) }
	parts := policydoc.PartsFor(p, write.ID())
	i := slices.IndexFunc(parts, func(part *api.Policy) bool { return !slices.ContainsFunc(part.Limits, isLeftOut) })
	dropsOwn := slices.ContainsFunc(current, func(l api.Limit) bool { return !names(l) && policy.LimitNamed(p, l.Name) == nil })
	if i < 0 || dropsOwn {
		return nil, false
	}
	for _, change := range write.Limits {
		inPolicy := policy.LimitNamed(p, change.Name)
		if inPolicy != nil && !slices.ContainsFunc(parts[i].Limits, hasName(change.Name)) {
			continue // it is for the other part
		}
		var kept api.Limit
		if j := slices.IndexFunc(current, hasName(change.Name)); j >= 0 {
			kept.StartsOn, kept.Credits = current[j].StartsOn, current[j].Credits && change.Rate == 0
		}
		l, isValid := policy.Changed(kept, change)
		if !isValid || !policy.IsComplete(change) {
			return nil, false
		}
		list = append(list, l)
	}
	return list, true
}

// MergedList returns the list that results from a write's changes to the current limits of its keys.
func MergedList(p *api.Policy, write *api.Override, current []api.Limit) []api.Limit {
	list := policy.Apply(p, current, write.Limits, nil)
	for i, l := range list {
		if own := policy.LimitNamed(p, l.Name); own != nil && own.Headroom == l.Headroom {
			list[i].Headroom = "" // a list inherits it, unless it has overage
		}
	}
	return list
}

func hasName(name string) func(api.Limit) bool {
	return func(l api.Limit) bool { return l.Name == name }
}

// SetList gives a write a list from [CompleteList] or [MergedList]. A list can't close a limit, so one that closes all
// becomes a deny.
func SetList(write *api.Override, list []api.Limit) error {
	isOpen := func(l api.Limit) bool { return policy.IsList([]api.Limit{l}) }
	switch {
	case policy.IsList(list):
		write.Limits = list
	case !slices.ContainsFunc(list, isOpen):
		write.Limits, write.Action = nil, api.ActionDeny
	default:
		return NeedsFinalizing("one limit of %.140q would have the rate 0", write.ID())
	}
	return nil
}

// sameEnd is how far apart two ends may be, because someone has copied a ttl from a listing.
const sameEnd = time.Minute

// CheckMergeKeeps returns a problem if a list from [MergedList] would discard or freeze a layer of the narrowest stack that
// matches the write's keys. stack may be nil.
func CheckMergeKeeps(stack, write *api.Override) error {
	if stack == nil || write.FromFile && stack.FromFile {
		return nil
	}
	var keeps bool
	switch isOwn := stack.ID() == write.ID(); {
	case stack.Action != "":
	case IsPermanentPlan(stack):
		keeps = IsTemporary(write)
	case isOwn: // the new list has the numbers of the old one
		keeps = stack.Plan == "" && IsTemporary(stack) == IsTemporary(write) && !write.FromFile
	default:
		keeps = !IsTemporary(stack) || IsTemporary(write) && Left(write) <= Left(stack)+sameEnd
	}
	if !keeps {
		return NeedsFinalizing("%.140q has %s, which this cluster can't keep beside the new limits yet",
			stack.ID(), describe.Layer(stack))
	}
	return nil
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
