// Package delivery delivers a batch to its shard's leader exactly once. Start with [Sender.Send].
//
//   - Operations that were not applied are retried until the deadline, for example while the shard elects a leader.
//   - If the outcome is unknown, the node queries the next leader, or retries if a retry can't charge anything twice.
//   - Once an attempt has had an unknown outcome, a later attempt never turns it into "not applied".
//
// The package is independent of the limiter's plans, Raft and HTTP.
package delivery

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/cluster/leader"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/pipeline/pace"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// Shards sends operations to the shards. It is safe for concurrent use. Its errors are problems.
// Their outcome is unknown unless it is certain that nothing was applied.
type Shards interface {
	// Leader returns what this node knows about a shard's leader. It doesn't block.
	Leader(shard uint32) leader.Info
	// Submit queues p for the next log entry of shard and returns at once. [Proposal.Done]
	// delivers the reply, or [api.NotLeader] if this node doesn't lead the shard.
	Submit(shard uint32, p *Proposal)
	// Forward sends an encoded batch to another node, which calls its limiter's DoForwarded, and
	// returns the answer. If ctx ends, the outcome is unknown.
	Forward(ctx context.Context, memberID string, shard uint32, batch []byte) (reply []byte, err error)
}

// Routes is the part of this node's catalog that says where keys live.
type Routes interface {
	// LimitSet returns the limits of a policy.
	LimitSet(name string) (*policy.Set, bool)
	// Route returns the shard that owns a slot.
	Route(slot uint16) (shard uint32)
	// SlotMapVersion returns the version of the map that Route reads.
	SlotMapVersion() uint64
}

// Config configures a [Sender]. All fields are required.
type Config struct {
	Shards Shards
	Routes Routes
	// QueueUnits is how many small requests a caller may have on their way to a shard, while the node has several callers.
	QueueUnits int64
	// ProbeOp returns an operation that fails in a shard, and changes nothing.
	ProbeOp func(shard uint32) wire.Op
	// Settle is [batcher.Sender.Settle] for a shard.
	Settle func(shard uint32, l batcher.Lost)
	// Recovered turns the result of recover into a problem, or into nil.
	Recovered func(panicked any) *api.Problem

	// These are called around a commit to this node's own log. CollectSpent is only for refunds and resets, and may wait.
	CollectSpent func(context.Context, *Part)
	BeforeCommit func(*Part) (start time.Duration)
	AfterCommit  func(_ *Part, start time.Duration, reply []byte) // reply is nil if it has failed
}

// Sender sends parts. It is safe for concurrent use.
type Sender struct {
	Config
	forwardQueues forwardQueues
	sessions      sessions

	forwarded prometheus.Counter
	retried   *prometheus.CounterVec
}

// New returns a sender. It registers its metrics with r, which may be nil.
func New(c Config, r prometheus.Registerer) *Sender {
	auto := promauto.With(r)
	return &Sender{
		Config:        c,
		forwardQueues: forwardQueues{byID: map[queueID]*forwardQueue{}, meters: map[uint32]*pace.Meter{}},
		forwarded: auto.NewCounter(prometheus.CounterOpts{
			Name: "rlstore_operations_forwarded_total",
			Help: "Operations that this node forwarded to the leader of their shard.",
		}),
		retried: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "rlstore_attempts_retried_total",
			Help: "Attempts to reach a shard that failed and were retried, by problem code. " +
				"Investigate if it keeps rising for minutes.",
		}, []string{"code"}),
	}
}
