package limiter

import (
	"context"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/cluster/leader"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter/delivery"
)

// These are the types in the methods of [Shards].
type (
	Leader   = leader.Info
	Proposal = delivery.Proposal
)

// Shards is what the limiter needs from the logs.
type Shards interface {
	delivery.Shards
	// QueueLength returns how many operations are waiting for a shard's next log entry. In auto mode, keys are
	// promoted while that queue is long.
	QueueLength(shard uint32) int
	// StalePeek answers one peek from a replica, this node's if possible. age is the time since it last heard from
	// the shard's leader. The answer may not include takes made since then.
	StalePeek(ctx context.Context, shard uint32, op wire.Op, set *policy.Set) (reply []byte, age time.Duration, err error)
}

// NotLeaderForKey returns the error for a key whose shard this node doesn't lead. Unlike a result in a reply, it
// includes the leader's address.
func (l *Limiter) NotLeaderForKey(policy, key string) *api.Problem {
	return l.delivery.NotLeader(l.catalog.Route(l.slotOf(policy, key)))
}

func (l *Limiter) slotOf(policy, key string) uint16 {
	if s, ok := l.catalog.LimitSet(policy); ok {
		return s.Slot(key)
	}
	return api.Slot(key)
}
