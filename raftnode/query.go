package raftnode

import (
	"context"
	"encoding/json"
	"slices"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// QueryPeers sends a query to Handlers.Query on every other member. It returns the answers by node ID, and
// the sorted IDs of the nodes that did not answer before ctx ended.
func (n *Node) QueryPeers(ctx context.Context, query any) (answers map[string]json.RawMessage, missing []string) {
	answers = map[string]json.RawMessage{}
	var mu sync.Mutex // guards answers and missing
	var wg sync.WaitGroup
	for _, m := range n.peers.Others() {
		wg.Go(func() {
			var answer json.RawMessage
			err := rpc.Call(ctx, n.port, m, rpc.MethodQuery, query, &answer)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				missing = append(missing, m.ID.NodeID())
				return
			}
			answers[m.ID.NodeID()] = answer
		})
	}
	wg.Wait()
	slices.Sort(missing)
	return answers, missing
}

// FlushOnPeers sends keys to Handlers.Flush on every other member, except unresponsive ones. It waits for them until
// ctx ends, and ignores their errors.
func (n *Node) FlushOnPeers(ctx context.Context, keys any) {
	var wg sync.WaitGroup
	for _, m := range n.peers.Others() {
		if !n.peers.IsSilent(m.ID) {
			wg.Go(func() { _ = rpc.Call(ctx, n.port, m, rpc.MethodFlush, keys, nil) })
		}
	}
	wg.Wait()
}

// queryHandler returns the receiving side of [Node.QueryPeers] or [Node.FlushOnPeers].
func (n *Node) queryHandler(answer func(context.Context, json.RawMessage) (any, error)) mesh.Handler {
	handle := rpc.Handler(answer)
	return func(ctx context.Context, from mesh.Identity, req []byte) ([]byte, error) {
		if _, ok := n.peers.Member(member.ID(from.MemberID)); !ok {
			return nil, api.NewProblem(api.Conflict, "node %s is not a member of this cluster", from.MemberID)
		}
		return handle(ctx, from, req)
	}
}
