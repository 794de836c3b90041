package catalogfsm

import (
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Policy is a policy with its overrides and history. It is immutable.
type Policy struct {
	Doc api.Policy  // normalized, with its revision
	Set *policy.Set // resolved; with the cluster's enforcement if that is milder

	exceptions
	history     history
	enforcement string      // the enforcement in effect, as in Set
	format      uint8       // of the cluster
	anonymous   *Policy     // its anonymous part, without a history, or nil
	whole       *api.Policy // only for an anonymous part: its policy, which has the plans

	// Each edit of the policy changes the limit sets of all its overrides, so they are resolved on first use.
	setByTerms sync.Map // setKey to *policy.Set
}

// setKey is all that the limit set of a key with an override or a ban depends on.
type setKey struct {
	action  string // of a ban or a temporary action above its limits; otherwise ""
	terms   terms  // those limits; the zero value for the policy's
	isTrial bool
	beneath assignment // the plan that those cover
	until   int64      // when they end, if the shard can switch to next by itself; see [Policy.successorOf]
	next    terms

	isNamed, isNextNamed bool // see [Policy.names]
}

// noPolicy stands in for the previous version of a new policy.
var noPolicy = &Policy{exceptions: noExceptions}

// LimitsFor returns the limits of a key that has an override or a ban, and otherwise nil.
func (p *Policy) LimitsFor(key string) *policy.Set {
	var k setKey
	o := p.overrides.match(key)
	if o != nil && o.isTemporaryAction() {
		k.action, o = o.action(), p.beneathAction(o, key)
	}
	if p.bans.count() > 0 && p.bans.match(key) != nil {
		k.action = api.ActionDeny
	}
	if o != nil {
		k.terms, k.isTrial, k.beneath = o.terms, o.expires != 0 && !o.isSubscription, o.then.assignment()
		k.isNamed = p.names(o)
	} else if k.action == "" {
		return nil
	}
	next, isKnown := p.successorOf(o, key)
	if isKnown && k.action == "" {
		if k.until = o.until; next != nil {
			k.next, k.isNextNamed = next.terms, p.names(next)
		}
	}
	set, ok := p.setByTerms.Load(k)
	if !ok {
		set, _ = p.setByTerms.LoadOrStore(k, p.withEnd(p.resolveOverride(k.action, o), k.until, next))
	}
	return set.(*policy.Set)
}

// names reports whether the set of o differs from that of a pattern or a network with the same terms.
func (p *Policy) names(o *override) bool {
	return o.kind() == exactKey && formats.NamedKeys.In(p.format)
}

// beneathAction returns the layer whose limits a key has under the temporary action o, or nil.
func (p *Policy) beneathAction(o *override, key string) *override {
	if base := o.base(); base != nil || !formats.Layers.In(p.format) {
		return base
	}
	return p.overrides.baseOf(key)
}

// resolveOverride returns the set of an action above the limits of base. One of them may be missing.
func (p *Policy) resolveOverride(action string, base *override) *policy.Set {
	doc := p.Doc
	doc.Enforcement = p.enforcement
	o := p.documentOf(base)
	if action != "" {
		o = &api.Override{Action: action, Then: o, TTL: 1} // any ttl says that it has replaced nothing
	}
	return policy.ResolveOverride(doc, o, p.format)
}

// documentOf returns o and what it covers, or nil if o is nil. An anonymous part has no plans, so it gets their limits.
func (p *Policy) documentOf(o *override) *api.Override {
	if o == nil {
		return nil
	}
	doc := o.document()
	if o.isSubscription { // its limits are those of a permanent plan
		doc.TTL = 0
	}
	if doc.Then = p.documentOf(o.then); p.whole != nil {
		doc.Limits = policy.LimitsOf(p.whole, &doc)
	}
	return &doc
}

// Explain fills in what the catalog says about a key. now is its cluster time.
func (p *Policy) Explain(key string, now uint64, out *api.Explanation) {
	listed := map[*override]bool{}
	isNew := func(o *override) bool { return !listed[o] }
	for ban := p.bans.match(key); ban != nil; ban = p.bans.matchIf(key, isNew) {
		out.Bans, listed[ban] = append(out.Bans, ban.toAPI(now)), true
		out.Ban = &out.Bans[0]
	}
	o := p.overrides.match(key)
	if o == nil {
		return
	}
	out.Override, out.Plan = new(o.toAPI(now)), o.assignment().Plan
	out.BillingDay = p.overrides.billingDay(api.OverrideID{Key: key})
	listed[o] = true
	for wider := p.overrides.matchIf(key, isNew); wider != nil; wider = p.overrides.matchIf(key, isNew) {
		out.Wider, listed[wider] = append(out.Wider, wider.toAPI(now)), true
	}
	if base := p.beneathAction(o, key); base != nil && base != o && base.action() == "" {
		out.LimitsFrom = new(base.toAPI(now))
	}
}
