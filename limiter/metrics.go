package limiter

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics that are computed when Prometheus reads them.
var (
	memoryKeysDesc = prometheus.NewDesc("rlstore_spent_from_memory_keys",
		"Leases, soft buckets and local buckets in this node's memory. The maximum is 131072.", nil, nil)
	memoryFullDesc = prometheus.NewDesc("rlstore_spent_from_memory_full",
		"1 if this node had no room to serve one of the policy's keys from memory in the last minute. "+
			"Such keys use strict mode.",
		[]string{"policy"}, nil)
	leaseTokensDesc = prometheus.NewDesc("rlstore_lease_tokens_total",
		"Tokens in this node's leases: granted, spent or returned. The last two are counted when a lease ends.",
		[]string{"what"}, nil)
	requestBytesDesc = prometheus.NewDesc("rlstore_http_request_bytes",
		"Estimated memory for requests in flight. At 128 MiB or more, callers may be rejected.", nil, nil)
	breakerOpenDesc = prometheus.NewDesc("rlstore_shard_breaker_open",
		"1 while this node considers the shard unavailable and on_unavailable applies. "+
			"Investigate if it stays at 1 for 10 s.",
		[]string{"shard"}, nil)
)

// collector is the [prometheus.Collector] for those metrics.
type collector struct{ l *Limiter }

func (collector) Describe(ch chan<- *prometheus.Desc) {
	ch <- memoryKeysDesc
	ch <- memoryFullDesc
	ch <- leaseTokensDesc
	ch <- breakerOpenDesc
	ch <- requestBytesDesc
}

func (c collector) Collect(ch chan<- prometheus.Metric) {
	ch <- prometheus.MustNewConstMetric(requestBytesDesc, prometheus.GaugeValue, float64(c.l.inFlight.Used()))
	stats := c.l.memory.Stats()
	ch <- prometheus.MustNewConstMetric(memoryKeysDesc, prometheus.GaugeValue, float64(stats.Keys))
	for _, policy := range stats.FullPolicies {
		ch <- prometheus.MustNewConstMetric(memoryFullDesc, prometheus.GaugeValue, 1, policy)
	}
	for what, n := range map[string]int64{"granted": stats.Granted, "spent": stats.Spent, "returned": stats.Returned} {
		ch <- prometheus.MustNewConstMetric(leaseTokensDesc, prometheus.CounterValue, float64(n), what)
	}
	for shard, s := range c.l.senders.All() {
		open := 0.0
		if s.Breaker.IsOpen() {
			open = 1
		}
		ch <- prometheus.MustNewConstMetric(breakerOpenDesc, prometheus.GaugeValue, open, fmt.Sprint(shard))
	}
}
