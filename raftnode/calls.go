package raftnode

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"slices"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/raftnode/bootstrap"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// groupCall is a request about one group.
type groupCall[T any] struct {
	Group   uint32 `json:"group"`
	Request T      `json:"request"`
}

// registerHandlers sets the handlers for calls from other nodes.
func (n *Node) registerHandlers() {
	n.port.Handle(peers.MethodForward, n.handleForward)
	n.port.Handle(peers.MethodQuery, n.handleQuery)
	peers.Handle(n.peers, peers.MethodJoin, n.handleJoin)
	peers.Handle(n.peers, peers.MethodAdmit, func(ctx context.Context, m *Member) (any, error) { return n.groups().admit(ctx, m) })
	peers.Handle(n.peers, peers.MethodTransfer, groupHandler(n, (*group).transfer))
	peers.Handle(n.peers, peers.MethodPin, groupHandler(n, (*group).pinLeader))
	peers.Handle(n.peers, peers.MethodAddMember, groupHandler(n, (*group).addMember))
	peers.Handle(n.peers, peers.MethodCheckRemoval, groupHandler(n, (*group).checkRemoval))
	peers.Handle(n.peers, peers.MethodRemove, groupHandler(n, (*group).removeMember))
	peers.Handle(n.peers, peers.MethodDemote, groupHandler(n, (*group).demote))
	peers.Handle(n.peers, peers.MethodLastCommand, groupHandler(n, (*group).lastCommand))
	peers.Handle(n.peers, peers.MethodLoad, groupHandler(n, (*group).loadPart))
	peers.Handle(n.peers, peers.MethodCatalog, groupHandler(n, func(_ *group, ctx context.Context, c catalogfsm.Command) (catalogAnswer, error) {
		return n.groups().catalog.change(ctx, c)
	}))
	peers.Handle(n.peers, peers.MethodApplied, func(ctx context.Context, index *uint64) (any, error) {
		return nil, awaitIndex(ctx, n.catalog, *index)
	})
}

// handleForward is the receiving side of [Shards.Forward].
func (n *Node) handleForward(ctx context.Context, _ mesh.Node, req []byte) ([]byte, error) {
	if len(req) < 4 {
		return nil, api.NewProblem(api.InvalidRequest, "a forwarded batch is too short")
	}
	return n.cfg.OnForward(ctx, binary.LittleEndian.Uint32(req), req[4:])
}

// handleQuery is the receiving side of [Node.AskPeers].
func (n *Node) handleQuery(ctx context.Context, from mesh.Node, req []byte) ([]byte, error) {
	if _, ok := n.peers.Member(member.ID(from.NodeID)); !ok {
		return nil, api.NewProblem(api.Conflict, "node %s is not a member of this cluster", from.NodeID)
	}
	answer, err := n.cfg.OnQuery(ctx, req)
	if err != nil {
		return nil, err
	}
	return json.Marshal(answer)
}

// handleJoin describes the cluster to a node that wants to join it.
func (n *Node) handleJoin(_ context.Context, m *Member) (any, error) {
	if !n.groups().formed() {
		return nil, api.NewProblem(api.NoLeader, "node %s is still starting", n.self.ID)
	}
	members := n.groups().catalog.members()
	if len(members) == 0 {
		return nil, api.NewProblem(api.NoLeader, "node %s has just joined and does not know the members yet", n.self.ID)
	}
	return bootstrap.JoinReply{
		ClusterID: n.identity.Get().ClusterID, Shards: len(n.groups().shards), Members: members,
		Removed: n.isRemoved(m.ID),
	}, nil
}

// groupHandler returns a handler that runs f on the group that the request is about.
func groupHandler[Req, Resp any](n *Node, f func(*group, context.Context, Req) (Resp, error)) func(context.Context, groupCall[Req]) (any, error) {
	return func(ctx context.Context, c groupCall[Req]) (any, error) {
		g, err := n.groups().find(c.Group)
		if err != nil {
			return nil, err
		}
		return f(g, ctx, c.Request)
	}
}

// AskPeers sends a query to Config.OnQuery on every other member. It returns the answers by node name, and
// the sorted names of the nodes that did not answer before ctx ended.
func (n *Node) AskPeers(ctx context.Context, query any) (answers map[string]json.RawMessage, missing []string) {
	answers = map[string]json.RawMessage{}
	var mu sync.Mutex // guards answers and missing
	var wg sync.WaitGroup
	for _, m := range n.peers.Others() {
		wg.Go(func() {
			var answer json.RawMessage
			err := n.peers.Call(ctx, m, peers.MethodQuery, query, &answer)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				missing = append(missing, m.ID.Name())
				return
			}
			answers[m.ID.Name()] = answer
		})
	}
	wg.Wait()
	slices.Sort(missing)
	return answers, missing
}

// hello returns the identity that this node presents in handshakes.
func (n *Node) hello() mesh.Node {
	id := n.identity.Get()
	return mesh.Node{NodeID: string(id.NodeID), ClusterID: id.ClusterID, Format: n.activeFormat(), NewestFormat: header.Newest}
}
