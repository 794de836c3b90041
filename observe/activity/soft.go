package activity

import (
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// softMetrics tracks how many processes use each soft policy, and by how much they exceed it.
// The leader of a shard learns that from the syncs of their buckets.
type softMetrics struct {
	mu       sync.Mutex
	policies map[string]*softPolicy
}

type softPolicy struct {
	instances   map[uint64]time.Duration // when each process last synced
	overshoot   int64                    // the highest in the last minute, in tokens
	overshootAt time.Duration
	set         *policy.Set // the limits of the key with that overshoot; they may come from an override
}

const (
	// softRetention is how long a process is counted after its last sync. It equals the longest
	// sync interval of a policy.
	softRetention = time.Minute
	// maxInstances is how many processes are counted for a policy.
	maxInstances = 4096
)

// observe records the syncs in a batch. It retains neither b nor reply.
func (s *softMetrics) observe(now time.Duration, b *wire.Batch, sets []*policy.Set, reply []byte) {
	if !slices.ContainsFunc(sets, isSoft) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for res := range b.Results(reply) {
		if res.Op.Kind != wire.Sync || res.LimitSet == nil || !isSoft(sets[res.Op.PolicyIndex]) {
			continue
		}
		set := sets[res.Op.PolicyIndex]
		p := s.policies[set.Policy]
		if p == nil {
			if s.policies == nil {
				s.policies = map[string]*softPolicy{}
			}
			p = &softPolicy{set: set, instances: map[uint64]time.Duration{}}
			s.policies[strings.Clone(set.Policy)] = p
		}
		if _, known := p.instances[res.Op.Instance]; known || len(p.instances) < maxInstances {
			p.instances[res.Op.Instance] = now
		}
		for i, v := range res.Limits {
			if d := debt(&res.LimitSet.Limits[i], v); d >= p.overshoot || now-p.overshootAt > softRetention {
				p.overshoot, p.overshootAt, p.set = d, now, set
			}
		}
	}
}

func isSoft(s *policy.Set) bool { return s.Mode == wire.ModeSoft }

// debt returns how far below zero a limit is, in tokens, derived from the time until the next token. For
// windows, it counts whole windows only.
func debt(l *wire.Limit, v wire.LimitValues) int64 {
	if v.Remaining > 0 || v.RetryAfterUS == 0 {
		return 0
	}
	periods := float64(v.RetryAfterUS-1) * 1000 // RetryAfter was rounded up
	if l.Algorithm.Traits().Refills {
		periods /= float64(l.PerNS)
	} else {
		periods = math.Floor(periods / float64(l.Window()))
	}
	return int64(min(periods*float64(l.Rate), api.MaxCost))
}

// forget removes a deleted policy.
func (s *softMetrics) forget(policy string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.policies, policy)
}

type softValues struct{ instances, bound, overshoot int64 }

// values returns the metrics of each policy that was synced in the last minute, and forgets the others.
func (s *softMetrics) values(now time.Duration) map[string]softValues {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[string]softValues{}
	for name, p := range s.policies {
		maps.DeleteFunc(p.instances, func(_ uint64, last time.Duration) bool { return now-last > softRetention })
		if len(p.instances) == 0 {
			delete(s.policies, name)
			continue
		}
		if now-p.overshootAt > softRetention {
			p.overshoot = 0
		}
		bound := int64(0)
		interval := time.Duration(p.set.SyncIntervalMS) * time.Millisecond
		for i := range p.set.Limits {
			bound = max(bound, policy.SoftBound(&p.set.Limits[i], interval, len(p.instances)))
		}
		all[name] = softValues{int64(len(p.instances)), bound, p.overshoot}
	}
	return all
}

var (
	descSoftInstances = prometheus.NewDesc("rlstore_soft_instances",
		"Processes that synced buckets of a soft policy with this node in the last minute.", []string{"policy"}, nil)
	descSoftBound = prometheus.NewDesc("rlstore_soft_bound_tokens",
		"Upper bound on the overshoot of one of the policy's limits with the current number of processes, in tokens.",
		[]string{"policy"}, nil)
	descSoftOvershoot = prometheus.NewDesc("rlstore_soft_overshoot_tokens",
		"The largest overshoot of any key in the last minute, in tokens. It should stay below the bound.",
		[]string{"policy"}, nil)
)

// softCollector is the [prometheus.Collector] for a recorder's softMetrics.
type softCollector struct{ r *Recorder }

func (softCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- descSoftInstances
	ch <- descSoftBound
	ch <- descSoftOvershoot
}

func (c softCollector) Collect(ch chan<- prometheus.Metric) {
	for name, values := range c.r.soft.values(c.r.elapsed()) {
		ch <- prometheus.MustNewConstMetric(descSoftInstances, prometheus.GaugeValue, float64(values.instances), name)
		ch <- prometheus.MustNewConstMetric(descSoftBound, prometheus.GaugeValue, float64(values.bound), name)
		ch <- prometheus.MustNewConstMetric(descSoftOvershoot, prometheus.GaugeValue, float64(values.overshoot), name)
	}
}
