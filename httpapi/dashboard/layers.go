package dashboard

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/overrides"
)

// layer is a ban or a layer of overrides in a key's list.
type layer struct {
	api.Layer
	IsOwn        bool // see [bucket.isOwn]
	IsSuccessor  bool // it is the plan that follows the one above it
	EndsWithPlan bool // it is a contract whose target has a plan

	Removal  string // the kind or action that the layer's button removes, or "" if it has no button
	HasPeers bool   // that button removes other layers, too
}

// Stack returns the key's bans, followed by its other layers from the top down.
func (b *bucket) Stack() (list []layer) {
	for i := range b.Bans {
		for _, ban := range overrides.Of(&b.Bans[i]) {
			list = append(list, layer{Layer: api.Layer{Override: *ban}})
		}
	}
	return append(list, b.Overrides()...)
}

// Overrides is like [bucket.Stack], without the bans.
func (b *bucket) Overrides() (list []layer) {
	for i, explained := range b.Layers {
		o := explained.Override
		l := layer{Layer: explained, IsOwn: b.isOwn(&o)}
		isTargetsPlan := func(other api.Layer) bool {
			return other.Override.Kind == api.KindPlan && other.Override.ID() == o.ID()
		}
		l.IsSuccessor = slices.ContainsFunc(b.Layers[:i], isTargetsPlan)
		l.EndsWithPlan = o.Kind == api.KindContract && slices.ContainsFunc(b.Layers, isTargetsPlan)
		if l.IsOwn && !l.IsSuccessor { // a successor's button would seem to cancel only the change of plan
			l.Removal = cmp.Or(o.Action, o.Kind)
			l.HasPeers = len(removedBy(b.Override, removalOf(b.Key, l.Removal))) > 1
		}
		list = append(list, l)
	}
	return list
}

// findLayer returns the first layer of an explanation that matches, or the zero value.
func findLayer(x *api.Explanation, matches func(api.Layer) bool) api.Override {
	if i := slices.IndexFunc(x.Layers, matches); i >= 0 {
		return x.Layers[i].Override
	}
	return api.Override{}
}

// isTerms reports whether l is a plan, a trial, a contract or a boost.
func isTerms(l api.Layer) bool { return l.Override.Action == "" }

func isLastingPlan(l api.Layer) bool { return overrides.IsPermanentPlan(&l.Override) }

// CurrentPlan returns the plan that the key's limits start from, even under an action or a ban, or "".
func (b *bucket) CurrentPlan() string {
	return findLayer(&b.Explanation, func(l api.Layer) bool { return l.Override.Plan != "" && !l.Hidden }).Plan
}

// LastingPlan returns the plan that the key has when all temporary layers have ended, or "".
func (b *bucket) LastingPlan() string { return findLayer(&b.Explanation, isLastingPlan).Plan }

// isOwn reports whether o is for exactly this key or, on a customer's page, for exactly the tag. o may be nil.
func (b *bucket) isOwn(o *api.Override) bool {
	return o != nil && o.Key == b.Key && (b.Tag != "" || !overrides.IsShared(*o))
}

// ownStack returns the layers of exactly this key, or nil.
func (b *bucket) ownStack() *api.Override {
	if !b.isOwn(b.Override) {
		return nil
	}
	return b.Override
}

// HasOwnBan reports whether there is a ban of exactly this key.
func (b *bucket) HasOwnBan() bool { return b.isOwn(b.Ban) }
