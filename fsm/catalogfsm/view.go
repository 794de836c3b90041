package catalogfsm

import (
	"cmp"
	"maps"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// ErrRemoved means that this node was removed from the cluster, so its copy of the catalog will never catch up.
// The node returns it when asked for a fresh catalog or for a change.
var ErrRemoved = api.NewProblem(api.Draining, "this node was removed from the cluster; use another node")

// View is the catalog as of one change. It is deeply immutable.
type View struct {
	ClusterID      string
	Format         uint8  // the format that all nodes write; see [header.Newest]
	Revision       uint64 // increases with every change
	Index          uint64 // Raft index of the last entry that changed something
	Policies       map[string]*Policy
	SlotMap        api.SlotMap // Version is 0 if there is none yet
	RemovedMembers []string    // member ids of removed nodes, oldest first

	Enforcement   api.Enforcement // of the whole cluster
	AuthEnabled   bool            // requests need a token
	Settings      api.Settings
	LastRestoreID uint64 // id of the last restore, or 0

	pendingRestore pendingRestore
	tokens         map[[32]byte]*Token // by SHA-256 of the secret
	routes         *[api.Slots]uint32  // table of SlotMap; nil if there is none yet
	overrideCount  int                 // total across all policies
}

func emptyView() *View {
	return &View{
		Format: 1, Policies: map[string]*Policy{}, tokens: map[[32]byte]*Token{},
		Enforcement: api.Enforcement{Enforcement: api.EnforcementEnforce},
	}
}

// cloneForEntry returns a copy of v that the entry with this index may change.
func (v *View) cloneForEntry(index uint64) *View {
	next := *v
	next.Revision = v.Revision + 1
	next.Index = index
	next.Policies, next.tokens = maps.Clone(v.Policies), maps.Clone(v.tokens)
	return &next
}

// LimitSet returns the resolved limits of a policy, or of its anonymous part; see [api.Anonymous].
func (v *View) LimitSet(name string) (*policy.Set, bool) {
	if p, ok := v.Policies[name]; ok {
		return p.Set, true
	}
	base, anonymous := api.CutAnonymous(name)
	if p, ok := v.Policies[base]; ok && anonymous {
		return cmp.Or(p.anonymous, p).Set, true
	}
	return nil, false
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
	list := make([]api.Policy, 0, len(v.Policies))
	for _, name := range slices.Sorted(maps.Keys(v.Policies)) {
		list = append(list, v.Policies[name].Doc)
	}
	return list
}

// storePolicy adds or replaces a policy, and gives it v's revision.
func (v *View) storePolicy(doc api.Policy, o *overrideTable, h history) {
	doc.Revision = v.Revision
	v.overrideCount += o.count - cmp.Or(v.Policies[doc.Name], noPolicy).overrides.count
	v.Policies[doc.Name] = v.resolve(doc, o, h)
}

// resolveAll resolves all policies again, after a change of the cluster's enforcement or format.
func (v *View) resolveAll() {
	for name, p := range v.Policies { // order-free: entries are independent
		v.Policies[name] = v.resolve(p.Doc, p.overrides, p.history)
	}
}

// resolve builds a Policy from its document, applying the cluster's enforcement.
func (v *View) resolve(doc api.Policy, o *overrideTable, h history) *Policy {
	p := &Policy{Doc: doc, overrides: noOverrides, history: h, format: v.Format}
	if part := policy.AnonymousPart(&doc); part != nil {
		p.anonymous = v.resolve(*part, o, history{})
	}
	p.enforcement = policy.MoreLenient(doc.Enforcement, v.Enforcement.Enforcement)
	doc.Enforcement = p.enforcement
	p.Set = policy.Resolve(&doc)
	if o.count > 0 {
		p.overrides, p.Set.Overrides = o, p
	}
	return p
}
