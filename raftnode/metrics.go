package raftnode

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// Metrics collects the metrics of a node's groups for Prometheus. In the label shard, 0 is the
// catalog. The Raft library's own metrics don't say which group they are about.
type Metrics struct {
	node     *Node
	replicas *replica.Metrics
	repairs  *prometheus.CounterVec
}

// These are read from the groups at each scrape.
var (
	descLeader     = desc("leader", "1 if this node leads the shard and serves, else 0. The sum over all nodes should be 1.")
	descTerm       = desc("term", "Raft term.")
	descCommit     = desc("commit_index", "Index of the last entry that this node knows is committed.")
	descApplied    = desc("applied_index", "Index of the last applied entry.")
	descLag        = desc("applied_lag_entries", "Committed entries not applied yet. Worry about more than 16 for minutes.")
	descQueue      = desc("queue_proposals", "Callers' batches that wait to be written to the log.")
	descQueueBytes = desc("queue_bytes", "Bytes of operations that wait to be written to the log. Above 8 MiB, the shard is overloaded.")
	descBuckets    = desc("buckets", "Live buckets.")
	descBytes      = desc("bucket_bytes", "Memory of the buckets' tables, in bytes.")
	descMemory     = desc("bucket_memory_bytes", "Memory of the buckets, as it counts for bucket-memory. One policy can use half of the limit.")
	descMaxMemory  = desc("bucket_memory_limit_bytes", "The shard's share of bucket-memory; 0 if there is no limit.")
	descOverflow   = desc("overflow_operations_total", "Operations that used an overflow bucket. Any increase means too many keys.")
	descDedup      = desc("dedup_ids", "Request ids in the de-duplication window.")
	descSessions   = desc("sessions", "Client sessions.")
	descHolds      = desc("holds", "Open reservations, permits and leases.")
	descSettled    = desc("settled_holds", "Ended reservations and permits that are still remembered.")
	descRecords    = desc("record_bytes", "Estimated memory for sessions, holds and request ids. From 128 MiB, callers may be rejected.")
	descLeases     = desc("leases", "Open leases.")
	descLeased     = desc("leased_tokens", "Tokens in open leases.")
	descLeaseEnds  = desc("leased_tokens_expired_total", "Tokens of leases that expired before their holder returned them. An increase means that clients crash or lose their connection.")
	descDropped    = desc("buckets_dropped_total", "Buckets deleted because they were full again.")
	descLogBytes   = desc("log_appended_bytes_total", "Bytes appended to the log since the start.")
	descRepairing  = desc("repairing", "1 while this node repairs its replica, whose files were damaged. Worry if it lasts for many minutes.")
	descSetAside   = desc("damaged_snapshots_total", "Damaged snapshots since the start that this node could do without. If there are any, check the disk.")
	descResets     = prometheus.NewDesc("rlstore_bucket_resets_total", "Buckets reset because their state was impossible, by reason. Any means a bug or bad memory.", []string{"shard", "reason"}, nil)
	descReachable  = prometheus.NewDesc("rlstore_peer_reachable", "1 if the peer answered within the last 3 s. Worry about 0 for a minute.", []string{"peer"}, nil)
	descDiskFree   = prometheus.NewDesc("rlstore_disk_free_bytes", "Free space on the disk of the data directory. Worry below a fifth of its size.", nil, nil)
	descDiskSize   = prometheus.NewDesc("rlstore_disk_size_bytes", "Size of the disk of the data directory.", nil, nil)
	descJumps      = prometheus.NewDesc("rlstore_clock_jumps_total", "Jumps of this machine's clock that were ignored. If it keeps rising, check the clock.", nil, nil)
)

func desc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("rlstore_shard_"+name, help, []string{"shard"}, nil)
}

func newMetrics(n *Node) *Metrics {
	return &Metrics{
		node: n, replicas: replica.NewMetrics(),
		repairs: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "rlstore_shard_repairs_total", Help: "Repairs of a replica whose files were damaged, since the start. If there are any, check the disk."}, []string{"shard"}),
	}
}

// Metrics returns this node's metrics.
func (n *Node) Metrics() *Metrics { return n.metrics }

// Describe implements prometheus.Collector.
func (m *Metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, c := range m.vectors() {
		c.Describe(ch)
	}
	for _, d := range []*prometheus.Desc{
		descLeader, descTerm, descCommit, descApplied, descLag, descQueue, descQueueBytes, descBuckets,
		descBytes, descDedup, descSessions, descHolds, descSettled, descRecords, descLeases, descLeased, descLeaseEnds,
		descDropped, descLogBytes, descRepairing, descSetAside, descResets, descReachable, descJumps,
		descMemory, descMaxMemory, descOverflow, descDiskFree, descDiskSize,
	} {
		ch <- d
	}
}

func (m *Metrics) vectors() []prometheus.Collector { return append(m.replicas.Vectors(), m.repairs) }

// Collect implements prometheus.Collector.
func (m *Metrics) Collect(ch chan<- prometheus.Metric) {
	for _, c := range m.vectors() {
		c.Collect(ch)
	}
	ch <- prometheus.MustNewConstMetric(descJumps, prometheus.CounterValue, float64(m.node.steady.Jumps()))
	if free, size, err := m.node.disk.Space(); err == nil {
		ch <- prometheus.MustNewConstMetric(descDiskFree, prometheus.GaugeValue, float64(free))
		ch <- prometheus.MustNewConstMetric(descDiskSize, prometheus.GaugeValue, float64(size))
	}
	for _, p := range m.node.peers.Members() {
		if p.ID != m.node.self.ID {
			_, ok := m.node.peers.Status(p.ID)
			ch <- prometheus.MustNewConstMetric(descReachable, prometheus.GaugeValue, oneIf(ok), p.ID.String())
		}
	}
	groups := m.node.groupList()
	for _, g := range groups {
		shard := strconv.Itoa(int(g.ID))
		gauge := func(d *prometheus.Desc, v float64) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, shard)
		}
		counter := func(d *prometheus.Desc, v uint64, labels ...string) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), append([]string{shard}, labels...)...)
		}
		r := g.status()
		gauge(descLeader, oneIf(g.leading.Load()))
		gauge(descTerm, float64(r.Term))
		gauge(descCommit, float64(r.Commit))
		gauge(descApplied, float64(r.Applied))
		gauge(descLag, float64(r.Commit-r.Applied))
		counter(descLogBytes, g.Log.AppendedBytes())
		gauge(descRepairing, oneIf(g.repair.inProgress()))
		counter(descSetAside, g.Snapshots.DamagedCount())
		s := groups.shard(g.ID)
		if s == nil {
			continue
		}
		proposals, bytes := s.Depth()
		gauge(descQueue, float64(proposals))
		gauge(descQueueBytes, float64(bytes))
		st := s.buckets.Stats()
		gauge(descBuckets, float64(st.Buckets))
		gauge(descBytes, float64(st.Bytes))
		gauge(descMemory, float64(st.Memory))
		gauge(descMaxMemory, float64(st.MaxShare))
		counter(descOverflow, st.Overflowed)
		gauge(descDedup, float64(st.DedupIDs))
		gauge(descSessions, float64(st.Sessions))
		gauge(descHolds, float64(st.Holds))
		gauge(descSettled, float64(st.Settled))
		gauge(descRecords, float64(st.RecordBytes))
		gauge(descLeases, float64(st.Leases))
		gauge(descLeased, float64(st.Leased))
		counter(descLeaseEnds, st.Expired)
		counter(descDropped, st.Dropped)
		for reason := fsm.ResetNone + 1; reason < fsm.ResetReasons; reason++ {
			counter(descResets, st.Resets[reason], reason.String())
		}
	}
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
