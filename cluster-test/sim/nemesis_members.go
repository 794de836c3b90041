package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
)

// maxNodes limits new-node.
const maxNodes = 6

// newNode adds a node, up to maxNodes.
func (n *nemesis) newNode() func() {
	if len(n.w.nodes) >= maxNodes || n.w.defersSyncs() && n.repairing() { // see allVote
		return nil
	}
	var join []string
	for _, node := range n.w.members() {
		join = append(join, node.raft())
	}
	node := n.w.addNode(0, join)
	n.w.logf("%s joins", node.id)
	n.begin(node)
	return nil
}

// removeNode removes a node if there are enough others, or repeats a removal. Its process continues for a while.
func (n *nemesis) removeNode() func() {
	node := n.leaving()
	if node == nil {
		if node = n.anyNode(); !n.canSpare(node) {
			return nil
		}
		if node.gone = true; !n.hasFactor {
			n.w.voters.excuse(node)
			n.w.power.shrink()
		}
	}
	timeout := 20 * time.Second
	if n.w.grows() { // faults should hit the moves
		timeout = 500 * time.Millisecond
	}
	n.remove(node, timeout)
	return func() {
		if node.removed {
			node.held = true
			_ = node.terminate()
		}
	}
}

// leaving returns the node whose removal is not complete, or nil.
func (n *nemesis) leaving() *node {
	if i := slices.IndexFunc(n.w.nodes, func(node *node) bool { return node.gone && !node.removed }); i >= 0 {
		return n.w.nodes[i]
	}
	return nil
}

// canSpare reports whether enough nodes remain without one. For a replication factor, they must have joined.
func (n *nemesis) canSpare(spared *node) bool {
	others := slices.DeleteFunc(n.w.members(), func(o *node) bool {
		return o == spared || n.w.grows() && !n.w.hasJoined(o)
	})
	return len(others) >= max(3, n.w.voters.factor)
}

// remove requests a removal once.
func (n *nemesis) remove(node *node, timeout time.Duration) {
	through := n.anyNode()
	path := "/v1/cluster/members/" + node.id
	mayJoinLater := !n.w.hasJoined(node) // as a dead member, it would keep the cluster from coming to rest
	err := n.op.node(through.http(), timeout).Call(context.Background(), "DELETE", path, nil, nil)
	n.w.logf("remove %s through %s: %v", node.id, through.id, err)
	node.removed = err == nil || api.AsProblem(err).Code == api.NotFound && !mayJoinLater
}

// finishRemovals repeats removals that other faults have interrupted. Until then, the cluster may
// still need the node's vote.
func (n *nemesis) finishRemovals() {
	for _, node := range n.w.nodes {
		for range 60 {
			if !node.gone || node.removed {
				break
			}
			n.begin(node)
			time.Sleep(time.Second)
			n.revive()
			n.remove(node, 5*time.Second)
		}
		if node.gone && !node.removed {
			n.w.t.Errorf("%s was not removed in time", node.id)
		}
	}
}

// transfers moves leaders as fast as possible.
func (n *nemesis) transfers() func() {
	n.w.elector.maybeBurst()
	for range 3 + n.rng.IntN(6) {
		to, through, shard := n.anyNode(), n.anyNode(), n.rng.IntN(n.shardCount()+1)
		path, request := fmt.Sprintf("/v1/cluster/shards/%d/transfer", shard), api.TransferRequest{To: to.id}
		err := n.op.node(through.http(), 2*time.Second).Call(context.Background(), "POST", path, request, nil)
		n.w.logf("transfer shard %d to %s through %s: %v", shard, to.id, through.id, err)
	}
	return nil
}
