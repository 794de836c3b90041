package server

import (
	"context"
	"encoding/json"

	"github.com/rlstore/rlstore/api"
)

// peerRequests answers requests from other nodes. They can arrive before the limiter exists, because the node
// is opened first.
type peerRequests struct {
	ready  chan struct{}
	server *Server // complete once ready is closed
}

func (p *peerRequests) forwarded(ctx context.Context, shard uint32, batch []byte) ([]byte, error) {
	select {
	case <-p.ready:
		return p.server.decideForwarded(ctx, shard, batch)
	case <-ctx.Done():
		return nil, api.NewProblem(api.NoLeader, "the node is still starting")
	}
}

func (p *peerRequests) answer(ctx context.Context, request json.RawMessage) (any, error) {
	var q question
	if err := json.Unmarshal(request, &q); err != nil {
		return nil, err
	}
	select {
	case <-p.ready:
		return p.server.answer(ctx, q)
	default:
		return nil, api.NewProblem(api.NoLeader, "the node is still starting")
	}
}
