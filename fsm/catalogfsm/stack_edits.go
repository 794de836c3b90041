package catalogfsm

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// These are the rules from format 11 on, for everything but bans. A write sets one kind of layer:
//
//	write                  effect                            also ends
//	another plan           sets the plan                     contract, trial, successor, allow, deny
//	the same plan          keeps the plan                    successor, allow, deny
//	another, empty plan    cancels                           every other layer
//	a plan with then       as the first two, with successor  see [override.after]
//	a temporary plan       replaces the trial                allow, deny
//	limits                 adds them to the contract         allow, deny
//	temporary limits       replaces those limits' boosts     nothing
//	an action              covers the other layers           see [draft.putAction]
//	an entry of a file     sets exactly that layer           what else a file has set; with another plan, the contract
//
// In format 11, the same plan also ends the trial, and cancels if it is empty.

// draft is the stack of one target during an edit.
type draft struct {
	policy *Policy
	id     api.OverrideID
	layers []*override // copies, which it may change; their links don't count
}

// draftOf returns a draft of a target's stack, which may be nil.
func (p *Policy) draftOf(id api.OverrideID, stack *override) draft {
	d := draft{policy: p, id: id}
	for layer := stack.withKinds(p.format); layer != nil; layer = layer.then {
		d.layers = append(d.layers, layer)
	}
	return d
}

// link links the layers in the order of their ranks, and returns the top, or nil if there are none.
func (d *draft) link() (top *override) {
	slices.SortStableFunc(d.layers, func(a, b *override) int { return cmp.Compare(a.rank(), b.rank()) })
	for _, layer := range slices.Backward(d.layers) {
		layer.then = top
		top = layer
	}
	return top
}

// finish returns the stack, or nil. Its top gets the revision, because conditional edits look only at that.
func (d *draft) finish(revision uint64) *override {
	top := d.link()
	if top != nil {
		top.revision = revision
	}
	return top
}

func (d *draft) drop(matches func(*override) bool) { d.layers = slices.DeleteFunc(d.layers, matches) }

func (d *draft) dropRanks(ranks ...rank) {
	d.drop(func(layer *override) bool { return slices.Contains(ranks, layer.rank()) })
}

// first returns the top layer with a rank, or nil.
func (d *draft) first(r rank) *override {
	if i := slices.IndexFunc(d.layers, func(layer *override) bool { return layer.rank() == r }); i >= 0 {
		return d.layers[i]
	}
	return nil
}

// countLimits returns how many limits the layers with a rank change.
func (d *draft) countLimits(r rank) (count int) {
	for _, layer := range d.layers {
		if layer.rank() == r {
			count += layer.terms.countLimits()
		}
	}
	return count
}

// add adds a layer above the others of its rank.
func (d *draft) add(doc api.Override, expires uint64, t storedTerms) *override {
	o := newLayer(doc, expires, t)
	d.layers = slices.Insert(d.layers, 0, o)
	return o
}

// editLimits replaces the limits of each layer with a rank by what edit returns for them, and drops the empty layers.
func (d *draft) editLimits(r rank, edit func(api.Limit) (_ api.Limit, stays bool)) {
	for _, layer := range d.layers {
		if layer.rank() != r {
			continue
		}
		old := layer.terms.expand()
		next := old
		next.Limits, next.Cuts = nil, nil
		for n, l := range old.Limits {
			l, stays := edit(l)
			if stays {
				next.Limits = append(next.Limits, l)
			}
			if stays && r == boostRank {
				next.Cuts = append(next.Cuts, old.Cuts[n])
			}
		}
		layer.terms = next.intern()
	}
	d.drop(func(layer *override) bool { return layer.rank() == r && layer.terms.countLimits() == 0 })
}

func isFromFile(layer *override) bool { return layer.assignment().FromFile && layer.expires == 0 }

// put returns what a write of doc makes of the stack old, which may be nil. doc has its author and its revision.
func (p *Policy) put(old *override, doc api.Override, expires uint64) (*override, *api.Problem) {
	d := p.draftOf(doc.ID(), old)
	doc.FromFile = doc.FromFile && expires == 0
	if doc.FromFile {
		if doc.Plan != "" && doc.Plan != d.first(planRank).assignment().Plan {
			d.dropRanks(contractRank)
		}
		d.drop(isFromFile)
	}
	switch {
	case doc.Action != "":
		d.putAction(doc, expires)
	case doc.Plan != "":
		d.putPlan(doc, expires)
	case expires != 0:
		d.putBoost(doc, expires)
	default:
		d.putContract(doc)
	}
	if max(d.countLimits(contractRank), d.countLimits(boostRank)) > policy.MaxLimits {
		return nil, api.NewProblem(api.InvalidPolicy, "the contract or the boosts of %.140q would change more than %d "+
			"limits; remove them first", d.id, policy.MaxLimits)
	}
	return d.finish(doc.Revision), nil
}

// putAction replaces all other actions if the new one is permanent, and otherwise only a temporary one of its own sort.
// A file's action leaves the temporary ones on top.
func (d *draft) putAction(doc api.Override, expires uint64) {
	if expires == 0 { // an older action may hold the billing day of the plan that it erased
		for layer := range d.policy.overrides.get(d.id).layers() {
			if layer.rank() == actionRank {
				doc.StartsOn = cmp.Or(doc.StartsOn, layer.assignment().StartsOn)
			}
		}
	}
	d.drop(func(old *override) bool {
		switch {
		case old.rank() != actionRank:
			return false
		case expires != 0:
			return old.expires != 0 && old.action() == doc.Action
		}
		return old.expires == 0 || !doc.FromFile
	})
	d.add(doc, expires, storedTermsOf(&doc))
	if expires == 0 {
		d.layers = append(d.layers[1:], d.layers[0])
	}
}

func (d *draft) putPlan(doc api.Override, expires uint64) {
	p := d.policy
	ownDay := doc.StartsOn
	namesDay := ownDay != 0 || doc.Then != nil && doc.Then.StartsOn != 0
	isTrial := expires != 0 && doc.Then == nil
	old := d.first(planRank).assignment()
	isRepeat := formats.RepeatedPlans.In(p.format) && !isTrial && old.Plan == doc.Plan
	if isRepeat { // the layers above stay, and so the plan must not take over their day
		keepBillingDay(&doc, old.StartsOn)
	} else {
		keepBillingDay(&doc, p.billingDay(d.id))
	}
	switch isEmpty := len(p.Doc.Plans[doc.Plan]) == 0; {
	case doc.FromFile:
		d.dropRanks(planRank)
	case isTrial:
		d.dropRanks(actionRank, trialRank)
	case isRepeat:
		d.dropRanks(actionRank, planRank)
		d.moveTrialTo(ownDay)
	case isEmpty && expires == 0:
		d.layers = nil
	case old.Plan == doc.Plan:
		d.dropRanks(actionRank, trialRank, planRank)
	default:
		d.dropRanks(actionRank, trialRank, contractRank, planRank)
	}
	if !isTrial && namesDay { // or the contract's day would hide the new one
		d.editLimits(contractRank, func(l api.Limit) (api.Limit, bool) {
			l.StartsOn = 0
			return l, l != api.Limit{Name: l.Name}
		})
	}
	if then := doc.Then; then != nil {
		if then.StartsOn != 0 && doc.StartsOn == 0 { // or it would get the day of its successor
			doc.StartsOn = max(1, policy.BillingDay(&api.Override{Limits: p.Doc.Limits}))
		}
		next := *then
		next.Key, next.Network, next.StartsOn = doc.Key, doc.Network, cmp.Or(then.StartsOn, doc.StartsOn)
		next.Author, next.At, next.Revision = doc.Author, doc.At, doc.Revision
		d.add(next, 0, storedTermsOf(&next))
	}
	t := storedTermsOf(&doc)
	if isTrial {
		t.Kind = api.KindTrial
	} else if expires != 0 {
		t.Kind = api.KindPlan
	}
	d.add(doc, expires, t).isSubscription = doc.Until != "" || doc.Then != nil
}

// moveTrialTo gives the trial a billing day, unless that is 0. Its old one would hide the plan's.
func (d *draft) moveTrialTo(day int64) {
	trial := d.first(trialRank)
	if day == 0 || trial.assignment().Plan == "" { // an older list has its day in its limits
		return
	}
	t := trial.terms.expand()
	t.StartsOn = day
	trial.terms = t.intern()
}

func (d *draft) putContract(doc api.Override) {
	t := storedTermsOf(&doc)
	t.Kind = api.KindContract
	if doc.FromFile {
		d.drop(func(layer *override) bool { return layer.layerKind() == api.KindContract })
		d.add(doc, 0, t)
		return
	}
	if old := d.first(contractRank); old != nil {
		t.Limits = old.terms.expand().Limits
		for _, change := range doc.Limits {
			if i := slices.IndexFunc(t.Limits, isNamed(change.Name)); i >= 0 {
				t.Limits[i] = policy.Overlay(t.Limits[i], change)
			} else {
				t.Limits = append(t.Limits, change)
			}
		}
	}
	d.dropRanks(actionRank, contractRank)
	d.add(doc, 0, t)
}

func isNamed(name string) func(api.Limit) bool {
	return func(l api.Limit) bool { return l.Name == name }
}

// putBoost compares the new numbers with those that the target's keys have without the boosts that it replaces.
func (d *draft) putBoost(doc api.Override, expires uint64) {
	d.editLimits(boostRank, func(l api.Limit) (api.Limit, bool) {
		return l, !slices.ContainsFunc(doc.Limits, isNamed(l.Name))
	})
	var r reading
	d.policy.addStack(&r, "", d.link())
	for wider := range d.policy.overrides.covering(d.id) {
		if !r.hasBase && wider.sortKey != sortKeyOf(d.id) {
			d.policy.addStack(&r, "", wider)
		}
	}
	t := storedTermsOf(&doc)
	t.Kind, t.Cuts = api.KindBoost, make([]cuts, len(doc.Limits))
	cutsIn := func(part *Policy) []policy.Numbers {
		return policy.Cuts(&d.policy.Doc, part.limitsOf(r.basis, nil), doc.Limits)
	}
	own := cutsIn(d.policy)
	anonymous := own
	if d.policy.anonymous != nil {
		anonymous = cutsIn(d.policy.anonymous)
	}
	for i := range t.Cuts {
		t.Cuts[i] = cuts{own[i], anonymous[i]}
	}
	d.add(doc, expires, t)
}

// remove returns what a removal leaves of the stack old, and whether it has found anything.
func (p *Policy) remove(old *override, id api.OverrideID, revision uint64) (_ *override, found bool, _ *api.Problem) {
	d := p.draftOf(id.Target(), old)
	before := len(d.layers)
	switch {
	case id.Kind == api.KindPlan:
		d.layers = nil
	case id.Kind == api.KindFile:
		if plan := d.first(planRank).assignment(); plan.Plan != "" && plan.FromFile {
			d.dropRanks(contractRank) // it ends with its plan
		}
		d.drop(isFromFile)
	case id.Kind != "":
		d.drop(func(layer *override) bool { return layer.layerKind() == id.Kind })
	case id.Action != "":
		d.drop(func(layer *override) bool { return layer.action() == id.Action })
	case d.layers[0].isTemporaryAction():
		d.layers = d.layers[1:]
	case len(d.items()) > 1:
		return nil, false, api.NewProblem(api.Conflict, "nothing was removed, because %.140q has %s; "+
			"name what to remove with kind or action (--kind, --action). The kind plan removes all of them",
			d.id, describe.And(d.items()))
	default:
		d.layers = nil
	}
	return d.finish(revision), len(d.layers) < before, nil
}

// items describes what an unnamed removal could mean. All boosts count as one.
func (d *draft) items() (list []string) {
	for _, layer := range d.layers {
		switch kind, plan := layer.layerKind(), layer.assignment().Plan; kind {
		case api.KindAction:
			list = append(list, "the action "+layer.action())
		case api.KindPlan:
			list = append(list, "the plan "+plan)
		case api.KindTrial:
			list = append(list, "a trial of "+plan)
		default:
			if !slices.Contains(list, "a "+kind) {
				list = append(list, "a "+kind)
			}
		}
	}
	return list
}

// endedBy returns what the next stack of its target has lost of o. Of a contract or a boost, that is only the limits
// whose values it no longer has. o may be nil.
func (o *override) endedBy(next *override, now uint64) (lost []api.Override) {
	for old := range o.layers() {
		doc := old.toAPI(now)
		doc.Then = nil
		isLost := true
		for layer := range next.layers() {
			kept := layer.terms.expand()
			isComparable := layer.rank() == old.rank() || doc.Plan != "" && kept.Plan != ""
			if !isComparable || old.outlasts(layer) {
				continue
			}
			doc.Limits = slices.DeleteFunc(doc.Limits, func(l api.Limit) bool {
				i := slices.IndexFunc(kept.Limits, isNamed(l.Name))
				return i >= 0 && (kept.Limits[i] == l || policy.Overlay(kept.Limits[i], l) == kept.Limits[i])
			})
			isChangeOfPlan := old.isPermanentPlan() && kept.Plan != ""
			isSame := len(doc.Limits) == 0 && doc.Action == kept.Action && doc.Plan == kept.Plan
			isLost = isLost && !isSame && !isChangeOfPlan
		}
		if isLost {
			lost = append(lost, doc)
		}
	}
	return lost
}
