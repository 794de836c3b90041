package oracle

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models what a policy says about particular keys. The rules are in docs/overrides.md. It has no networks.
// From format 11 on, its stacks hold only bans, and terms.go has the rest.

const (
	termsFormat   = 11
	repeatsFormat = 12 // the same plan erases nothing, a tag's deny covers all its keys, and billing days may be late
)

// Overrides is a model of the overrides and bans of a policy. The zero value has none. A change leaves earlier copies alone.
type Overrides struct {
	stacks  map[api.OverrideID]stack // a ban is a stack of its own
	targets map[string]target        // by key or pattern
}

// stack holds the layers of a key or a pattern. The first one applies.
type stack []layer

type layer struct {
	api.Override
	expires uint64 // cluster time; 0 is never
	isPaid  bool   // it was written with then, in format 6
}

func (l layer) isTemporaryAction() bool { return l.Action != "" && l.expires != 0 }

func (l layer) isPermanentPlan() bool { return l.Plan != "" && l.expires == 0 }

// billingDay returns the day on which l starts months, or 0 if it doesn't say.
func (l layer) billingDay() int64 {
	day := l.StartsOn
	for _, limit := range slices.Backward(l.Limits) {
		day = cmp.Or(limit.StartsOn, day)
	}
	return day
}

func (s stack) without(drop func(layer) bool) stack { return slices.DeleteFunc(slices.Clone(s), drop) }

func (o Overrides) clone() Overrides {
	c := Overrides{map[api.OverrideID]stack{}, map[string]target{}}
	maps.Copy(c.stacks, o.stacks)
	maps.Copy(c.targets, o.targets)
	return c
}

// Put writes an override or a ban of the policy p at a cluster time, and reports whether that changes anything.
func (o *Overrides) Put(p *api.Policy, doc api.Override, now uint64, format int) bool {
	if format >= termsFormat && doc.Action != api.ActionBan {
		return o.setTerms(doc.Key, o.termsAfter(p, doc, now, format), doc.Revision)
	}
	had, top := o.stacks[doc.ID()], layer{Override: doc, isPaid: doc.Then != nil && format >= 6}
	if top.Then = nil; doc.TTL != 0 {
		top.expires = now + uint64(doc.TTL)
	}
	if doc.Action == api.ActionBan && had != nil && doc.TTL != 0 && (had[0].expires == 0 || had[0].expires > top.expires) {
		return false
	}
	// Files and contracts say all that they mean. A ban and a temporary action have no months of their own.
	isDeclarative := doc.FromFile && doc.Plan != "" || doc.Limits != nil && doc.TTL == 0
	if format >= 5 && !isDeclarative && doc.Action != api.ActionBan && !top.isTemporaryAction() {
		top.StartsOn = cmp.Or(doc.StartsOn, o.billingDay(doc.Key))
	}

	var beneath stack
	switch {
	case doc.Then != nil:
		beneath = stack{{Override: *doc.Then}}
		beneath[0].Key, beneath[0].StartsOn = doc.Key, cmp.Or(doc.Then.StartsOn, top.StartsOn)
	case format >= 5 && top.isTemporaryAction():
		beneath = had.without(func(l layer) bool { return l.Action == doc.Action })
	case doc.TTL != 0:
		beneath = had.without(func(l layer) bool { return !l.isPermanentPlan() })
	case had != nil:
		old := had[0]
		if old.Revision = doc.Revision; reflect.DeepEqual(old, top) {
			return false
		}
	}
	*o = o.clone()
	o.stacks[doc.ID()] = append(stack{top}, beneath...)
	return true
}

// billingDay returns the day on which the months of a key or a pattern have started so far, or 0 for the policy's.
func (o Overrides) billingDay(key string) (day int64) {
	for _, l := range o.layersOf(key) {
		day = cmp.Or(day, l.billingDay())
	}
	return day
}

// Remove lifts a ban, removes terms, or takes the top off a stack. It reports whether that changes anything.
func (o *Overrides) Remove(id api.OverrideID, revision uint64) bool {
	if old, hasTerms := o.targets[id.Key]; hasTerms && id.Action != api.ActionBan {
		return o.setTerms(id.Key, old.terms.afterRemoval(id), revision)
	}
	s := o.stacks[id]
	if s != nil {
		o.shorten(id, s[1:], revision)
	}
	return s != nil
}

// expire removes the layers that have expired by a cluster time, and reports whether there were any.
func (o *Overrides) expire(p *api.Policy, now, revision uint64, format int) (found bool) {
	for key, old := range o.targets {
		found = o.setTerms(key, old.terms.afterExpiry(p, now, format), revision) || found
	}
	for id, s := range o.stacks {
		if rest := s.without(func(l layer) bool { return l.expires != 0 && l.expires <= now }); len(rest) < len(s) {
			o.shorten(id, rest, revision)
			found = true
		}
	}
	return found
}

// revisionOf returns the revision of the last change to a target or a ban, or 0 if it has nothing.
func (o Overrides) revisionOf(id api.OverrideID) uint64 {
	if s := o.stacks[id]; s != nil {
		return s[0].Revision
	}
	if id.Action == api.ActionBan {
		return 0
	}
	return o.targets[id.Key].revision
}

func (o *Overrides) shorten(id api.OverrideID, rest stack, revision uint64) {
	*o = o.clone()
	if delete(o.stacks, id); len(rest) > 0 {
		o.stacks[id] = slices.Clone(rest)
		o.stacks[id][0].Revision = revision
	}
}

// matching returns the overrides or the bans that cover a key: its own, and then those of ever shorter patterns.
func (o Overrides) matching(key, action string) (stacks []stack) {
	if s := o.stacks[api.OverrideID{Key: key, Action: action}]; s != nil && !strings.HasSuffix(key, "*") {
		stacks = append(stacks, s)
	}
	for n := len(strings.TrimSuffix(key, "*")); n >= 0 && len(o.stacks) > 0; n-- {
		if s := o.stacks[api.OverrideID{Key: key[:n] + "*", Action: action}]; s != nil {
			stacks = append(stacks, s)
		}
	}
	return stacks
}

// layersOf returns what gives a key its limits: the narrowest stack that has more than temporary actions, without those.
func (o Overrides) layersOf(key string) stack {
	for _, s := range o.matching(key, "") {
		if rest := s.without(layer.isTemporaryAction); len(rest) > 0 {
			return rest
		}
	}
	return nil
}

// Action returns the action that decides the takes of a key, or "".
func (o Overrides) Action(key string, format int) string {
	if o.matching(key, api.ActionBan) != nil {
		return api.ActionDeny
	}
	if stacks := o.matching(key, ""); stacks != nil {
		return stacks[0][0].Action
	}
	action := o.actionOfTerms(key)
	if action == "" && format >= repeatsFormat && o.hasDeniedTag(key) {
		return api.ActionDeny
	}
	return action
}

// Set returns the limits of a key of a policy, in a cluster with this format.
func (o Overrides) Set(doc *api.Policy, key string, format int) *LimitSet {
	return o.setIn(doc, key, false, format)
}

// setIn is like [Overrides.Set], and can use the anonymous part of the policy.
func (o Overrides) setIn(doc *api.Policy, key string, isAnonymous bool, format int) *LimitSet {
	if format >= termsFormat {
		return o.setOfTerms(doc, key, isAnonymous, format)
	}
	if isAnonymous {
		doc = anonymousPart(doc)
	}
	layers := o.layersOf(key)
	s := resolveLayers(layers, doc, o.Action(key, format), format)
	s.keepsLimits = format >= 5 && s.Action != wire.NoAction && (layers == nil || layers[0].Action == "")
	return s
}

// resolveLayers returns the limits that some layers give a key, under an action that may be "".
func resolveLayers(layers stack, doc *api.Policy, action string, format int) *LimitSet {
	if layers == nil || layers[0].Action != "" || action != "" && format < 5 {
		return resolve(startingOn(doc, layers.keptDay()), action)
	}
	top, day := layers[0], layers.keptDay()
	whole := startingOn(doc, day)
	own := *doc
	if top.Plan != "" {
		own.Limits = limitsOfPlan(whole, top.Plan)
		own = *startingOn(&own, top.StartsOn)
	} else {
		own.Limits = inheritKeep(top.Limits, doc.Limits)
		if format >= 4 {
			inheritWarnAt(own.Limits, doc.Limits)
		}
		for i, l := range own.Limits {
			if l.Per == api.Month {
				own.Limits[i].StartsOn = cmp.Or(l.StartsOn, day)
			}
		}
	}
	s := resolve(&own, action)
	if format >= 4 {
		s.inherit(resolve(whole, "").Meters)
	}
	for i, l := range s.Limits[:s.keyLimits()] {
		s.Limits[i].ofPlan = l.startsOn != 0 && (top.isPermanentPlan() || top.isPaid) && top.StartsOn != 0 && format >= 5
	}
	return s
}

// keptDay returns the billing day for the months that the top of s doesn't give one, or 0.
func (s stack) keptDay() (day int64) {
	for _, l := range s {
		day = cmp.Or(day, l.StartsOn)
	}
	return day
}

// startingOn returns a policy whose months for single keys start on a day, unless that is 0.
func startingOn(doc *api.Policy, day int64) *api.Policy {
	moved := *doc
	moved.Limits = slices.Clone(doc.Limits)
	for i, l := range moved.Limits {
		if l.Per == api.Month {
			moved.Limits[i].StartsOn = cmp.Or(day, l.StartsOn)
		}
	}
	return &moved
}
