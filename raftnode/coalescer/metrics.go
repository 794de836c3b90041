package coalescer

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
)

// metrics describe the entries that a coalescer proposes.
type metrics struct {
	commit, entryBytes, entryOps prometheus.Histogram
	failures                     prometheus.Counter
}

func newMetrics(shard uint32) *metrics {
	labels := prometheus.Labels{"shard": strconv.Itoa(int(shard))}
	histogram := func(name string, buckets []float64, help string) prometheus.Histogram {
		opts := prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets, ConstLabels: labels}
		return prometheus.NewHistogram(opts)
	}
	return &metrics{
		commit: histogram("rlstore_commit_seconds", prometheus.ExponentialBuckets(0.0001, 2, 16), // 0.1 ms to 3.3 s
			"Time from proposing an entry to its result, on the leader. "+
				"Investigate if the 99th percentile is above 0.1."),
		entryBytes: histogram("rlstore_entry_bytes", prometheus.ExponentialBuckets(64, 4, 9),
			"Size of proposed entries."),
		entryOps: histogram("rlstore_entry_operations", prometheus.ExponentialBuckets(1, 4, 8),
			"Operations in proposed entries."),
		failures: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "rlstore_entries_failed_total", ConstLabels: labels,
			Help: "Entries that this node proposed but could not confirm as committed. " +
				"It should rise only when a leader fails.",
		}),
	}
}

// Metrics returns the coalescer's metrics.
func (c *Coalescer) Metrics() []prometheus.Metric {
	m := c.metrics
	return []prometheus.Metric{m.commit, m.entryBytes, m.entryOps, m.failures}
}
