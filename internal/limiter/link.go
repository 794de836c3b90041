package limiter

import (
	"strconv"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/breaker"
	"github.com/rlstore/rlstore/internal/wire"
)

// shardLink is what this node keeps for each shard that it sends to.
type shardLink struct {
	breaker *breaker.Breaker // while it is open, failure rules decide at once
	leases  *leaseQueue
}

func (l *Limiter) link(shard uint32) *shardLink {
	link, ok := l.links.Load(shard)
	if !ok {
		breaker := l.newBreaker(shard)
		link, _ = l.links.LoadOrStore(shard, &shardLink{breaker, newLeaseQueue(l, breaker)})
	}
	return link.(*shardLink)
}

func (l *Limiter) newBreaker(shard uint32) *breaker.Breaker {
	return breaker.New(l.background, breaker.Config{
		Delay: ruleTimeout / 2,
		Now:   l.clock.Now,
		Go:    func(f func()) { go f() },
		Probe: func() error {
			if _, err := l.doInBackground(l.newProbe(shard), ruleTimeout); isUnavailable(err) {
				return err
			}
			return nil
		},
		OnOpen: func(cause error) {
			l.logger.Warn("a shard is not responding; each policy's on_unavailable decides its takes", "shard", shard, "error", cause)
		},
		OnClose: func() { l.logger.Info("a shard is responding again", "shard", shard) },
	})
}

// newProbe returns a peek for a shard. It has its own limit, because a policy could be deleted during the outage.
func (l *Limiter) newProbe(shard uint32) *wire.Batch {
	key := "probe"
	for i := 0; i < api.Slots && l.catalog.Route(api.Slot(key)) != shard; i++ {
		key = "probe-" + strconv.Itoa(i)
	}
	limit := wire.External(wire.RedisPolicy, wire.LimitInfo{Rate: 1, PerNS: int64(time.Second), Burst: 1})
	b := new(wire.Batch)
	b.Add(wire.Op{Kind: wire.Peek, Policy: b.Ref(limit), Key: key})
	return b
}
