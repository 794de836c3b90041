package limiter

import (
	"cmp"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
)

// probeInterval is the pause between attempts to reach an unavailable shard.
const probeInterval = 100 * time.Millisecond

// outage is a shard's circuit breaker. While the shard is unavailable, failure rules decide at once, and only
// a probe in the background waits for the shard.
type outage struct {
	start atomic.Int64 // in Limiter.now time; 0 while the shard is available
}

func (o *outage) isOngoing() bool { return o.start.Load() != 0 }

// length returns how long the shard has been unavailable.
func (o *outage) length(now int64) time.Duration {
	return time.Duration(now - cmp.Or(o.start.Load(), now))
}

func (l *Limiter) outage(shard uint32) *outage {
	o, ok := l.outages.Load(shard)
	if !ok {
		o, _ = l.outages.LoadOrStore(shard, new(outage))
	}
	return o.(*outage)
}

// beginOutage marks a shard as unavailable, until it answers a probe.
func (l *Limiter) beginOutage(shard uint32, cause error) {
	o := l.outage(shard)
	if !o.start.CompareAndSwap(0, l.now()) {
		return
	}
	l.logger.Warn("a shard is not responding; each policy's on_unavailable decides its takes", "shard", shard, "error", cause)
	probe := l.newProbe(shard)
	go func() {
		for pause(l.background, probeInterval) {
			if _, err := l.doInBackground(probe, ruleTimeout); err == nil || !isUnavailable(api.AsProblem(err).Code) {
				o.start.Store(0)
				l.logger.Info("a shard is responding again", "shard", shard)
				return
			}
		}
	}()
}

// newProbe returns a peek for a shard. It has its own limit, because a policy could be deleted during the outage.
func (l *Limiter) newProbe(shard uint32) *api.Batch {
	key := "probe"
	for i := 0; i < api.Slots && l.catalog.Route(api.Slot(key)) != shard; i++ {
		key = "probe-" + strconv.Itoa(i)
	}
	limit := api.External(api.RedisPolicy, api.LimitInfo{Rate: 1, Per: int64(time.Second), Burst: 1})
	b := new(api.Batch)
	b.Add(api.Op{Kind: api.Peek, Policy: b.Ref(limit), Key: key})
	return b
}
