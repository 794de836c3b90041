package group

import (
	"context"

	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// Handlers returns the handlers for the calls that other nodes make to the groups.
func (gs *Groups) Handlers() mesh.Handlers {
	findCatalog := func(uint32) (*Catalog, error) { return gs.Catalog() }
	return mesh.Handlers{
		rpc.MethodTransfer:        handler(gs.Group, (*Group).transferAsLeader),
		rpc.MethodPin:             handler(gs.Group, (*Group).pinAsLeader),
		rpc.MethodAddMember:       handler(gs.Group, (*Group).addMemberAsLeader),
		rpc.MethodCheckRemoval:    handler(gs.Group, (*Group).checkRemovalAsLeader),
		rpc.MethodRemoveMember:    handler(gs.Group, (*Group).removeMemberAsLeader),
		rpc.MethodDemote:          handler(gs.Group, (*Group).demoteAsLeader),
		rpc.MethodLastCommand:     handler(gs.Group, (*Group).lastCommandAsLeader),
		rpc.MethodBarrier:         handler(gs.Group, (*Group).barrierAsLeader),
		rpc.MethodRelease:         handler(gs.Group, (*Group).releaseAsLeader),
		rpc.MethodChangeCatalog:   handler(findCatalog, (*Catalog).changeAsLeader),
		rpc.MethodLendCatalog:     handler(findCatalog, (*Catalog).lend),
		rpc.MethodAddRestoreChunk: handler(gs.findShard, (*Shard).addChunkAsLeader),
		rpc.MethodPurge:           handler(gs.findShard, (*Shard).purgeAsLeader),
		rpc.MethodConfirmWebhook:  handler(gs.findShard, (*Shard).confirmWebhook),
		rpc.MethodAwaitCatalog: rpc.Handler(func(ctx context.Context, index uint64) (any, error) {
			return nil, awaitIndex(ctx, gs.cfg.CatalogMachine.Last, index)
		}),
	}
}

// handler answers a call from onLeader by running f on the group that the call is about.
func handler[G, Req, Resp any](find func(uint32) (G, error),
	f func(G, context.Context, Req) (Resp, error)) mesh.Handler {
	return rpc.Handler(func(ctx context.Context, c rpc.GroupCall[Req]) (any, error) {
		g, err := find(c.Group)
		if err != nil {
			return nil, err
		}
		return f(g, ctx, c.Request)
	})
}
