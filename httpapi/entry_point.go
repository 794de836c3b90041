package httpapi

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter"
)

// EntryPoint decides operations: a node's [limiter.Limiter], which documents the methods, or an edge's client.
type EntryPoint interface {
	Do(ctx context.Context, who adapter.Identity, b *wire.Batch, opts limiter.Options) ([]byte, error)
	Reserve(caller api.Caller, bytes int) error
	Release(caller api.Caller, bytes int)
}

// Host supplies what else differs between a node (node.go) and an edge (package edge).
type Host interface {
	// WithTimeout returns the context for a request. timeout is the limit for its duration.
	WithTimeout(r *Request, timeout time.Duration) (context.Context, context.CancelFunc)
	// ReadOperations decodes a JSON body into v, or returns a binary one as a batch. An optional body may be empty.
	ReadOperations(r *Request, v any, optional bool) (*wire.Batch, error)

	// CheckSettings looks up a policy for a check. It returns [ErrSkipPolicy] if the check passes without a take.
	CheckSettings(r *Request, name string) (api.HTTPSettings, error)
	// PolicyHTTP looks up a policy. revision is the newest one that the caller has seen in a decision, or 0.
	PolicyHTTP(ctx context.Context, name string, revision uint64) (api.HTTPSettings, error)
	// LimitSet returns a policy's own limits and on_unavailable setting, if the host has them.
	LimitSet(name string) (*policy.Set, bool)

	// PeekHeld, ListCredits and Explain answer the reads that don't fit into a batch.
	PeekHeld(r *Request, body any, afterMS uint32) (response any, err error)
	ListCredits(w http.ResponseWriter, r *Request) error
	Explain(w http.ResponseWriter, r *Request) error

	// ReadyInOutage returns the checks of /readyz?outage=ok.
	ReadyInOutage() []api.ReadinessCheck
	// ExplainNoLeader returns a better detail for [api.NoLeader], or "".
	ExplainNoLeader() string
}

// Request is what a [Host] gets of a request.
type Request = request

// ErrSkipPolicy lets a check go on to its next policy without a take.
var ErrSkipPolicy = errors.New("the policy does not apply")
