package catalogfsm

import (
	"maps"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/policy"
)

// Policy is a policy with its overrides and history. It is immutable.
type Policy struct {
	Doc api.Policy  // normalized, with its revision
	Set *policy.Set // resolved; with the cluster's enforcement if that is milder

	overrides   *overrides // nil if there are none
	history     history
	enforcement string  // that of Set
	generation  uint64  // identifies this version: even for a policy, odd for its anonymous part
	anonymous   *Policy // its anonymous part, or nil; has only what [View.Policy] needs

	sets sync.Map // resolved limits of overrides, by their encoding, so that equal ones are shared
}

// Override implements [policy.Overrides].
func (p *Policy) Override(key string) *policy.Set {
	o := p.overrides.match(key)
	if o == nil {
		return nil
	}
	if m := o.cached.Load(); m != nil && m.generation == p.generation {
		return m.set
	}
	doc := p.Doc
	doc.Enforcement = p.enforcement
	set := policy.ResolveOverride(&doc, o.doc.Limits)
	shared, _ := p.sets.LoadOrStore(string(set.Encoded), set)
	set = shared.(*policy.Set)
	o.cached.Store(&cachedSet{p.generation, set})
	return set
}

// Matching returns the override that applies to key. now is the catalog's cluster time.
func (p *Policy) Matching(key string, now uint64) (api.Override, bool) {
	o := p.overridesOrEmpty().match(key)
	if o == nil {
		return api.Override{}, false
	}
	return o.at(now), true
}

// Overrides returns up to limit overrides with keys after the key after, sorted by key, and how
// many the policy has in total.
func (p *Policy) Overrides(after string, limit int, now uint64) (page []api.Override, total int) {
	list := p.overridesOrEmpty().list()
	i, found := slices.BinarySearchFunc(list, after, func(o *override, key string) int { return strings.Compare(o.doc.Key, key) })
	if found {
		i++
	}
	page = []api.Override{}
	for ; i < len(list) && len(page) < limit; i++ {
		page = append(page, list[i].at(now))
	}
	return page, len(list)
}

// at returns o as the API shows it.
func (o *override) at(now uint64) api.Override {
	doc := o.doc
	doc.TTL, doc.ExpiresInMS = 0, expiresIn(o.expires, now)
	return doc
}

// Revisions returns the changes that are kept, the newest first.
func (p *Policy) Revisions() []api.PolicyRevision { return p.history.list() }

// At returns the document as of a revision of the policy, or nil if that is not kept any more.
func (p *Policy) At(revision uint64) *api.Policy { return p.history.at(revision) }

// overridesOrEmpty accepts a nil p.
func (p *Policy) overridesOrEmpty() *overrides {
	if p == nil || p.overrides == nil {
		return noOverrides
	}
	return p.overrides
}

// historyOrEmpty accepts a nil p.
func (p *Policy) historyOrEmpty() history {
	if p == nil {
		return history{}
	}
	return p.history
}

// store adds or replaces a policy in a copy of v.Policies. Its revision becomes that of v.
func (v *View) store(doc api.Policy, o *overrides, h history) {
	v.Policies = maps.Clone(v.Policies)
	v.set(doc, o, h)
}

// set does the same as store, but v.Policies must be a copy already.
func (v *View) set(doc api.Policy, o *overrides, h history) {
	doc.Revision = v.Revision
	v.overrides += o.n - v.Policies[doc.Name].overridesOrEmpty().n
	v.Policies[doc.Name] = v.resolved(doc, o, h)
}

func (v *View) resolved(doc api.Policy, o *overrides, h history) *Policy {
	p := &Policy{Doc: doc, history: h, generation: 2 * v.Revision}
	if part := policy.Anonymous(&doc); part != nil {
		p.anonymous = v.resolved(*part, o, history{})
		p.anonymous.generation++
	}
	p.enforcement = api.Milder(doc.Enforcement, v.Enforcement.Enforcement)
	doc.Enforcement = p.enforcement
	p.Set = policy.Resolve(&doc)
	if o.n > 0 {
		p.overrides, p.Set.Overrides = o, p
	}
	return p
}

// NextExpiry returns the cluster time at which the first override, token or restore expires, or
// [math.MaxUint64] if none does.
func (v *View) NextExpiry() uint64 {
	next := uint64(math.MaxUint64)
	if v.restoring.id != 0 {
		next = v.restoring.expires
	}
	for _, p := range v.Policies { // order-free: a minimum
		next = min(next, p.overridesOrEmpty().nextExpiry())
	}
	for _, t := range v.tokens { // order-free: a minimum
		if t.Expires != 0 {
			next = min(next, t.Expires)
		}
	}
	return next
}
