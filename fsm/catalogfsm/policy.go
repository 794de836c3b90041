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
	set := policy.ResolveOverride(doc, &o.doc)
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

// OverridePage returns one page of overrides, sorted by key, and the total count. The page holds up to limit
// overrides whose keys are greater than after.
func (p *Policy) OverridePage(after string, limit int, now uint64) (page []api.Override, total int) {
	list := p.overrides.list()
	i, found := slices.BinarySearchFunc(list, after, func(o *override, key string) int {
		return strings.Compare(o.doc.Key, key)
	})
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
