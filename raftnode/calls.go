package raftnode

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/raftnode/bootstrap"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
)

// Methods for calls between nodes, with their request and reply types. Package peers defines method
// 1, and package bootstrap defines 3 to 5.
const (
	methodForward uint8 = 2 // u32 shard, binary batch -> binary reply
	methodCatalog uint8 = 6 // groupCall of catalogfsm.Command -> catalogAnswer
	methodApplied uint8 = 7 // index of the catalog's log -> nothing, once it is applied
	methodAdmit   uint8 = 8 // Member -> all members if it needs approval, else nothing

	methodQuery uint8 = 9 // see Config.OnQuery

	// Calls to the leader of a group. Each sends a groupCall of the given type.
	methodTransfer     uint8 = 10 // name of a node, or "" for any -> id of the new leader
	methodPin          uint8 = 11 // id of the new leader -> nothing
	methodAddMember    uint8 = 12 // Member -> nothing
	methodCheckRemoval uint8 = 13 // name of a node -> its id, or "" if it is not a member
	methodRemove       uint8 = 14 // node id -> nothing
	methodDemote       uint8 = 15 // node id -> disk.Loss
	methodLastCommand  uint8 = 16 // nothing -> index, see lastCommand
	methodLoad         uint8 = 17 // restorePart -> nothing
)

// groupCall is a request about one group.
type groupCall[T any] struct {
	Group   uint32 `json:"group"`
	Request T      `json:"request"`
}

// callTimeout bounds the calls that background tasks make.
const callTimeout = 5 * time.Second

// registerHandlers sets the handlers for calls from other nodes.
func (n *Node) registerHandlers() {
	n.port.Handle(methodForward, n.handleForward)
	n.port.Handle(methodQuery, n.handleQuery)
	n.port.Handle(bootstrap.MethodJoin, jsonHandler(n.handleJoin))
	n.port.Handle(bootstrap.MethodPrepare, jsonHandler(func(_ context.Context, p *member.Plan) (any, error) {
		return nil, n.bootstrap.Prepare(p)
	}))
	n.port.Handle(bootstrap.MethodStart, jsonHandler(func(_ context.Context, p *member.Plan) (any, error) {
		return nil, n.bootstrap.Start(p)
	}))
	n.port.Handle(methodAdmit, jsonHandler(func(ctx context.Context, m *Member) (any, error) { return n.groups().admit(ctx, m) }))
	n.port.Handle(methodTransfer, groupHandler(n, (*group).transfer))
	n.port.Handle(methodPin, groupHandler(n, (*group).pinLeader))
	n.port.Handle(methodAddMember, groupHandler(n, (*group).addMember))
	n.port.Handle(methodCheckRemoval, groupHandler(n, (*group).checkRemoval))
	n.port.Handle(methodRemove, groupHandler(n, (*group).removeMember))
	n.port.Handle(methodDemote, groupHandler(n, (*group).demote))
	n.port.Handle(methodLastCommand, groupHandler(n, (*group).lastCommand))
	n.port.Handle(methodLoad, groupHandler(n, (*group).loadPart))
	n.port.Handle(methodCatalog, groupHandler(n, func(_ *group, ctx context.Context, c catalogfsm.Command) (catalogAnswer, error) {
		return n.groups().catalog.change(ctx, c)
	}))
	n.port.Handle(methodApplied, jsonHandler(func(ctx context.Context, index *uint64) (any, error) {
		return nil, awaitIndex(ctx, n.catalog, *index)
	}))
}

// handleForward is the receiving side of [Shards.Forward].
func (n *Node) handleForward(ctx context.Context, _ mesh.Identity, req []byte) ([]byte, error) {
	if len(req) < 4 {
		return nil, api.NewProblem(api.InvalidRequest, "a forwarded batch is too short")
	}
	return n.cfg.OnForward(ctx, binary.LittleEndian.Uint32(req), req[4:])
}

// handleQuery is the receiving side of [Node.AskPeers].
func (n *Node) handleQuery(ctx context.Context, from mesh.Identity, req []byte) ([]byte, error) {
	if _, ok := n.peers.Member(member.ID(from.NodeID)); !ok {
		return nil, api.NewProblem(api.Conflict, "node %s is not a member of this cluster", from.NodeID)
	}
	return jsonHandler(func(ctx context.Context, q *json.RawMessage) (any, error) { return n.cfg.OnQuery(ctx, *q) })(ctx, from, req)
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
func groupHandler[Req, Resp any](n *Node, f func(*group, context.Context, Req) (Resp, error)) mesh.Handler {
	return jsonHandler(func(ctx context.Context, c *groupCall[Req]) (any, error) {
		g, err := n.groups().find(c.Group)
		if err != nil {
			return nil, err
		}
		return f(g, ctx, c.Request)
	})
}

// jsonHandler returns a handler that decodes the request for f and encodes its answer.
func jsonHandler[T any](f func(context.Context, *T) (any, error)) mesh.Handler {
	return func(ctx context.Context, _ mesh.Identity, req []byte) ([]byte, error) {
		var v T
		if err := json.Unmarshal(req, &v); err != nil {
			return nil, api.NewProblem(api.InvalidRequest, "invalid call between nodes: %v", err)
		}
		answer, err := f(ctx, &v)
		if err != nil || answer == nil {
			return nil, err
		}
		return json.Marshal(answer)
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
			err := n.peers.Call(ctx, m, methodQuery, query, &answer)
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
func (n *Node) hello() mesh.Identity {
	id := n.identity.Get()
	return mesh.Identity{NodeID: string(id.NodeID), ClusterID: id.ClusterID, Format: n.activeFormat(), NewestFormat: header.Newest}
}
