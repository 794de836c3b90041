package oracle

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models plans, trials, contracts, boosts and actions, from format 11 on. The rules are in docs/overrides.md.
// It has no networks, files, reasons, until, billing days of plans, or overrides that an older format has stored.

// itemKind orders the items of a target. Changes apply in this order.
type itemKind int

const (
	successorItem itemKind = iota
	planItem
	trialItem
	contractItem
	boostItem
	actionItem
)

// item is a plan, an action, or the change of a contract or a boost to one limit.
type item struct {
	kind    itemKind
	name    string // of the plan or the action
	change  limitChange
	expires uint64 // cluster time; 0 is never

	cuts, anonymousCuts [numberCount]bool // the numbers that a boost lowered when it was written
}

// terms has the items of a key or a pattern, sorted by kind and then by age. No method modifies its receiver.
type terms []item

func (t terms) without(drop func(item) bool) terms { return slices.DeleteFunc(slices.Clone(t), drop) }

func (t terms) withoutKinds(kinds ...itemKind) terms {
	return t.without(func(it item) bool { return slices.Contains(kinds, it.kind) })
}

func (t terms) with(added item) terms {
	t = append(slices.Clone(t), added)
	slices.SortStableFunc(t, func(a, b item) int { return cmp.Compare(a.kind, b.kind) })
	return t
}

// latest returns the name of the newest item of a kind, or "".
func (t terms) latest(kind itemKind) (name string) {
	for _, it := range t {
		if it.kind == kind {
			name = it.name
		}
	}
	return name
}

// currentPlan returns the trial, or else the plan, or "".
func (t terms) currentPlan() string { return cmp.Or(t.latest(trialItem), t.latest(planItem)) }

// termsAfter returns the terms of a write's target after that write.
func (o Overrides) termsAfter(p *api.Policy, write api.Override, now uint64, format int) terms {
	t := o.targets[write.Key].terms
	var expires uint64
	if write.TTL != 0 {
		expires = now + uint64(write.TTL)
	}
	switch {
	case write.Action != "":
		isReplaced := func(it item) bool {
			return it.kind == actionItem && (expires == 0 || it.expires != 0 && it.name == write.Action)
		}
		return t.without(isReplaced).with(item{kind: actionItem, name: write.Action, expires: expires})
	case write.Plan != "" && expires != 0 && write.Then == nil:
		return t.withoutKinds(trialItem, actionItem).with(item{kind: trialItem, name: write.Plan, expires: expires})
	case write.Plan != "":
		return t.withPlan(p, write, expires, format)
	case expires == 0:
		return t.withContract(write.Limits)
	}
	return o.termsWithBoost(p, write, expires)
}

func (t terms) withPlan(p *api.Policy, write api.Override, expires uint64, format int) terms {
	isSame := write.Plan == t.latest(planItem)
	switch {
	case isSame && format >= repeatsFormat:
	case expires == 0 && len(p.Plans[write.Plan]) == 0:
		t = nil
	case isSame:
		t = t.withoutKinds(trialItem)
	default:
		t = t.withoutKinds(trialItem, contractItem)
	}
	t = t.withoutKinds(successorItem, planItem, actionItem)
	if write.Then != nil {
		t = t.with(item{kind: successorItem, name: write.Then.Plan})
	}
	return t.with(item{kind: planItem, name: write.Plan, expires: expires})
}

func (t terms) withContract(written []api.Limit) terms {
	t = t.withoutKinds(actionItem)
	for _, l := range written {
		i := slices.IndexFunc(t, func(it item) bool { return it.kind == contractItem && it.change.Name == l.Name })
		if i >= 0 {
			t[i].change = t[i].change.amendedBy(changeOf(l))
		} else {
			t = t.with(item{kind: contractItem, change: changeOf(l)})
		}
	}
	return t
}

// termsWithBoost compares each number with what the target would have without the boosts that the write replaces.
func (o Overrides) termsWithBoost(p *api.Policy, write api.Override, expires uint64) terms {
	t := o.targets[write.Key].terms.without(func(it item) bool {
		return it.kind == boostItem && indexOfLimit(write.Limits, it.change.Name) >= 0
	})
	o.setTerms(write.Key, t, 0)
	own, anonymous := o.limitsOf(p, write.Key, false), o.limitsOf(p, write.Key, p.Anonymous != nil)
	for _, l := range write.Limits {
		c := changeOf(l)
		t = t.with(item{
			kind: boostItem, change: c, expires: expires, cuts: c.cuts(own), anonymousCuts: c.cuts(anonymous),
		})
	}
	return t
}

// afterRemoval returns t itself if an unnamed removal is ambiguous.
func (t terms) afterRemoval(id api.OverrideID) terms {
	named := map[string]itemKind{api.KindTrial: trialItem, api.KindContract: contractItem, api.KindBoost: boostItem}
	switch {
	case len(t) == 0 || id.Kind == api.KindPlan:
		return nil
	case id.Kind != "":
		return t.withoutKinds(named[id.Kind])
	case id.Action != "":
		return t.without(func(it item) bool { return it.kind == actionItem && it.name == id.Action })
	}
	top := t[len(t)-1]
	if top.kind == actionItem && top.expires != 0 {
		return t[:len(t)-1]
	}
	if hasOneKind := t[0].kind == top.kind; hasOneKind {
		return nil
	}
	return t
}

// afterExpiry returns what is left at a cluster time.
func (t terms) afterExpiry(p *api.Policy, now uint64, format int) terms {
	rest := t.without(func(it item) bool { return it.expires != 0 && it.expires <= now })
	next := rest.latest(successorItem)
	if next == "" || rest.latest(planItem) != "" {
		return rest
	}
	if next != t.latest(planItem) || len(p.Plans[next]) == 0 && format < repeatsFormat {
		rest = rest.withoutKinds(contractItem)
	}
	return rest.withoutKinds(successorItem).with(item{kind: planItem, name: next})
}

// target is a key or a pattern that has terms.
type target struct {
	terms    terms
	revision uint64 // of their last change
}

// setTerms reports whether that changes anything.
func (o *Overrides) setTerms(key string, t terms, revision uint64) bool {
	if slices.Equal(o.targets[key].terms, t) {
		return false
	}
	*o = o.clone()
	o.targets[key] = target{t, revision}
	if len(t) == 0 {
		delete(o.targets, key)
	}
	return true
}

// termsOf returns the terms that concern a key or a pattern, narrowest first. A plan or a trial hides wider ones.
func (o Overrides) termsOf(key string) (chain []terms) {
	var names []string
	prefix, isPattern := strings.CutSuffix(key, "*")
	if !isPattern {
		names = append(names, key)
	}
	for n := len(prefix); n >= 0 && len(o.targets) > 0; n-- {
		names = append(names, prefix[:n]+"*")
	}
	for _, name := range names {
		t := o.targets[name].terms
		if t != nil {
			chain = append(chain, t)
		}
		if t.currentPlan() != "" {
			break
		}
	}
	return chain
}

// actionOfTerms returns the action of the narrowest target with more than boosts. A narrower boost lifts an allow.
func (o Overrides) actionOfTerms(key string) string {
	for i, t := range o.termsOf(key) {
		if len(t.withoutKinds(boostItem)) == 0 {
			continue
		}
		action := t.latest(actionItem)
		if isBoosted := i > 0; isBoosted && action == api.ActionAllow {
			return ""
		}
		return action
	}
	return ""
}

// hasDeniedTag reports whether a key starts with a tag whose latest action is a deny.
func (o Overrides) hasDeniedTag(key string) bool {
	tag := "{" + api.Tag(key) + "}"
	return strings.HasPrefix(key, tag) && o.targets[tag+"*"].terms.latest(actionItem) == api.ActionDeny
}

// limitsOf returns the limits of a key in a policy, or in its anonymous part.
func (o Overrides) limitsOf(p *api.Policy, key string, isAnonymous bool) []api.Limit {
	ofPlan := func(plan string) []api.Limit {
		switch {
		case plan != "":
			return limitsOfPlan(p, plan)
		case isAnonymous:
			return slices.Clone(p.Anonymous.Limits)
		}
		return slices.Clone(p.Limits)
	}
	chain := o.termsOf(key)
	var base terms
	if len(chain) > 0 {
		base = chain[len(chain)-1]
	}
	limits, usual := ofPlan(base.currentPlan()), ofPlan(base.latest(planItem))
	for _, t := range slices.Backward(chain) {
		for _, it := range t {
			switch {
			case it.kind == boostItem && isAnonymous:
				limits = it.change.applyTo(p, limits, asBoost(it.anonymousCuts))
			case it.kind == boostItem:
				limits = it.change.applyTo(p, limits, asBoost(it.cuts))
			case it.kind == contractItem && base.latest(trialItem) != "":
				limits = it.change.applyTo(p, limits, underTrial(usual, it.change.Name))
			case it.kind == contractItem:
				limits = it.change.applyTo(p, limits, asWritten)
			}
		}
	}
	return limits
}

// setOfTerms is [Overrides.Set] from format 11 on.
func (o Overrides) setOfTerms(p *api.Policy, key string, isAnonymous bool, format int) *LimitSet {
	part := p
	if isAnonymous {
		part = anonymousPart(p)
	}
	own := *part
	own.Limits = inheritKeep(o.limitsOf(p, key, isAnonymous), part.Limits)
	inheritWarnAt(own.Limits, part.Limits)
	for i, l := range own.Limits {
		if l.Overage { // such a limit denies nothing
			own.Limits[i].Headroom = ""
		}
	}
	s := resolve(&own, o.Action(key, format))
	s.inherit(resolve(part, "").Meters)
	s.keepsLimits = s.Action != wire.NoAction // an action erases nothing
	return s
}
