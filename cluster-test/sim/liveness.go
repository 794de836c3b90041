package sim

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/raftnode/member"
)

// This file checks that a group needs no more than a majority. Once all nodes are back, it is too late to see that.

const (
	// electionTime is how long a majority may take to elect a leader. Calls on dead connections have to time out first.
	electionTime = 20 * time.Second
	// returnTime is how long a node that has just started gets to open the shards that it has missed.
	returnTime = 4 * time.Second
)

// lastOutage ends all other faults, and takes a minority down before the rest has recovered.
var lastOutage = fault{"last-outage", func(n *nemesis) func() {
	n.endFaults()
	for range 1 + n.rng.IntN(max(1, (len(n.w.members())-1)/2)) {
		n.down(n.leader(), n.rng.IntN(2) == 0) // healAll starts it
	}
	n.checkLiveness()
	return nil
}}

// checkLiveness fails if a group has a majority of intact, sure voters, but gets no leader. Nodes that are down stay
// down. The network and the disks must have no faults.
func (n *nemesis) checkLiveness() {
	n.w.elector.setActive(false) // the group must not need help
	defer n.w.elector.setActive(true)
	start, electableSince := time.Now(), map[uint32]time.Time{}
	for {
		n.revive()
		groups, allLed := n.w.runningReplicas(), true
		for _, id := range slices.Sorted(maps.Keys(groups)) {
			isLed := slices.ContainsFunc(groups[id], runningReplica.leads)
			allLed = allLed && isLed
			majority := electableMajority(groups[id])
			if isLed || majority == nil {
				delete(electableSince, id)
				continue
			}
			electableSince[id] = cmp.Or(electableSince[id], time.Now())
			if time.Since(electableSince[id]) > electionTime {
				n.w.t.Errorf("group %d has had no leader since %s, though %v are a majority of intact, sure voters",
					id, electableSince[id].Format("15:04:05.000"), majority)
				return
			}
		}
		maps.DeleteFunc(electableSince, func(id uint32, _ time.Time) bool { return groups[id] == nil })
		if allLed || len(electableSince) == 0 && time.Since(start) > returnTime {
			return
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// runningReplica is a replica of a running node.
type runningReplica struct {
	*group.Group
	node    *node
	id      member.ID
	last    entryID // of its log or snapshot
	mayVote bool    // it is intact and sure, and its node is not being removed
}

// runningReplicas returns the replicas by group.
func (w *world) runningReplicas() map[uint32][]runningReplica {
	groups := map[uint32][]runningReplica{}
	for _, n := range w.nodes {
		if !n.running() || !n.proc.alive.Load() {
			continue
		}
		var state disk.NodeState
		n.disk.change(func(d *drive) { state = d.state })
		for _, g := range n.proc.srv.Node().Groups().All() {
			isIntact := !slices.ContainsFunc(state.Repairs, func(r disk.RepairState) bool { return r.Group == g.ID })
			groups[g.ID] = append(groups[g.ID], runningReplica{
				Group: g, node: n, id: state.MemberID, last: n.proc.mount.lastEntry(g.ID),
				mayVote: isIntact && !g.Replica.MayHaveLostLog() && !n.gone,
			})
		}
	}
	return groups
}

// leads reports whether the replica is a leader that a majority follows.
func (r runningReplica) leads() bool {
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	return r.Serving() && r.Replica.ConfirmLeadership(ctx)
}

// electableMajority returns the nodes that could elect one of them by the rules of Raft, or nil. A candidate needs a
// majority of the voters that it knows. It doesn't matter whether they know the candidate.
func electableMajority(replicas []runningReplica) []string {
	for _, candidate := range replicas {
		voters := candidate.Replica.Voters()
		if !candidate.mayVote || !slices.Contains(voters, candidate.id) {
			continue
		}
		var votes []string
		for _, r := range replicas {
			if r.mayVote && slices.Contains(voters, r.id) && compareEntries(r.last, candidate.last) <= 0 {
				votes = append(votes, r.node.id)
			}
		}
		if len(votes) > len(voters)/2 {
			return votes
		}
	}
	return nil
}

func compareEntries(a, b entryID) int {
	return cmp.Or(cmp.Compare(a.term, b.term), cmp.Compare(a.index, b.index))
}

// lastEntry returns the end of a group's log. If that is empty, it is the end of its snapshot, or its fork.
func (m *mount) lastEntry(group uint32) entryID {
	m.mu.Lock()
	defer m.mu.Unlock()
	files, wal := m.logs[group], m.wals[group]
	if files == nil || wal == nil {
		return entryID{}
	}
	ends := []entryID{{logTerm{group, files.seedTerm}, files.seedIndex}}
	for _, f := range m.snaps[group] {
		ends = append(ends, entryID{logTerm{group, f.meta.Term}, f.meta.Index})
	}
	var e raft.Log
	if index, err := wal.LastIndex(); err == nil && wal.GetLog(index, &e) == nil {
		ends = append(ends, entryID{logTerm{group, e.Term}, e.Index})
	}
	return slices.MaxFunc(ends, compareEntries)
}
