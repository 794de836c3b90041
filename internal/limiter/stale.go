package limiter

import (
	"context"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// StalePeek answers a batch of one peek from this node's own replica. It needs no leader.
func (l *Limiter) StalePeek(b *wire.Batch, forbidden Forbidden) (reply []byte, age time.Duration, err error) {
	op, _, err := wire.DecodeOp(b.Ops)
	if err != nil || b.N != 1 || op.Kind != wire.Peek {
		return nil, 0, api.NewProblem(api.InvalidRequest, "only a single peek can be stale")
	}
	if err := l.awaitCatalog(context.Background(), b, Options{NoForward: true, Forbidden: forbidden}); err != nil { // without waiting
		return nil, 0, err
	}
	pl := &plan{batch: b, forbidden: forbidden, items: make([]item, 1)}
	l.resolver.resolveItems(pl)
	it := &pl.items[0]
	if it.problem != nil {
		return nil, 0, it.problem
	}
	return l.shards.StalePeek(it.shard, op, it.set)
}
