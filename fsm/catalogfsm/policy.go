package catalogfsm

import (
	"slices"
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
	enforcement string  // the enforcement in effect, as in Set
	format      uint8   // of the cluster
	anonymous   *Policy // its anonymous part, without a history, or nil

	// Each edit of the policy changes the limit sets of all its overrides, so they are resolved on first use.
	setByOverride sync.Map // *override to *policy.Set
	setByEncoding sync.Map // so that overrides with equal limits share one set
}

// noPolicy stands in for the previous version of a new policy.
var noPolicy = &Policy{overrides: noOverrides}

// LimitsFor returns the limits of the override that matches key, or nil.
func (p *Policy) LimitsFor(key string) *policy.Set {
	o := p.overrides.match(key)
	if o == nil {
		return nil
	}
	if set, ok := p.setByOverride.Load(o); ok {
		return set.(*policy.Set)
	}
	doc := p.Doc
	doc.Enforcement = p.enforcement
	set := policy.ResolveOverride(doc, &o.doc, p.format)
	shared, _ := p.setByEncoding.LoadOrStore(string(set.Encoded), set)
	p.setByOverride.Store(o, shared)
	return shared.(*policy.Set)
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
	last := &override{doc: api.Override{Key: after}}
	if network, ok := strings.CutPrefix(after, networkCursor); ok {
		if o := newOverride(api.Override{Network: network}, 0); o.network.IsValid() {
			last = o
		}
	}
	list := p.overrides.list()
	i, found := slices.BinarySearchFunc(list, last, compareOverrides)
	if found {
		i++
	}
	page = []api.Override{}
	for ; i < len(list) && len(page) < limit; i++ {
		page = append(page, list[i].toAPI(now))
	}
	return page, len(list)
}

// toAPI returns o as the API shows it at cluster time now.
func (o *override) toAPI(now uint64) api.Override {
	doc := o.doc
	doc.TTL, doc.ExpiresInMS = 0, expiresIn(o.expires, now)
	return doc
}
