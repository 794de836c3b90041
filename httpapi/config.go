package httpapi

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/activity"
	"github.com/rlstore/rlstore/internal/guard"
	"github.com/rlstore/rlstore/internal/health"
	"github.com/rlstore/rlstore/internal/limiter"
)

// Members changes the nodes and leaders of the cluster. Errors are problems.
type Members interface {
	// Transfer transfers the leadership of a shard to a node, or to the least loaded node if to
	// is "". It returns once the new leader is serving.
	Transfer(ctx context.Context, shard uint32, to string) (leader string, err error)
	// AddMember adds a running node to the cluster. It is idempotent. The addresses are empty if the
	// node is in api.Cluster.Waiting.
	AddMember(ctx context.Context, id, raft, http string) error
	// RemoveMember removes a node from the cluster. If it fails halfway, repeat it.
	RemoveMember(ctx context.Context, id string) error
	// ReplaceMember replaces a node that has lost its disk with the waiting node of the same id.
	ReplaceMember(ctx context.Context, id string) error
	// FinalizeUpgrade switches the cluster to the newest format that all members support.
	FinalizeUpgrade(ctx context.Context) error
	// Drain makes this node hand over the shards that it leads, and lead none until it restarts.
	Drain(ctx context.Context) error
}

// Config configures the API. A field is required unless its comment says what its zero value means.
type Config struct {
	Limiter  *limiter.Limiter
	Recorder *activity.Recorder // counts the requests that quotas reject
	Node     Node
	Guard    *guard.Guard
	Members  Members
	Backups  Backups
	Cluster  func() api.Cluster
	Ready    func() []health.ReadinessCheck
	// Top returns the n busiest keys and callers, of this node or of the whole cluster.
	Top func(ctx context.Context, by string, n int, local bool) api.Top
	// Traffic and Denials query all nodes. Non-empty namespaces restrict the result.
	Traffic func(ctx context.Context, policy string, namespaces []string) api.Traffic
	Denials func(ctx context.Context, q api.DenialQuery, namespaces []string) api.DenialList

	// Now returns the time that is recorded with changes. Nil means [time.Now].
	Now func() time.Time

	Events *Feed     // served at /v1/events
	Audit  *AuditLog // can be nil

	Version api.Version // can be empty

	Metrics    prometheus.Gatherer   // served at /metrics
	Registerer prometheus.Registerer // registers the metrics of this package; can be nil
	Tracer     trace.TracerProvider  // nil records no spans
	Logger     *slog.Logger          // nil means [slog.Default]

	// RequestTimeout limits the time for a request. 0 means 5 s: enough for an election, and less
	// than most callers wait.
	RequestTimeout time.Duration
}

func (c Config) withDefaults() Config {
	c.Logger = cmp.Or(c.Logger, slog.Default())
	c.RequestTimeout = cmp.Or(c.RequestTimeout, 5*time.Second)
	if c.Now == nil {
		c.Now = time.Now
	}
	return c
}
