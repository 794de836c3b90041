package catalogfsm

import (
	"slices"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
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

// setKey is all that the limit set of a key with an override or a ban depends on. Each take hashes it, which is several
// times faster if it has neither strings nor padding.
type setKey struct {
	action int // index in setActions
	basis  basis
	until  int64 // when that ends, if the shard can switch to next by itself; see [Policy.withEnd]
	next   basis
}

var setActions = []string{"", api.ActionAllow, api.ActionDeny}

// noPolicy stands in for the previous version of a new policy.
var noPolicy = &Policy{exceptions: noExceptions}

// LimitsFor returns the limits of a key that has an override or a ban, and otherwise nil.
func (p *Policy) LimitsFor(key string) *policy.Set {
	narrowest := p.overrides.match(key)
	isBanned := p.bans.count() > 0 && p.bans.match(key) != nil
	if narrowest == nil && !isBanned {
		return nil
	}
	now := p.readAfter(0, key, narrowest)
	if isBanned {
		now.action = api.ActionDeny
	}
	k := setKey{action: slices.Index(setActions, now.action), basis: now.basis}
	if now.action == "" && now.until != 0 {
		if next := p.readAfter(now.until, key, narrowest); next.action == "" {
			k.until, k.next = now.until, next.basis
		}
	}
	set, ok := p.setByTerms.Load(k)
	if !ok {
		set, _ = p.setByTerms.LoadOrStore(k, p.withEnd(p.setOf(key, now.action, k.basis), key, k.until, k.next))
	}
	return set.(*policy.Set)
}

// setOf returns the set of a key with an action above a basis. One of them may be missing.
func (p *Policy) setOf(key, action string, b basis) *policy.Set {
	doc := p.Doc
	doc.Enforcement = p.enforcement
	o := p.documentOf(key, b)
	if action != "" {
		o = &api.Override{Action: action, Then: o, TTL: 1} // any ttl says that it has replaced nothing
	}
	if o == nil {
		return p.Set
	}
	return policy.ResolveOverride(doc, o, p.format)
}

// documentOf returns a basis as one override that lists all limits, or nil for the policy's own.
func (p *Policy) documentOf(key string, b basis) *api.Override {
	if b == (basis{}) {
		return nil
	}
	doc := b.base.documentIfAny()
	doc.Then = new(b.beneath.documentIfAny())
	if b.traits.has(named) {
		doc.Key = key
	}
	switch {
	case b.changes != (changeList{}):
		doc.Action, doc.Kind, doc.Limits = "", api.KindContract, p.limitsOf(b, nil)
	case doc.Action != "":
		doc.Then = nil
	default:
		doc.Limits = p.limitsOf(b, nil)
	}
	movesDay := doc.Kind != "" && policy.BillingDay(&doc) != doc.StartsOn // only a plan's day begins a new period
	if b.traits.has(provisional) || movesDay {
		doc.TTL = 1
	}
	return &doc
}
