package reads

import (
	"context"
	"time"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/raftnode/member"
)

// Groups is what a [Reader] needs from the Raft groups of its node. It is safe for concurrent use.
type Groups interface {
	// Count returns the number of the cluster's groups, including the catalog.
	Count() uint32
	// Catalog returns an error if the node is not in a cluster.
	Catalog() (Catalog, error)
	// Shard returns false if this node has no replica of the shard.
	Shard(id uint32) (Shard, bool)
	// FindLeader returns "" if the shard has no known leader.
	FindLeader(shard uint32) member.ID
	// IsDown reports whether the shard has lacked a leader for longer than an election takes.
	IsDown(shard uint32) bool
	// CallLeader sends req to the shard's leader and decodes its answer into resp. If this node is the leader, it runs
	// local instead. It outlasts an election.
	CallLeader(ctx context.Context, shard uint32, method uint8, req, resp any, local func(context.Context) error) error
}

// Catalog is this node's replica of the catalog.
type Catalog interface {
	// CatchUp waits until the replica has all that was confirmed before the call.
	CatchUp(ctx context.Context) error
	// Current reports whether the replica was lately known to be up to date.
	Current() bool
	// Leaderless reports whether the node decides by this replica, although the catalog has no leader.
	Leaderless() bool
}

// Shard is this node's replica of a shard.
type Shard struct {
	ID      uint32
	Machine *fsm.Machine
	Replica Replica
}

func (s Shard) String() string { return describe.ShardName(s.ID) }

// Replica says how far a read can trust the state of a [Shard].
type Replica interface {
	// CatchUp waits until the replica has all that was confirmed before the call.
	CatchUp(ctx context.Context) error
	// ConfirmLeader returns an error unless the replica is the leader, and so has all that was confirmed before the call.
	ConfirmLeader(ctx context.Context) error
	// IsVoter reports whether the replica has a vote. One that is moving to this node has none until it has caught up.
	IsVoter() bool
	// IsLeaving reports whether the replica is moving away. It may not know that it no longer gets entries.
	IsLeaving() bool
	// Staleness returns the longest time for which the replica may have missed entries, or false if it knows no leader yet.
	Staleness() (time.Duration, bool)
	// Time returns the shard's cluster time.
	Time() uint64
}

// From returns the [Groups] of a real node.
func From(gs *group.Groups) Groups { return nodeGroups{gs} }

type nodeGroups struct{ *group.Groups }

func (gs nodeGroups) Catalog() (Catalog, error) {
	catalog, err := gs.Groups.Catalog()
	if err != nil {
		return nil, err
	}
	return catalog, nil
}

func (gs nodeGroups) Shard(id uint32) (Shard, bool) {
	s := gs.Groups.Shard(id)
	if s == nil {
		return Shard{}, false
	}
	return Shard{ID: id, Machine: s.Machine, Replica: s}, true
}
