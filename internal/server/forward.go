package server

import (
	"bytes"
	"context"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/tracing"
	"github.com/rlstore/rlstore/internal/wire"
)

// tracedMark is the first byte of a forwarded batch that carries trace context. The trace parents follow,
// then the batch. A plain batch never starts with this byte.
const tracedMark = 0

// withTraceParents adds the current traces to a batch that goes to another node.
func withTraceParents(ctx context.Context, batch []byte) []byte {
	if parents := tracing.From(ctx).Parents(); parents != "" {
		return append(wire.AppendString([]byte{tracedMark}, parents), batch...)
	}
	return batch
}

// decideForwarded decides a batch from [withTraceParents].
func (s *Server) decideForwarded(ctx context.Context, shard uint32, batch []byte) ([]byte, error) {
	batch, traced := bytes.CutPrefix(batch, []byte{tracedMark})
	if !traced {
		return s.limiter.DoForwarded(ctx, shard, batch)
	}
	r := wire.NewReader(batch)
	parents := r.Text()
	if r.Err() != nil {
		return nil, api.NewProblem(api.InvalidRequest, "the traces of a forwarded batch are malformed")
	}
	ctx, spans := tracing.Serve(ctx, s.tracer, "leader", parents)
	reply, err := s.limiter.DoForwarded(ctx, shard, r.Rest())
	spans.End(err)
	return reply, err
}
