package catalogfsm

import (
	"cmp"
	"slices"
	"strings"
	"unique"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// A key's limits start from the narrowest of its targets that has a plan or a trial, or else from the policy. The
// changes of that target and of each narrower one then apply, contract first. The narrowest target with more than
// boosts decides between allow, deny and limits, except that a boost applies under a wider allow. If
// that leaves the key with limits, a deny on its tag still applies.

// basis is all that a key's limits depend on. Keys with the same basis share a limit set.
type basis struct {
	base    terms // the plan, trial or list to start from; the zero value for the policy
	beneath terms // the plan or list that base covers or precedes, if any
	changes changeList
	traits  traits
}

// traits is a set of a basis's properties. It fills a word, so that a [setKey] has no padding.
type traits uint64

const (
	onTrial     traits = 1 << iota // base covers a plan, to which contracts refer
	provisional                    // the billing day of base can't begin a new period; see [override.isSubscription]
	named                          // see [Policy.names]
)

func (t traits) has(trait traits) bool { return t&trait != 0 }

func (t *traits) addIf(condition bool, trait traits) {
	if condition {
		*t |= trait
	}
}

// changeList has contracts and boosts in the order in which they apply. The zero value is empty. Like [terms], equal
// lists are the same value.
type changeList struct {
	first, second terms // two, so that a contract and a boost need no lookup in package unique; second may be zero
	rest          unique.Handle[changeList]
}

func (l changeList) withFirst(change terms) changeList {
	if l.second == (terms{}) {
		return changeList{change, l.first, l.rest}
	}
	return changeList{first: change, rest: unique.Make(l)}
}

func (l changeList) all() (list []terms) {
	for _, t := range []terms{l.first, l.second} {
		if t != (terms{}) {
			list = append(list, t)
		}
	}
	if l.rest == (unique.Handle[changeList]{}) {
		return list
	}
	return append(list, l.rest.Value().all()...)
}

// reading is what the layers of a key's targets add up to.
type reading struct {
	basis
	action string // allow or deny, if one decides

	// The first end among the layers, or 0.
	until   int64  // time of day
	expires uint64 // cluster time

	isDecided bool // action is final
	hasBase   bool // wider targets don't matter
}

// read returns the reading of a key.
func (p *Policy) read(key string) reading { return p.readAfter(0, key, p.overrides.match(key)) }

// readAfter returns the reading of a key as it will be after a time of day, or as it is now for 0. narrowest is the
// key's [overrideTable.match].
func (p *Policy) readAfter(until int64, key string, narrowest *override) (r reading) {
	hasEnded := func(layer *override) bool { return layer.until != 0 && layer.until <= until }
	add := func(stack *override) (isComplete bool) {
		if until != 0 {
			stack = stack.after(p, hasEnded)
		}
		p.addStack(&r, key, stack)
		return r.hasBase
	}
	if narrowest != nil && !add(narrowest) {
		p.overrides.matchGroup(key, func(wider *override) bool { return wider != narrowest && add(wider) })
	}
	if r.action != "" {
		return r
	}
	if deny := p.tagDeny(key, hasEnded); deny != nil {
		r.action = api.ActionDeny
		r.until = earlier(r.until, deny.until)
		r.expires = earlier(r.expires, deny.expires)
	}
	return r
}

// tagDeny returns the deny that suspends the tag with which a key starts, or nil. It skips the layers that have ended.
func (p *Policy) tagDeny(key string, hasEnded func(*override) bool) *override {
	if !formats.TagDenies.In(p.format) || !strings.HasPrefix(key, "{") {
		return nil
	}
	end := strings.IndexByte(key, '}')
	if end < 2 { // a tag isn't empty
		return nil
	}
	top := p.overrides.patterns.get(key[:end+1]).find(func(layer *override) bool { return !hasEnded(layer) })
	if top == nil || top.action() != api.ActionDeny {
		return nil
	}
	return top
}

// addStack adds the layers of the next wider target to r. stack may be nil.
func (p *Policy) addStack(r *reading, key string, stack *override) {
	var replacement *override
	for layer := range stack.layers() {
		r.until = earlier(r.until, layer.until)
		r.expires = earlier(r.expires, layer.expires)
		switch rank := layer.rank(); {
		case rank == actionRank:
			isLifted := layer.action() == api.ActionAllow && r.changes != (changeList{}) // by a narrower boost
			if !r.isDecided && !isLifted {
				r.action = layer.action()
			}
			r.isDecided = true
			if p.replacesTerms(layer) {
				replacement = layer
			}
			continue
		case rank == boostRank:
			r.changes = r.changes.withFirst(layer.terms)
		case rank == contractRank:
			r.changes = r.changes.withFirst(layer.terms)
			r.isDecided = true
		case !r.hasBase:
			r.base, r.hasBase = layer.terms, true
			r.traits.addIf(rank == trialRank, onTrial)
			r.traits.addIf(layer.expires != 0 && !layer.isSubscription, provisional)
		case r.beneath == (terms{}):
			r.beneath = layer.terms
			hasPlansDay := r.day() == layer.assignment().StartsOn
			if hasPlansDay && formats.DaysBeneathTrials.In(p.format) {
				r.traits &^= provisional
			}
		}
		r.traits.addIf(p.names(layer, key), named)
	}
	switch {
	case r.hasBase || stack == nil:
	case replacement != nil:
		r.base, r.hasBase = replacement.terms, true
	case !formats.Layers.In(p.format): // a temporary action hides wider targets
		r.hasBase = true
	}
}

// replacesTerms reports whether an action stands in for a plan, with the policy's limits. Before format 11, each
// permanent one did. Now it does only if it has kept the billing day of the plan that it erased.
func (p *Policy) replacesTerms(action *override) bool {
	return action.expires == 0 && (!formats.Terms.In(p.format) || action.assignment().StartsOn != 0)
}

// names reports whether a layer is for exactly this key, which exempts the key from max_keys. A tag's pattern names the
// key that has the customer's bill.
func (p *Policy) names(layer *override, key string) bool {
	switch layer.kind() {
	case exactKey:
		return formats.NamedKeys.In(p.format)
	case keyPattern:
		return formats.NamedTags.In(p.format) && layer.prefix() == key && key == "{"+api.Tag(key)+"}"
	}
	return false
}

// limitsOf returns the limits of a basis, without what they inherit from the policy. Unless it is nil, step is called
// with each of the basis's terms and the limits before and after them.
func (p *Policy) limitsOf(b basis, step func(t terms, before, after []api.Limit)) []api.Limit {
	if step == nil {
		step = func(terms, []api.Limit, []api.Limit) {}
	}
	limits := p.baseLimits(b.base, b.beneath)
	step(b.base, p.Doc.Limits, limits)
	for _, t := range b.changes.all() {
		change := t.expand()
		var bound policy.Bound
		if change.Kind == api.KindBoost {
			bound = policy.AsBoost(p.cutsOf(change))
		} else if b.traits.has(onTrial) {
			bound = policy.UnderTrial(p.baseLimits(b.beneath, terms{}), change.Limits)
		}
		before := limits
		limits = policy.Apply(p.wholeDoc(), limits, change.Limits, bound)
		step(t, before, limits)
	}
	for i, l := range limits {
		if l.Per == api.Month { // a list or a change may have added the month
			limits[i].StartsOn = cmp.Or(l.StartsOn, b.day())
		}
	}
	return limits
}

// day returns the billing day that the base has chosen or kept, or 0.
func (b basis) day() int64 {
	return cmp.Or(b.base.documentIfAny().StartsOn, b.beneath.documentIfAny().StartsOn)
}

// baseLimits returns the limits of a plan or a list, or the policy's for anything else.
//
// A list from before format 11 replaces the limits that the policy had then. It gets those that were added later, with
// the numbers of the plan beneath it.
func (p *Policy) baseLimits(base, beneath terms) []api.Limit {
	doc := base.documentIfAny()
	if doc.Plan != "" {
		doc.StartsOn = cmp.Or(doc.StartsOn, beneath.documentIfAny().StartsOn)
		return policy.LimitsOf(p.wholeDoc(), &doc)
	}
	if doc.Limits == nil {
		return policy.StartingOn(doc.StartsOn, p.Doc.Limits)
	}
	if p.oldNames == nil {
		return doc.Limits
	}
	for _, l := range policy.StartingOn(policy.BillingDay(&doc), p.baseLimits(beneath, terms{})) {
		isListed := slices.ContainsFunc(doc.Limits, func(own api.Limit) bool { return own.Name == l.Name })
		if !isListed && !slices.Contains(p.oldNames, l.Name) && len(doc.Limits) < policy.MaxLimits {
			doc.Limits = append(doc.Limits, l)
		}
	}
	return doc.Limits
}

// wholeDoc returns the document that has the plans, which an anonymous part lacks.
func (p *Policy) wholeDoc() *api.Policy { return cmp.Or(p.whole, &p.Doc) }

// cutsOf returns the cuts of a boost that apply to p, which may be an anonymous part.
func (p *Policy) cutsOf(boost storedTerms) (list []policy.Numbers) {
	part := 0
	if p.whole != nil {
		part = 1
	}
	for _, c := range boost.Cuts {
		list = append(list, c[part])
	}
	return list
}

// documentIfAny is like [terms.document], but accepts the zero value.
func (t terms) documentIfAny() api.Override {
	if t == (terms{}) {
		return api.Override{}
	}
	return t.document()
}
