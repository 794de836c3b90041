package replica

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics holds the metrics that a node's replicas record. In the "shard" label, 0 is the catalog.
type Metrics struct {
	commit, logWrite, apply, entryBytes, entryOps *prometheus.HistogramVec
	leaderships, failures                         *prometheus.CounterVec
}

// NewMetrics returns the metrics of a node.
func NewMetrics() *Metrics {
	shard := []string{"shard"}
	histogram := func(name, help string, buckets []float64) *prometheus.HistogramVec {
		return prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "rlstore_" + name, Help: help, Buckets: buckets}, shard)
	}
	latency := prometheus.ExponentialBuckets(0.0001, 2, 16) // 0.1 ms to 3.3 s
	return &Metrics{
		commit: histogram("commit_seconds",
			"Time from proposing an entry to its result, on the leader. Investigate if the 99th percentile is above 0.1.", latency),
		logWrite: histogram("log_write_seconds", "Time for one write to the shard's log, including fsync. "+
			"If the 99th percentile is above 0.05, the disk is too slow.", latency),
		apply: histogram("apply_seconds",
			"Time to apply one entry to the state machine. Investigate if the 99th percentile is above 0.05.", latency),
		entryBytes: histogram("entry_bytes", "Size of proposed entries.", prometheus.ExponentialBuckets(64, 4, 9)),
		entryOps:   histogram("entry_operations", "Operations in proposed entries.", prometheus.ExponentialBuckets(1, 4, 8)),
		leaderships: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "rlstore_leadership_changes_total",
			Help: "Times this node gained or lost leadership. Investigate if there are several per minute."}, shard),
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "rlstore_entries_failed_total",
			Help: "Entries that this node proposed without learning that they were committed. It should rise only when a leader fails."}, shard),
	}
}

// Collectors returns all metrics in m.
func (m *Metrics) Collectors() []prometheus.Collector {
	return []prometheus.Collector{m.commit, m.logWrite, m.apply, m.entryBytes, m.entryOps, m.leaderships, m.failures}
}

// groupMetrics is the part of Metrics that one group writes.
type groupMetrics struct {
	commit, logWrite, apply, entryBytes, entryOps prometheus.Observer
	leaderships, failures                         prometheus.Counter
}

func (m *Metrics) forGroup(group uint32) *groupMetrics {
	shard := strconv.Itoa(int(group))
	return &groupMetrics{
		commit: m.commit.WithLabelValues(shard), logWrite: m.logWrite.WithLabelValues(shard), apply: m.apply.WithLabelValues(shard),
		entryBytes: m.entryBytes.WithLabelValues(shard), entryOps: m.entryOps.WithLabelValues(shard),
		leaderships: m.leaderships.WithLabelValues(shard), failures: m.failures.WithLabelValues(shard),
	}
}

func (m *groupMetrics) observeEntry(bytes, ops int) {
	m.entryBytes.Observe(float64(bytes))
	m.entryOps.Observe(float64(ops))
}

func (m *groupMetrics) observeCommit(d time.Duration, err error) {
	if err != nil {
		m.failures.Inc()
		return
	}
	m.commit.Observe(d.Seconds())
}
