package httpapi

import (
	"context"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/adapter"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter"
)

// Door decides operations: a node's [limiter.Limiter], which documents the methods, or an edge's client.
type Door interface {
	Do(ctx context.Context, who adapter.Identity, b *wire.Batch, opts limiter.Options) ([]byte, error)
	Reserve(caller api.Caller, bytes int) error
	Release(caller api.Caller, bytes int)
}

// EdgeConfig is the part of a [Config] that only an edge has.
type EdgeConfig struct {
	Door Door
	// PolicyHTTP looks up a policy. revision is the newest one that the caller has seen in a decision, or 0.
	PolicyHTTP func(ctx context.Context, name string, revision uint64) (api.HTTPSettings, error)
	// FailOpen decides whether a check passes although PolicyHTTP has failed with err.
	FailOpen func(name string, err error) bool
	// ReadyInOutage has the checks of /readyz?outage=ok.
	ReadyInOutage func() []api.ReadinessCheck

	Credits  func(ctx context.Context, policy, key string) (api.CreditList, error)
	PeekHeld func(ctx context.Context, body any, afterMS int64) (api.PeekResponse, error)
}

// NewEdge returns a handler with the routes that decide takes. Of c, it needs only Guard, Ready and Metrics.
func NewEdge(c Config, edge EdgeConfig) *Handler { return newHandler(c, &edge) }

// door returns where operations go.
func (h *Handler) door() Door {
	if h.edge != nil {
		return h.edge.Door
	}
	return h.Limiter
}

// policyHTTP is [EdgeConfig.PolicyHTTP] for nodes, too.
func (h *Handler) policyHTTP(ctx context.Context, name string, revision uint64) (api.HTTPSettings, error) {
	if h.edge != nil {
		return h.edge.PolicyHTTP(ctx, name, revision)
	}
	p := h.Catalog.CatalogView().Policy(name)
	if p == nil {
		return api.HTTPSettings{}, errNoPolicy
	}
	return api.HTTPSettings{PolicyRevision: p.Doc.Revision, Check: p.Doc.Check, Headers: p.Doc.Headers}, nil
}

var errNoPolicy = api.NewProblem(api.UnknownPolicy, "there is no such policy")
