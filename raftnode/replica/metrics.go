package replica

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
)

// metrics are what a replica records. In the "shard" label, 0 is the catalog.
type metrics struct {
	commit, logWrite, apply, entryBytes, entryOps prometheus.Histogram
	leadershipChanges, failures                   prometheus.Counter
}

func newMetrics(group uint32) *metrics {
	shard := prometheus.Labels{"shard": strconv.Itoa(int(group))}
	histogram := func(name string, buckets []float64, help string) prometheus.Histogram {
		opts := prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets, ConstLabels: shard}
		return prometheus.NewHistogram(opts)
	}
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help, ConstLabels: shard})
	}
	latency := prometheus.ExponentialBuckets(0.0001, 2, 16) // 0.1 ms to 3.3 s
	return &metrics{
		commit: histogram("rlstore_commit_seconds", latency,
			"Time from proposing an entry to its result, on the leader. "+
				"Investigate if the 99th percentile is above 0.1."),
		logWrite: histogram("rlstore_log_write_seconds", latency,
			"Time for one write to the shard's log, including fsync. "+
				"If the 99th percentile is above 0.05, the disk is too slow."),
		apply: histogram("rlstore_apply_seconds", latency,
			"Time to apply one entry to the state machine. Investigate if the 99th percentile is above 0.05."),
		entryBytes: histogram("rlstore_entry_bytes", prometheus.ExponentialBuckets(64, 4, 9),
			"Size of proposed entries."),
		entryOps: histogram("rlstore_entry_operations", prometheus.ExponentialBuckets(1, 4, 8),
			"Operations in proposed entries."),
		leadershipChanges: counter("rlstore_leadership_changes_total",
			"Times this node gained or lost leadership. Investigate if there are several per minute."),
		failures: counter("rlstore_entries_failed_total",
			"Entries that this node proposed without learning that they were committed. "+
				"It should rise only when a leader fails."),
	}
}

// Metrics returns the replica's metrics.
func (r *Replica) Metrics() []prometheus.Metric {
	m := r.metrics
	return []prometheus.Metric{m.commit, m.logWrite, m.apply, m.entryBytes, m.entryOps, m.leadershipChanges, m.failures}
}
