// Package catalogfsm implements the replicated state machine of the catalog, which is Raft group 0. The catalog stores
// the policies with their overrides and history, the access tokens, the slot map, the cluster-wide enforcement setting
// and the list of removed nodes.
//
// As in package fsm, the state depends only on the entries that the machine has applied. The caller creates entries
// with [Encode] and passes each committed entry to [Machine.Apply] exactly once, in order, from a single goroutine. If
// Apply returns an error, the replica must stop. [Machine.View] may be called from any goroutine.
package catalogfsm

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/rlstore/rlstore/api"
)

// maxPolicies is how many policies a catalog may have. The bound matters because a listing may have all of them.
const maxPolicies = 10_000

// maxRemoved is how many removed nodes a catalog remembers. Beyond that, it forgets the oldest.
const maxRemoved = 1_000

// Machine is the state machine of the catalog.
//
// Every change raises the catalog's revision by 1; a restore may raise it by more. A policy's revision is
// the catalog revision at which it last changed. So a policy never has the same revision twice, even if it
// is deleted and created again.
type Machine struct {
	view atomic.Pointer[View]

	mu        sync.Mutex // guards the rest; held by Apply for a whole entry
	timestamp uint64     // cluster time, nanoseconds; never goes back
	index     uint64     // of the last entry applied, even if it changed nothing
}

// New returns the machine of a new, empty catalog.
func New() *Machine {
	m := &Machine{}
	m.view.Store(emptyView())
	return m
}

// View returns the catalog as of the last change.
func (m *Machine) View() *View { return m.view.Load() }

// Last returns the cluster time and the Raft index of the last entry applied. View may already
// be newer.
func (m *Machine) Last() (timestamp, index uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.timestamp, m.index
}

// Result is the result of a command.
type Result struct {
	Revision  uint64       `json:"revision"`            // of the catalog, after the command
	Policy    *api.Policy  `json:"policy,omitempty"`    // as stored, after a successful put
	Created   bool         `json:"created,omitempty"`   // the put created a new policy, override or token
	Unchanged bool         `json:"unchanged,omitempty"` // the catalog was already in the requested state
	Err       *api.Problem `json:"err,omitempty"`       // why the command failed and changed nothing

	// Only for a successful override command.
	Override       *api.Override `json:"override,omitempty"`        // as stored, after a put
	PolicyRevision uint64        `json:"policy_revision,omitempty"` // current revision of the policy

	Edit *api.OverrideEditResult `json:"edit,omitempty"` // after a successful [EditOverrides]

	Token *api.Token `json:"token,omitempty"` // as stored, after a successful put
}

// rejected returns the result of a command that fails without stopping the machine.
func rejected(code api.Code, format string, args ...any) *Result {
	return &Result{Err: api.NewProblem(code, format, args...)}
}

// Apply applies one committed entry. index is its index in the log. If the entry is damaged or from a newer
// version, Apply changes nothing and returns an error, and the replica must stop. A command that is merely
// rejected sets [Result.Err] instead.
func (m *Machine) Apply(index uint64, entry []byte) (*Result, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	res, err := m.apply(index, entry)
	if err != nil {
		return nil, fmt.Errorf("catalog, log index %d: %w", index, err)
	}
	return res, nil
}

func (m *Machine) apply(index uint64, entry []byte) (*Result, error) {
	if index <= m.index {
		return nil, fmt.Errorf("the entries up to index %d have been applied already", m.index)
	}
	timestamp, c, err := decode(entry)
	if err != nil {
		return nil, err
	}
	cmd, err := c.unwrap()
	if err != nil {
		return nil, err
	}
	now := max(m.timestamp, timestamp)
	next := m.view.Load().cloneForEntry(index)
	res := &Result{Err: next.authorize(&c, now)}
	if res.Err == nil {
		if err := check(cmd); err != nil {
			return nil, fmt.Errorf("the command is invalid, or a newer rlstore wrote it: %w", err)
		}
		res = cmd.apply(next, now)
	}
	if res.Err == nil && !res.Unchanged {
		m.view.Store(next)
	}
	res.Revision = m.view.Load().Revision
	m.timestamp, m.index = now, index
	return res, nil
}
