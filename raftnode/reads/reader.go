package reads

import (
	"context"

	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// Config is what a [Reader] needs from its node.
type Config struct {
	Self           member.ID
	Groups         Groups
	CatalogMachine *catalogfsm.Machine // this node's copy
	Peers          Peers
	Port           *mesh.Port
}

// Peers is what a node knows about the other members; see [peers.Tracker].
type Peers interface {
	Others() []member.Member
	Status(id member.ID) (peers.Status, bool)
	IsSilent(id member.ID) bool
}

// Reader reads shards for its node, and answers the reads of other nodes. It is safe for concurrent use.
type Reader struct {
	cfg          Config
	downloads    downloads
	readingUsage *semaphore.Weighted // so that all listings together use one CPU for reading
}

// New returns a reader. It starts nothing, and the groups need not be open yet.
func New(cfg Config) *Reader { return &Reader{cfg: cfg, readingUsage: semaphore.NewWeighted(1)} }

// CatalogView returns this node's copy of the catalog.
func (r *Reader) CatalogView() *catalogfsm.View { return r.cfg.CatalogMachine.View() }

// Close ends the downloads of other nodes, and rejects new ones.
func (r *Reader) Close() { r.downloads.close() }

// Handlers returns the handlers for the reads of other nodes.
func (r *Reader) Handlers() mesh.Handlers {
	return mesh.Handlers{
		rpc.MethodSummarize: rpc.Handler(func(ctx context.Context, call rpc.GroupCall[string]) (any, error) {
			return r.summarizeAsLeader(ctx, call.Group, call.Request)
		}),
		rpc.MethodStalePeek:    assignedNodeHandler(r, r.stalePeekAsAssignedNode),
		rpc.MethodPolicyMemory: assignedNodeHandler(r, policyMemoryAsAssignedNode),
		rpc.MethodFootprints:   assignedNodeHandler(r, footprintsAsAssignedNode),
		rpc.MethodReadUsage:    downloadHandler(r, r.readUsageAsAssignedNode),
		rpc.MethodReadCredits:  downloadHandler(r, r.readCreditsAsAssignedNode),
		rpc.MethodSaveShard:    downloadHandler(r, r.save),
		rpc.MethodPage:         rpc.BytesHandler(r.downloads.handlePage),
	}
}

// assignedNodeHandler answers a call by running read on this node's replica of the shard that the call is about.
func assignedNodeHandler[Req, Resp any](r *Reader, read func(Shard, Req) (Resp, error)) mesh.Handler {
	return rpc.Handler(func(_ context.Context, call rpc.GroupCall[Req]) (any, error) {
		s, err := r.readable(call.Group)
		if err != nil {
			return nil, err
		}
		return read(s, call.Request)
	})
}

// downloadHandler is like [assignedNodeHandler], for the receiving side of [Reader.download].
func downloadHandler[Req any](r *Reader, read func(context.Context, Shard, Req) (content, error)) mesh.Handler {
	return rpc.BytesHandler(func(ctx context.Context, call rpc.GroupCall[Req]) ([]byte, error) {
		s, err := r.readable(call.Group)
		if err != nil {
			return nil, err
		}
		c, err := read(ctx, s, call.Request)
		if err != nil {
			return nil, err
		}
		return r.downloads.begin(ctx, c)
	})
}
