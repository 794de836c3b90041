package directory

import (
	"maps"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/transport"
	"github.com/rlstore/rlstore/internal/wire"
)

// routes says where each key belongs. It is never changed, only replaced.
type routes struct {
	clusterID   string
	shards      *[api.Slots]uint32 // by slot
	leaders     map[uint32]leader  // by shard
	unreachable []string           // base URLs of nodes that the reporting node can't reach
}

type leader struct {
	node *transport.Node // nil if unknown
	term uint64          // newest known term of the shard
}

// Connected reports whether a node has sent the routes. The other methods of this file need them.
func (d *Directory) Connected() bool { return d.routes.Load() != nil }

// Shard returns the shard of an operation. If the client does not know yet that the policy has a pool, the shard
// may be wrong. Then the node refuses the batch, and sends the policy with its error.
func (d *Directory) Shard(policy string, op *wire.Op) uint32 {
	shards := d.routes.Load().shards
	if op.Kind.ActsOnHold() {
		return shards[op.Hold.ID.Slot()]
	}
	if d.Policies.hasPools.Load() {
		if set := d.Policies.Get(policy); set != nil {
			return shards[set.Slot(op.Key)]
		}
	}
	return shards[api.Slot(op.Key)]
}

// Target is where to send a batch.
//
// Usually the node must not forward it. If the node is not the leader, it says at once who is, or
// that there is none. A node that forwards may instead wait for a leader until the client gives
// up, and then the client would not know whether the batch was applied. So Forward is only set if
// the client can't reach the leader itself.
type Target struct {
	Node    *transport.Node
	Forward bool
	Guess   bool // the shard has no known leader
}

// Target returns where to send a shard's next batch.
func (d *Directory) Target(shard uint32) Target {
	leader := d.routes.Load().leaders[shard].node
	if leader != nil && leader.Healthy() {
		return Target{Node: leader}
	}
	return Target{Node: d.Nodes()[0], Forward: leader != nil, Guess: leader == nil}
}

// SetLeader records the leader that a node has named. It returns false if the address is invalid.
func (d *Directory) SetLeader(shard uint32, address string) bool {
	n, err := d.Member(address)
	if err != nil {
		return false
	}
	n.MarkHealthy() // another node says that it works
	d.replaceLeader(shard, n)
	return true
}

// ClearLeader records that a shard has no leader.
func (d *Directory) ClearLeader(shard uint32) { d.replaceLeader(shard, nil) }

func (d *Directory) replaceLeader(shard uint32, node *transport.Node) {
	d.mu.Lock()
	defer d.mu.Unlock()
	r := *d.routes.Load()
	r.leaders = maps.Clone(r.leaders)
	r.leaders[shard] = leader{node: node, term: r.leaders[shard].term}
	d.routes.Store(&r)
}

// Unreachable returns the base URLs of the members that don't respond, according to the last refresh.
func (d *Directory) Unreachable() []string { return d.routes.Load().unreachable }
