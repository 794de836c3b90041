package sender

import (
	"cmp"
	"context"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// probe returns an error if the shard doesn't answer. It renews a permit that doesn't exist: that changes nothing
// and needs no policy, but only the shard can answer it.
func (s *Sender) probe() error {
	op := wire.Op{Kind: wire.RenewPermit, Hold: &wire.Hold{ID: wire.RandomHoldID(""), TTLMS: 1}}
	for slot := range uint16(api.Slots) {
		if op.Hold.ID = op.Hold.ID.WithSlot(slot); s.all.Cluster.Shard("", &op) == s.shard {
			break
		}
	}
	c := &Call{Items: []Item{{Op: op}}, Receive: func(*Item, *wire.SetInfo, *wire.Result) {}, ignoreBreaker: true}
	s.all.Start(c, time.Now())
	if !c.Wait(context.Background(), backgroundTimeout) {
		c.Stop(context.DeadlineExceeded)
	}
	if f := c.Items[0].Failure; f != nil && f.Rejection == nil {
		return cmp.Or(f.LastErr, f.Reason)
	}
	return nil
}
