package group

import (
	"bytes"
	"context"
	"encoding/binary"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire/codec"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// Forwarded is a batch on its way to the leader of its shard. Its encoding is:
//
//	u32     shard, little-endian
//	u8      tracedMark, if the batch is traced
//	string  trace parents, if the batch is traced
//	        the batch
type Forwarded struct {
	Shard        uint32
	TraceParents string // "" if the batch is not traced
	Batch        []byte
}

// tracedMark is a byte that no batch starts with.
const tracedMark = 0

func (f Forwarded) encode() []byte {
	b := binary.LittleEndian.AppendUint32(make([]byte, 0, 4+len(f.Batch)), f.Shard)
	if f.TraceParents != "" {
		b = codec.AppendString(append(b, tracedMark), f.TraceParents)
	}
	return append(b, f.Batch...)
}

func decodeForwarded(b []byte) (f Forwarded, ok bool) {
	if len(b) < 4 {
		return f, false
	}
	f.Shard = binary.LittleEndian.Uint32(b)
	rest, traced := bytes.CutPrefix(b[4:], []byte{tracedMark})
	r := codec.NewReader(rest)
	if traced {
		f.TraceParents = r.Text()
	}
	f.Batch = r.Rest()
	return f, r.Err() == nil
}

// Forward sends a batch to the leader of its shard. Its errors are *api.Problem: NoLeader if the batch did not
// arrive, OutcomeUnknown if it may have arrived.
func (gs *Groups) Forward(ctx context.Context, leader member.ID, f Forwarded) ([]byte, error) {
	m, ok := gs.cfg.Peers.Member(leader)
	if !ok {
		return nil, api.NewProblem(api.NoLeader, "the address of node %s is unknown", leader.NodeID())
	}
	reply, err := gs.cfg.Port.Call(ctx, mesh.AddrOf(string(m.ID), m.Raft), rpc.MethodForward, f.encode())
	return reply, callProblem(f.Shard, leader, err)
}

// ForwardHandler returns the receiving side of [Groups.Forward]. It answers any node: nodes trust each other,
// and the first node has checked the caller's token.
func ForwardHandler(decide func(context.Context, Forwarded) ([]byte, error)) mesh.Handler {
	return func(ctx context.Context, _ mesh.Identity, req []byte) ([]byte, error) {
		f, ok := decodeForwarded(req)
		if !ok {
			return nil, api.NewProblem(api.InvalidRequest, "a forwarded batch is malformed")
		}
		return decide(ctx, f)
	}
}
