package sim

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/member"
)

// This file puts several entries on their way at once, and checks that replication is safe and goes on.

// planDistance chooses how long the network and the disks take without faults.
func (w *world) planDistance(rng *rand.Rand) {
	const ms = time.Millisecond
	w.net.distance = pick(rng, []time.Duration{0, 0, ms, 4 * ms, 4 * ms, 10 * ms})
	w.syncTime = pick(rng, []time.Duration{0, 0, ms, 4 * ms})
	if w.net.distance > 0 { // each caller waits for its answers, so only more of them can overlap
		w.callers += 2
		w.pipelines.refuseEvery = pick(rng, []int64{10, 100, 1000})
	}
}

// overlappingCalls is the key of their number in [Summary.Ops].
const overlappingCalls = "overlapping calls"

// countOverlaps adds the overlapping calls of a process that has ended.
func (w *world) countOverlaps(p *process) {
	for _, g := range p.srv.Node().Groups().All() {
		for _, metric := range g.Replica.Metrics() {
			var m dto.Metric
			if strings.Contains(metric.Desc().String(), "rlstore_overlapping_calls_total") && metric.Write(&m) == nil {
				w.overlaps.Add(int64(m.GetCounter().GetValue()))
			}
		}
	}
}

// backlog holds up a follower until more entries wait than fit into a call. They are empty, so they are cheap to check.
var backlog = fault{"backlog", func(n *nemesis) func() {
	n.w.pipelines.spared.Store(true) // a rejection would end the pipeline first
	defer n.w.pipelines.spared.Store(false)
	for _, r := range n.w.runningReplicas()[1] {
		if !r.leads() {
			continue
		}
		follower := pick(n.rng, without(n.w.members(), r.node))
		n.w.logf("the disk of %s hangs while a backlog grows", follower.id)
		follower.disk.hang(time.Second)
		for range 30 { // these use up the calls that may be in flight
			r.Replica.AnnounceCommit()
			time.Sleep(10 * time.Millisecond)
		}
		var entries sync.WaitGroup
		for range fullCallEntries + 50 {
			entries.Go(r.Replica.AnnounceCommit)
		}
		entries.Wait()
		follower.disk.hang(0)
		time.Sleep(200 * time.Millisecond) // until the full call is answered
	}
	return nil
}}

// copyRecord has the nodes that have ever written each entry. Unless they defer syncs, it was then on their disks.
type copyRecord struct {
	mu    sync.Mutex
	nodes map[entryID][]*node
}

func (r *copyRecord) add(id entryID, n *node) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.nodes == nil {
		r.nodes = map[entryID][]*node{}
	}
	if !slices.Contains(r.nodes[id], n) {
		r.nodes[id] = append(r.nodes[id], n)
	}
}

func (r *copyRecord) count(id entryID) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.nodes[id])
}

// checkCopies fails if a replica applies an entry that no majority has written. Other checks would only notice that if
// the entry got lost.
func (w *world) checkCopies(id entryID) {
	voters := w.votersAt(id) - 1 // the leader may have dropped one since
	if copies := w.copies.count(id); copies <= voters/2 {
		w.t.Errorf("%+v was applied, but only %d of at least %d voters had written it", id, copies, voters)
	}
}

// votersAt returns the number of voters when an entry was appended.
func (w *world) votersAt(id entryID) int {
	w.voters.mu.Lock()
	defer w.voters.mu.Unlock()
	return len(votersOf(w.voters.configs[w.configurationBefore(id)]))
}

// catchUpTime is how long a follower may need once all faults have ended. Calls on dead connections time out first.
const catchUpTime = 30 * time.Second

// calm ends all faults, and checks that followers catch up. Later, new leaders would hide a replication that is stuck.
var calm = fault{"calm", func(n *nemesis) func() {
	n.endFaults()
	n.w.elector.setActive(false)
	defer n.w.elector.setActive(true)
	goals := map[uint32]uint64{}
	for id, replicas := range n.w.runningReplicas() {
		for _, r := range replicas {
			if r.leads() {
				goals[id] = r.Replica.Committed()
			}
		}
	}
	var behind *runningReplica
	if !poll.Within(context.Background(), catchUpTime, 200*time.Millisecond, func() bool {
		n.revive()
		behind = n.w.findLagging(goals)
		return behind == nil
	}) {
		n.w.t.Errorf("%s has not caught up with entry %d of group %d within %v after the last fault",
			behind.node.id, goals[behind.ID], behind.ID, catchUpTime)
	}
	return nil
}}

// findLagging returns a member that has a leader, but lacks the entry that goals has for its group, or else nil.
func (w *world) findLagging(goals map[uint32]uint64) *runningReplica {
	groups := w.runningReplicas()
	isFollowed := func(group uint32, id member.ID) bool {
		leadsIt := func(r runningReplica) bool { return r.Serving() && r.Replica.IsMember(id) }
		return slices.ContainsFunc(groups[group], leadsIt)
	}
	for _, id := range slices.Sorted(maps.Keys(goals)) {
		for _, r := range groups[id] {
			if r.last.index < goals[id] && !r.node.gone && isFollowed(id, r.id) {
				return &r
			}
		}
	}
	return nil
}
