package catalogfsm

import (
	"cmp"
	"iter"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// ErrRemoved means that this node was removed from the cluster, so its copy of the catalog will never catch up.
// The node returns it when asked for a fresh catalog or for a change.
var ErrRemoved = api.NewProblem(api.Draining, "this node was removed from the cluster; use another node")

// View is the catalog as of one change. It is deeply immutable.
type View struct {
	ClusterID      string
	Format         uint8       // the format that all nodes write; see [header.Newest]
	Revision       uint64      // increases with every change
	Index          uint64      // Raft index of the last entry that changed something
	SlotMap        api.SlotMap // Version is 0 if there is none yet
	Splits         []Split     // that have yet to reach SlotMap; the first is in progress
	Placement      Placement
	RemovedMembers []string // member ids of removed nodes, oldest first
	Repair         Repair   // zero if there was none, or its node is back
	CreatedAt      int64    // when the cluster started without any data, in Unix seconds; 0 if it was upgraded or recovered

	Enforcement   api.Enforcement // of the whole cluster
	AuthEnabled   bool            // requests need a token
	Settings      api.Settings
	LastRestoreID uint64 // id of the last restore, or 0

	secret         []byte               // see [View.Secret]
	policies       sortedMap[Policy]    // by name
	expiring       sortedMap[Policy]    // those with overrides that expire, by expiryKey
	pastPools      sortedMap[pastPools] // by the name of the policy; from format 5 on
	log            editLog
	pendingRestore pendingRestore
	sizedFor       [][]string          // an earlier Placement.AssignedNodes, or nil; see [View.sizingAfter]
	splitCommitted bool                // see [View.SplitCommitted]; from format 5 on, and only if there are Splits
	tokens         map[[32]byte]*Token // by SHA-256 of the secret; a command must clone it before a change
	revoked        [][32]byte          // the same for revoked tokens, oldest first; from format 4 on
	routes         *[api.Slots]uint32  // table of SlotMap; nil if there is none yet
	clockOffset    int64               // time of day minus cluster time, or 0 before the first override with until; see until.go
	overrideCount  int                 // total across all policies
}

func emptyView() *View {
	return &View{
		Format: formats.First, tokens: map[[32]byte]*Token{},
		Enforcement: api.Enforcement{Enforcement: api.EnforcementEnforce},
	}
}

// cloneForEntry returns a copy of v that the entry with this index may change.
func (v *View) cloneForEntry(index uint64) *View {
	next := *v
	next.Revision = v.Revision + 1
	next.Index = index
	return &next
}

// Policy returns the policy with this name, or nil.
func (v *View) Policy(name string) *Policy { return v.policies.get(name) }

// Policies returns all policies, sorted by name.
func (v *View) Policies() iter.Seq2[string, *Policy] { return v.policies.from("") }

// PolicyCount returns the number of policies.
func (v *View) PolicyCount() int { return v.policies.len() }

// LimitSet returns the resolved limits of a policy, or of its anonymous part; see [api.Anonymous].
func (v *View) LimitSet(name string) (*policy.Set, bool) {
	if p := v.policyOrPart(name); p != nil {
		return p.Set, true
	}
	return nil, false
}

func (v *View) policyOrPart(name string) *Policy {
	if p := v.Policy(name); p != nil {
		return p
	}
	base, anonymous := api.CutAnonymous(name)
	if p := v.Policy(base); p != nil && anonymous {
		return cmp.Or(p.anonymous, p)
	}
	return nil
}

// Route returns the shard that owns slot, or 0 if there is no slot map yet.
func (v *View) Route(slot uint16) uint32 {
	if v.routes == nil || slot >= api.Slots {
		return 0
	}
	return v.routes[slot]
}

// IsRemoved reports whether a node was removed from the cluster.
func (v *View) IsRemoved(id string) bool { return slices.Contains(v.RemovedMembers, id) }

// SlotMapVersion returns the version of the slot map, or 0 if there is none yet.
func (v *View) SlotMapVersion() uint64 { return v.SlotMap.Version }

// Documents returns every policy, sorted by name.
func (v *View) Documents() []api.Policy {
	list := make([]api.Policy, 0, v.PolicyCount())
	for _, p := range v.Policies() {
		list = append(list, p.Doc)
	}
	return list
}

// storePolicy adds or replaces a policy, and gives it v's revision.
func (v *View) storePolicy(doc api.Policy, e exceptions, h history) {
	doc.Revision = v.Revision
	v.setPolicy(v.resolve(doc, e, h))
}

// setPolicy adds or replaces a policy as it is.
func (v *View) setPolicy(p *Policy) {
	v.uncount(cmp.Or(v.Policy(p.Doc.Name), noPolicy))
	v.policies = sortedWith(v.policies, func(p *Policy) string { return p.Doc.Name }, p)
	v.overrideCount += p.count()
	if p.nextExpiry() != 0 {
		v.expiring = sortedWith(v.expiring, (*Policy).expiryKey, p)
	}
}

// uncount removes a policy's overrides from what v knows about all policies.
func (v *View) uncount(p *Policy) {
	v.overrideCount -= p.count()
	v.expiring = v.expiring.without(p.expiryKey())
}

// resolveAll resolves all policies again, after a change of the cluster's enforcement or format.
func (v *View) resolveAll() {
	for _, p := range v.Policies() {
		v.setPolicy(v.resolve(p.Doc, p.exceptions, p.history))
	}
	v.forgetEdits()
}

// resolve builds a Policy from its document, applying the cluster's enforcement.
func (v *View) resolve(doc api.Policy, e exceptions, h history) *Policy {
	p := &Policy{Doc: doc, exceptions: noExceptions, history: h, format: v.Format}
	if part := policy.AnonymousPart(&doc); part != nil {
		p.anonymous = v.resolve(*part, e, history{})
		p.anonymous.whole = &p.Doc
	}
	p.enforcement = policy.MoreLenient(doc.Enforcement, v.Enforcement.Enforcement)
	doc.Enforcement = p.enforcement
	p.Set = policy.Resolve(&doc)
	if e.count() > 0 {
		p.exceptions, p.Set.Overrides = e, p
	}
	return p
}

// OwnLimitSet is like [View.LimitSet], but returns [policy.Unknown] unless a policy has exactly this name.
func (v *View) OwnLimitSet(name string) *policy.Set {
	if set, ok := v.LimitSet(name); ok && set.Policy == name {
		return set
	}
	return policy.Unknown(name)
}
