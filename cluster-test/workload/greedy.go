package workload

import (
	"context"
	"fmt"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/internal/wire"
)

// RunGreedy takes as much as the cluster allows, until ctx ends. Each session, reservation, request id
// and key is new, and as large as possible.
func (c *Caller) RunGreedy(ctx context.Context) {
	for pause(ctx, upTo(c.rng, c.w.Pace)) {
		op := &check.Op{
			Greedy: true, Kind: wire.Take, Cost: 1 + c.rng.Int64N(3),
			Policy: c.anyPolicy(), Key: fmt.Sprintf("{t%d}-%0500d", c.rng.IntN(tags), c.rng.Uint64()),
		}
		var session wire.Session
		switch c.rng.IntN(4) {
		case 0:
			session = wire.Session{ID: c.random(), Seq: 1}
		case 1:
			op.RequestID = fmt.Sprintf("%064d", c.rng.Uint64())
		default:
			op.Kind, op.Hold, op.TTLMS = wire.Reserve, c.newHoldID(op.Key), api.MaxTTL
		}
		c.viaBinary(op, session)
	}
}

func (c *Caller) random() (b [16]byte) {
	for i := range b {
		b[i] = byte(c.rng.Uint32())
	}
	return b
}
