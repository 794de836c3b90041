package sim

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/raftnode/member"
)

// voterRecord has all configurations of all groups, to check that no move leaves fewer voters than the factor.
type voterRecord struct {
	mu      sync.Mutex // guards the rest
	configs map[entryID]raft.Configuration
	factor  int      // the lowest that the operator has asked for, or 0
	excused []string // nodes that may lose their votes without a move: they were damaged, or removed without a factor
}

func (v *voterRecord) change(f func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	f()
}

func (v *voterRecord) excuse(n *node) { v.change(func() { v.excused = append(v.excused, n.id) }) }

func votersOf(c raft.Configuration) (names []string) {
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter {
			names = append(names, member.ID(s.ID).NodeID())
		}
	}
	return names
}

// checkConfiguration compares a configuration that a node stores with the one before it in the same log. It returns
// which step of a move that is.
func (w *world) checkConfiguration(id entryID, now raft.Configuration) step {
	v := &w.voters
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.configs == nil {
		v.configs = map[entryID]raft.Configuration{}
	}
	previous := w.configurationBefore(id)
	_, known := v.configs[id]
	v.configs[id] = now
	had, has := votersOf(v.configs[previous]), votersOf(now)
	for _, name := range had {
		if !known && len(has) < v.factor && !slices.Contains(has, name) && !slices.Contains(v.excused, name) {
			w.t.Errorf("%+v changes the voters from %v to %v, but the replication factor is %d", id, had, has, v.factor)
		}
	}
	switch {
	case id.group == 0 || had == nil:
	case len(has) > len(had):
		return voterAdded
	case len(now.Servers) > len(v.configs[previous].Servers):
		return nonvoterAdded
	case len(has) < len(had) && len(now.Servers) < len(v.configs[previous].Servers):
		return voterRemoved
	}
	return ""
}

// configurationBefore returns the last configuration before an entry, in the same log. w.voters.mu is held.
func (w *world) configurationBefore(id entryID) (previous entryID) {
	for other := range w.voters.configs {
		isBetween := other.group == id.group && previous.index < other.index && other.index < id.index
		if isBetween && w.power.hasEntry(id.term, other) {
			previous = other
		}
	}
	return previous
}

// hasJoined reports whether the entry that adds a node to the catalog's group is certainly committed.
func (w *world) hasJoined(n *node) bool {
	w.voters.mu.Lock()
	defer w.voters.mu.Unlock()
	last := w.power.lastOfCatalog.Load()
	for id, c := range w.voters.configs {
		if id.group == 0 && id.index < last.index && w.power.hasEntry(last.term, id) &&
			slices.ContainsFunc(c.Servers, func(s raft.Server) bool { return member.ID(s.ID).NodeID() == n.id }) {
			return true
		}
	}
	return false
}
