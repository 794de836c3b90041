// Package catalogfsm is the replicated state machine of the catalog, Raft group 0: the
// policies with their overrides and history, the tokens, the slot map, the cluster's enforcement, and
// the nodes that were removed from the cluster.
//
// As in package fsm, the state depends only on the entries that the machine has applied. The
// caller makes entries with [Encode], and passes each committed one to [Machine.Apply] once, in
// order, from one goroutine. If Apply returns an error, the replica must stop. Any goroutine may
// call [Machine.View].
package catalogfsm

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/policy"
)

// MaxPolicies is how many policies a catalog may have. Each edit copies a map of them, and a
// list is one answer.
const MaxPolicies = 10_000

// maxRemoved is how many removed nodes a catalog remembers. Then it forgets the oldest.
const maxRemoved = 1_000

// Machine is the state machine of the catalog.
//
// Every change raises the revision of the catalog by 1. The revision of a policy is that of the
// catalog when the policy last changed. So a policy never has the same revision twice, even if it
// is deleted and created again.
type Machine struct {
	view atomic.Pointer[View]

	mu     sync.Mutex // guards the rest; held by Apply for a whole entry
	last   uint64     // cluster time, nanoseconds; never goes back
	index  uint64     // of the last entry applied, even if it changed nothing
	broken error      // what Apply returned; nothing is applied after it
}

// View is the catalog as of one change. It is immutable, with all that it refers to.
type View struct {
	ClusterID string
	Format    uint8  // the format that all nodes write; see [header.Newest]
	Revision  uint64 // number of changes
	Index     uint64 // Raft index of the last entry that changed something
	Policies  map[string]*Policy
	SlotMap   api.SlotMap // Version is 0 if there is none yet
	Removed   []string    // ids of removed nodes, oldest first

	Enforcement api.Enforcement // of the whole cluster
	Auth        bool            // requests need a token
	Settings    api.Settings
	Restored    uint64 // id of the last restore, or 0

	restoring restoring
	tokens    map[[32]byte]*Token // by SHA-256 of the secret
	routes    *[api.Slots]uint32  // table of SlotMap; nil if there is none yet
	overrides int                 // of all policies
}

// Policy returns the resolved limits of a policy, or of its anonymous part; see [api.Anonymous].
func (v *View) Policy(name string) (*policy.Set, bool) {
	p, ok := v.Policies[name]
	if !ok {
		if name, anonymous := api.CutAnonymous(name); anonymous {
			p, ok = v.Policies[name]
		}
		if !ok {
			return nil, false
		}
		if p.anonymous != nil {
			p = p.anonymous
		}
	}
	return p.Set, true
}

// Route returns the shard that owns slot, or 0 if there is no slot map yet.
func (v *View) Route(slot uint16) uint32 {
	if v.routes == nil || slot >= api.Slots {
		return 0
	}
	return v.routes[slot]
}

// IsRemoved reports whether a node was removed from the cluster.
func (v *View) IsRemoved(id string) bool { return slices.Contains(v.Removed, id) }

// SlotMapVersion returns the version of the slot map, or 0 if there is none yet.
func (v *View) SlotMapVersion() uint64 { return v.SlotMap.Version }

// List returns every policy, sorted by name.
func (v *View) List() []api.Policy {
	list := make([]api.Policy, 0, len(v.Policies))
	for _, name := range slices.Sorted(maps.Keys(v.Policies)) {
		list = append(list, v.Policies[name].Doc)
	}
	return list
}

// New returns the machine of a new, empty catalog.
func New() *Machine {
	m := &Machine{}
	m.view.Store(&View{Format: 1, Policies: map[string]*Policy{}, tokens: map[[32]byte]*Token{}, Enforcement: api.Enforcement{Enforcement: api.EnforcementEnforce}})
	return m
}

// View returns the catalog as of the last change.
func (m *Machine) View() *View { return m.view.Load() }

// Last returns the cluster time and the Raft index of the last entry applied. View may already
// be newer.
func (m *Machine) Last() (stamp, index uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.last, m.index
}

// Result is the result of a command.
type Result struct {
	Revision  uint64       `json:"revision"`            // of the catalog, after the command
	Policy    *api.Policy  `json:"policy,omitempty"`    // as stored, after a successful put
	Created   bool         `json:"created,omitempty"`   // the put policy or override is new
	Unchanged bool         `json:"unchanged,omitempty"` // the catalog was already as the command wants it
	Err       *api.Problem `json:"err,omitempty"`       // why the command failed and changed nothing

	// Only for a successful command about overrides.
	Override       *api.Override `json:"override,omitempty"`        // as stored, after a put
	PolicyRevision uint64        `json:"policy_revision,omitempty"` // current revision of the policy

	Token *api.Token `json:"token,omitempty"` // as stored, after a successful put
}

// Apply applies one committed entry. index is its index in the log. If Apply returns an error,
// the entry is damaged or from a newer version, and the replica must stop. If a command can't
// be applied, only [Result.Err] is set.
func (m *Machine) Apply(index uint64, entry []byte) (*Result, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.broken != nil {
		return nil, m.broken
	}
	res, err := m.apply(index, entry)
	if err != nil {
		m.broken = fmt.Errorf("catalog, log index %d: %w", index, err)
		return nil, m.broken
	}
	return res, nil
}

func (m *Machine) apply(index uint64, entry []byte) (*Result, error) {
	if index <= m.index {
		return nil, fmt.Errorf("fsm: the entries up to index %d have been applied already", m.index)
	}
	stamp, c, err := decode(entry)
	if err != nil {
		return nil, err
	}
	cmd, err := c.only()
	if err != nil {
		return nil, err
	}
	now := max(m.last, stamp)
	next := *m.view.Load() // maps are copied before a change
	next.Revision++
	next.Index = index
	res := &Result{Err: next.authorize(&c, now)}
	if res.Err == nil {
		if res, err = cmd.apply(&next, now); err != nil {
			return nil, err
		}
	}
	if res.Err == nil && !res.Unchanged {
		m.view.Store(&next)
	}
	res.Revision = m.view.Load().Revision
	m.last, m.index = now, index
	return res, nil
}
