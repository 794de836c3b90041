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
	Doc api.Policy       // normalized, with its revision
	Set *policy.LimitSet // resolved; with the cluster's enforcement if that is milder

	overrides   *overrideTable // never nil
	history     history
	enforcement string  // the enforcement in effect, as in Set
	generation  uint64  // identifies this version: even for a policy, odd for its anonymous part
	anonymous   *Policy // its anonymous part, or nil; has only what [View.Policy] needs

	sets sync.Map // resolved limits of overrides, by their encoding, so that equal ones are shared
}

// noPolicy stands in for the previous version of a new policy.
var noPolicy = &Policy{overrides: noOverrides}

// Override implements [policy.Overrides].
func (p *Policy) Override(key string) *policy.LimitSet {
	o := p.overrides.match(key)
	if o == nil {
		return nil
	}
	cache := &o.cached[p.generation%2]
	if m := cache.Load(); m != nil && m.generation == p.generation {
		return m.set
	}
	doc := p.Doc
	doc.Enforcement, doc.Limits = p.enforcement, o.doc.Limits
	set := policy.Resolve(&doc)
	shared, _ := p.sets.LoadOrStore(string(set.Encoded), set)
	set = shared.(*policy.LimitSet)
	cache.Store(&cachedSet{p.generation, set})
	return set
}

// Matching returns the override that applies to key. now is the catalog's cluster time.
func (p *Policy) Matching(key string, now uint64) (api.Override, bool) {
	o := p.overrides.match(key)
	if o == nil {
		return api.Override{}, false
	}
	return o.toAPI(now), true
}

// Overrides returns one page of overrides, sorted by key, and the total count. The page holds up to limit
// overrides whose keys are greater than after.
func (p *Policy) Overrides(after string, limit int, now uint64) (page []api.Override, total int) {
	list := p.overrides.list()
	i, found := slices.BinarySearchFunc(list, after, func(o *override, key string) int { return strings.Compare(o.doc.Key, key) })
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
