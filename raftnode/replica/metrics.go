package replica

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
)

// metrics are what a replica records. In the "shard" label, 0 is the catalog.
type metrics struct {
	logWrite, logSync, apply prometheus.Histogram
	leadershipChanges        prometheus.Counter
	overlappingCalls         prometheus.Counter
	elections                map[Cause]prometheus.Counter
}

func newMetrics(group uint32) *metrics {
	shard := prometheus.Labels{"shard": strconv.Itoa(int(group))}
	latency := func(name, help string) prometheus.Histogram {
		return prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: name, Help: help, ConstLabels: shard,
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16), // 0.1 ms to 3.3 s
		})
	}
	elections := map[Cause]prometheus.Counter{}
	for _, cause := range []Cause{LeaderExited, LeaderSilent, DiskStuck, Handover, NewShard, Timeout} {
		elections[cause] = prometheus.NewCounter(prometheus.CounterOpts{
			Name: "rlstore_elections_total", ConstLabels: prometheus.Labels{"shard": shard["shard"], "cause": string(cause)},
			Help: "Elections that this node has started. In a healthy cluster, only the causes handover and new_shard rise.",
		})
	}
	return &metrics{
		elections: elections,
		logWrite: latency("rlstore_log_write_seconds",
			"Time for one write to the shard's log, including fsync unless --fsync-interval is set. "+
				"If the 99th percentile is above 0.05, the disk is too slow."),
		logSync: latency("rlstore_log_sync_seconds",
			"Time for one sync of the shard's log with --fsync-interval. A power failure can lose that much more."),
		apply: latency("rlstore_apply_seconds",
			"Time to apply one entry to the state machine. Investigate if the 99th percentile is above 0.05."),
		leadershipChanges: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "rlstore_leadership_changes_total", ConstLabels: shard,
			Help: "Times this node gained or lost leadership. Investigate if there are several per minute.",
		}),
		overlappingCalls: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "rlstore_overlapping_calls_total", ConstLabels: shard,
			Help: "Calls that this node sent to a follower before the previous one was answered. " +
				"Pipelining starts at a round-trip time of 1 ms.",
		}),
	}
}

func (m *metrics) countElection(cause Cause) { m.elections[cause].Inc() }

// Metrics returns the replica's metrics.
func (r *Replica) Metrics() []prometheus.Metric {
	m := r.metrics
	list := []prometheus.Metric{m.logWrite, m.logSync, m.apply, m.leadershipChanges, m.overlappingCalls}
	for _, counter := range m.elections {
		list = append(list, counter)
	}
	return list
}
