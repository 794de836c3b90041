package catalogfsm

import (
	"strings"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// Policy is a policy with its overrides and history. It is immutable.
type Policy struct {
	Doc api.Policy  // normalized, with its revision
	Set *policy.Set // resolved; with the cluster's enforcement if that is milder

	overrides   *overrideTable // never nil
	history     history
	enforcement string      // the enforcement in effect, as in Set
	format      uint8       // of the cluster
	anonymous   *Policy     // its anonymous part, without a history, or nil
	whole       *api.Policy // only for an anonymous part: its policy, which has the plans

	// Each edit of the policy changes the limit sets of all its overrides, so they are resolved on first use.
	setByTerms sync.Map // setKey to *policy.Set
}

// setKey is all that the limit set of an override depends on.
type setKey struct {
	terms   terms
	beneath assignment // the plan that the override covers
}

// noPolicy stands in for the previous version of a new policy.
var noPolicy = &Policy{overrides: noOverrides}

// LimitsFor returns the limits of the override that matches key, or nil.
func (p *Policy) LimitsFor(key string) *policy.Set {
	o := p.overrides.match(key)
	if o == nil {
		return nil
	}
	k := setKey{o.terms, o.then.assignment()}
	set, ok := p.setByTerms.Load(k)
	if !ok {
		set, _ = p.setByTerms.LoadOrStore(k, p.resolveOverride(o.toAPI(0)))
	}
	return set.(*policy.Set)
}

func (p *Policy) resolveOverride(o api.Override) *policy.Set {
	doc := p.Doc
	doc.Enforcement = p.enforcement
	if p.whole != nil {
		o.Limits, o.Plan = policy.LimitsOf(p.whole, &o), ""
		if o.Then != nil {
			o.Then.Limits, o.Then.Plan = policy.LimitsOf(p.whole, o.Then), ""
		}
	}
	return policy.ResolveOverride(doc, &o, p.format)
}

// OverrideFor returns the override that applies to key. now is the catalog's cluster time.
func (p *Policy) OverrideFor(key string, now uint64) (api.Override, bool) {
	o := p.overrides.match(key)
	if o == nil {
		return api.Override{}, false
	}
	return o.toAPI(now), true
}

// networkCursor begins the cursor of a network. No key of an override goes on after a '*'.
const networkCursor = "*"

// OverrideCursor returns the argument of [Policy.OverridePage] that continues after an override.
func OverrideCursor(id api.OverrideID) string {
	if id.Network != "" {
		return networkCursor + id.Network
	}
	return id.Key
}

// OverridePage returns up to limit overrides, and the total count. Keys and patterns come first, then networks. after
// is "" for the first page, or else an [OverrideCursor] or any key.
func (p *Policy) OverridePage(after string, limit int, now uint64) (page []api.Override, total int) {
	if network, ok := strings.CutPrefix(after, networkCursor); ok {
		if key := sortKeyOf(api.OverrideID{Network: network}); len(key) > len(networkMark) {
			after = key
		}
	}
	page = []api.Override{}
	for key, o := range p.overrides.all.from(after) {
		if len(page) >= limit {
			break
		}
		if key != after {
			page = append(page, o.toAPI(now))
		}
	}
	return page, p.overrides.count()
}
