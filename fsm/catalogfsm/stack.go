package catalogfsm

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Each key, pattern or network has a stack of layers, linked through [override.then]. stack_edits.go has the rules by
// which writes and removals change it, and basis.go those by which it gives a key its limits. layers.go has the rules
// for bans, and for all writes before format 11.
//
// An older stack is never rewritten. It may have a list, which replaces all limits instead of changing some. A
// permanent list takes the place of the plan, and a temporary one that of the trial. To users, they are a contract and
// a boost.

// rank is the place of a layer in its stack, from the top.
type rank int

const (
	actionRank   rank = iota // the latest write is on top
	boostRank                // no two boosts of a stack change the same limit
	trialRank                // at most one
	contractRank             // at most one
	planRank                 // one, or one that ends and its successor
)

func (o *override) rank() rank {
	switch t := o.terms.label(); {
	case t.action != "":
		return actionRank
	case t.kind == api.KindBoost:
		return boostRank
	case t.kind == api.KindContract:
		return contractRank
	case o.expires == 0, t.kind == api.KindPlan, t.kind == "" && o.wasWrittenWithThen():
		return planRank
	}
	return trialRank
}

// wasWrittenWithThen tells an older plan with a successor from an older trial above a plan. If an action has covered
// the former, its revision has changed, and it counts as a trial, which later writes replace as they did before.
func (o *override) wasWrittenWithThen() bool {
	return o.isSubscription && o.then != nil && (o.until == 0 || o.then.revision == o.revision)
}

// layerKind returns the [api.Override.Kind] of o.
func (o *override) layerKind() string {
	rank, isPlan := o.rank(), o.assignment().Plan != ""
	switch {
	case rank == actionRank:
		return api.KindAction
	case isPlan && rank == planRank:
		return api.KindPlan
	case isPlan:
		return api.KindTrial
	case o.expires == 0:
		return api.KindContract
	}
	return api.KindBoost
}

// withKinds returns a copy of a stack in which each temporary plan states its kind, or o in an older format. Edits
// change revisions, from which [override.wasWrittenWithThen] infers it. o may be nil.
func (o *override) withKinds(format uint8) *override {
	if o == nil || !formats.Terms.In(format) {
		return o
	}
	next := *o
	next.then = o.then.withKinds(format)
	if l := o.terms.label(); o.expires != 0 && l.Plan != "" && l.kind == "" {
		stored := o.terms.expand()
		stored.Kind = o.layerKind()
		next.terms = stored.intern()
	}
	return &next
}

// mayLieOn reports whether a stack of any format can have o above another layer.
func (o *override) mayLieOn(lower *override) bool {
	if o.isBan() || lower.isBan() {
		return o.covers(lower, header.Newest)
	}
	switch rank := o.rank(); {
	case rank != lower.rank():
		return rank < lower.rank()
	case rank == planRank:
		return o.expires != 0 && lower.isPermanentPlan()
	default:
		return rank <= boostRank && o.expires != 0
	}
}

// find returns the first layer that matches, or nil. o may be nil.
func (o *override) find(matches func(*override) bool) *override {
	for layer := range o.layers() {
		if matches(layer) {
			return layer
		}
	}
	return nil
}

// after returns what is left of a stack of the policy p when some layers end. The contract ends with its plan, unless
// the successor is the same plan. In format 11, an empty one ends it too.
func (o *override) after(p *Policy, hasEnded func(*override) bool) *override {
	endsContract := false
	if o.find(func(layer *override) bool { return layer.rank() == contractRank }) != nil {
		plan := o.find(func(layer *override) bool { return layer.rank() == planRank })
		if plan != nil && plan.then != nil && hasEnded(plan) {
			next := plan.then.assignment().Plan
			cancels := len(p.wholeDoc().Plans[next]) == 0 && !formats.RepeatedPlans.In(p.format)
			endsContract = next != plan.assignment().Plan || cancels
		}
	}
	return o.only(func(layer *override) bool {
		return !hasEnded(layer) && !(endsContract && layer.rank() == contractRank)
	})
}

// isSameStack reports whether two stacks differ at most in who wrote them, and when. Either may be nil.
func (o *override) isSameStack(other *override) bool {
	if o == nil || other == nil {
		return o == other
	}
	isSameLayer := o.terms == other.terms && o.expires == other.expires && o.until == other.until
	return isSameLayer && o.note.Value().Reason == other.note.Value().Reason && o.then.isSameStack(other.then)
}
