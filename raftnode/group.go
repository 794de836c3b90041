package raftnode

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/poll"
	"github.com/rlstore/rlstore/raftnode/bootstrap"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// environment is what this node knows about its cluster. The node and its groups share it.
type environment struct {
	cfg      Config
	self     Member // this node
	identity *bootstrap.Identity
	peers    *peers.Book
	steady   *clustertime.Steady
	catalog  *catalogfsm.Machine
	groups   atomic.Pointer[groups] // see groupList
}

// groupList returns the groups, or nil until the node is in a cluster.
func (e *environment) groupList() groups {
	if g := e.groups.Load(); g != nil {
		return *g
	}
	return nil
}

// isRemoved reports whether the cluster has removed a node.
func (e *environment) isRemoved(id disk.ID) bool { return e.catalog.View().IsRemoved(string(id)) }

// group is one Raft group: this node's replica, and how the group works with the other nodes. It does
// what the catalog and the shards have in common.
type group struct {
	*replica.Replica
	*environment

	leading     atomic.Bool               // this node is the leader and serves
	pinnedUntil atomic.Pointer[time.Time] // balance doesn't move the leadership earlier; see pin
	repair      *repair                   // nil unless the group's files were damaged
	// changing has one share, which a leader holds while it checks and changes the members.
	changing   *semaphore.Weighted
	leaderGone atomic.Uint64 // the last term whose leader's process has ended
}

// openGroup opens the replica of a group. See [replica.Open].
func openGroup(n *Node, id uint32, m fsm.Machine, first *raft.Configuration, complete bool) (*group, error) {
	g := &group{environment: n.environment, changing: semaphore.NewWeighted(1)}
	if n.identity.Loss(id) != nil {
		g.repair = &repair{group: g, start: time.Now()}
	}
	r, err := replica.Open(replica.Config{
		ID: id, NodeID: n.self.ID, Machine: m, Time: clustertime.NewTimekeeper(n.steady),
		Disk: n.disk, Port: n.port, Addresses: n.peers,
		Loss:     func() *disk.Loss { return n.identity.Loss(id) },
		DiskFull: n.space.full.Load,
		OnApply: func(l *raft.Log) {
			if id == 0 {
				n.saveFormat()
			}
			n.cfg.OnApply(id, l)
		},
		OnEvents:        n.cfg.OnEvents,
		OnFatal:         func(err error) { n.fail(fmt.Errorf("%s: %w", n.cfg.DataDir, err)) },
		ElectionTimeout: n.cfg.ElectionTimeout,
		Metrics:         n.metrics.replicas, Logger: n.logger.With("shard", groupLabel(id)),
	}, first, complete)
	if err != nil {
		return nil, err
	}
	g.Replica = r
	return g, nil
}

// beginServing runs when a service begins to serve. The service calls end when it stops.
func (g *group) beginServing() (end func()) {
	g.pin(newLeaderTime)
	g.leading.Store(true)
	return func() { g.leading.Store(false) }
}

// groupLabel returns the group's value in log lines.
func groupLabel(id uint32) string {
	if id == 0 {
		return "catalog"
	}
	return strconv.Itoa(int(id))
}

// status returns the state of this node's replica.
func (g *group) status() peers.Replica {
	serving := g.leading.Load() // first, so that command includes the entries of earlier leaders
	_, command := g.Machine.Last()
	commit := g.Committed()
	return peers.Replica{
		Group: g.ID, Term: g.Raft.CurrentTerm(), Leader: g.Leader(),
		Commit: commit, Applied: min(g.Raft.AppliedIndex(), commit),
		Command: command, Serving: serving,
		Lost: g.repair.isLost(), Repairing: g.repair.inProgress(),
	}
}

// members returns the group's members with their current addresses, sorted by id. If a member's
// addresses are not known, it has the one at which it joined.
func (g *group) members() []Member {
	var list []Member
	for _, s := range g.Servers() {
		m, ok := g.peers.Member(disk.ID(s.ID))
		if !ok {
			m = Member{ID: disk.ID(s.ID), Raft: string(s.Address)}
		}
		list = append(list, m)
	}
	slices.SortFunc(list, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// memberNamed returns the member with this name.
func (g *group) memberNamed(name string) (m Member, ok bool) {
	for _, m := range g.members() {
		if m.ID.String() == name {
			return m, true
		}
	}
	return m, false
}

// names lists nodes for errors.
func names(ids []disk.ID) string {
	var list []string
	for _, id := range ids {
		list = append(list, id.String())
	}
	return strings.Join(list, ", ")
}

// groups is all groups of this node, by id: the catalog is the first one. It is nil until the node
// is in a cluster.
type groups []*group

// find returns a group, or an error if a caller asks for one that does not exist.
func (gs groups) find(id uint32) (*group, error) {
	switch {
	case gs == nil:
		return nil, api.NewProblem(api.NoLeader, notInCluster)
	case int64(id) >= int64(len(gs)):
		return nil, api.NewProblem(api.NotFound, "there is no shard %d; there are 1 to %d, and 0 is the catalog", id, len(gs)-1)
	}
	return gs[id], nil
}

// catalog returns the catalog's group. Call it only if there are groups.
func (gs groups) catalog() *catalogGroup { return gs[0].Service.(*catalogGroup) }

// shard returns a shard, or nil if this node has no such shard.
func (gs groups) shard(id uint32) *shard {
	if int64(id) >= int64(len(gs)) {
		return nil
	}
	s, _ := gs[id].Service.(*shard)
	return s
}

// status returns the state of this node's replicas.
func (gs groups) status() []peers.Replica {
	var list []peers.Replica
	for _, g := range gs {
		list = append(list, g.status())
	}
	return list
}

// isCaughtUp reports whether a peer is close behind this node in every group.
func (gs groups) isCaughtUp(id disk.ID) bool {
	for _, g := range gs {
		if !g.peers.IsCaughtUp(id, g.ID) {
			return false
		}
	}
	return true
}

// joined returns the members of all groups, with the addresses at which they joined. It returns nil
// if this node does not know those of every group.
func (gs groups) joined() (list []Member) {
	for _, g := range gs {
		servers := g.Servers()
		if len(servers) == 0 {
			return nil
		}
		for _, s := range servers {
			list = append(list, Member{ID: disk.ID(s.ID), Raft: string(s.Address)})
		}
	}
	return list
}

// Apply proposes an entry in the cluster's format.
func (g *group) Apply(entry []byte, enqueue time.Duration) raft.ApplyFuture {
	header.SetFormat(entry, g.activeFormat())
	return g.Raft.Apply(entry, enqueue)
}

// commit waits for an entry. Its error says whether the entry may have been applied.
func (g *group) commit(ctx context.Context, f raft.Future) error {
	if err := replica.Await(ctx, f); err != nil {
		return replica.Outcome(g.ID, err)
	}
	return nil
}

// waitApplied waits up to a second until this node has applied a change that a leader has made.
func waitApplied(ctx context.Context, applied func() bool) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = poll.Until(ctx, 10*time.Millisecond, applied)
}

// lockMembers lets the leader of g change its members, one change at a time.
func (g *group) lockMembers(ctx context.Context) (unlock func(), err error) {
	if err := g.changing.Acquire(ctx, 1); err != nil {
		return nil, api.NewProblem(api.Overloaded, "the members of %s are already being changed; try again", g)
	}
	if !g.leading.Load() {
		g.changing.Release(1)
		return nil, replica.NotLeader(g.ID)
	}
	return func() { g.changing.Release(1) }, nil
}
