package group

import (
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/fsm"
)

var descResets = prometheus.NewDesc("rlstore_bucket_resets_total",
	"Buckets reset because their state was invalid, by reason. Any reset means a bug or faulty memory.",
	[]string{"shard", "reason"}, nil)

const leaderHelp = "1 if this node leads the shard and is serving, otherwise 0. The sum over all nodes should be 1."

// Describe sends nothing, which allows Collect to send any metric.
func (gs *Groups) Describe(chan<- *prometheus.Desc) {}

// Collect sends the metrics of the groups. In the "shard" label, 0 is the catalog. The Raft library's own
// metrics don't say which group they are about.
func (gs *Groups) Collect(ch chan<- prometheus.Metric) {
	held := map[uint32]bool{}
	for _, g := range gs.All() {
		held[g.ID] = true
		g.collect(ch)
	}
	for id := range gs.Count() {
		if !held[id] { // otherwise, no alert would fire for a shard whose assigned nodes are all down
			reporter(ch, id)("leader", 0, leaderHelp)
		}
	}
	for _, s := range gs.Shards() {
		s.collect(ch)
	}
}

// reporter returns a function that sends a metric of a group.
func reporter(ch chan<- prometheus.Metric, group uint32) func(name string, value float64, help string) {
	return func(name string, value float64, help string) {
		kind := prometheus.GaugeValue
		if strings.HasSuffix(name, "_total") {
			kind = prometheus.CounterValue
		}
		desc := prometheus.NewDesc("rlstore_shard_"+name, help, []string{"shard"}, nil)
		ch <- prometheus.MustNewConstMetric(desc, kind, value, strconv.Itoa(int(group)))
	}
}

func (g *Group) collect(ch chan<- prometheus.Metric) {
	for _, m := range g.Replica.Metrics() {
		ch <- m
	}
	report, r := reporter(ch, g.ID), g.ReplicaStatus()
	report("leader", oneIf(g.Serving()), leaderHelp)
	report("term", float64(r.Term), "Raft term.")
	report("commit_index", float64(r.Commit), "Index of the last entry that this node knows is committed.")
	report("applied_index", float64(r.Applied), "Index of the last entry that this node has applied.")
	report("applied_lag_entries", float64(g.lag()),
		"Entries that the leader has committed but this node has not yet applied.")
	report("behind", oneIf(g.isBehind() && g.Replica.IsVoter(g.self)),
		"1 if this voter has fallen 3 s behind the leader, until it has caught up. Investigate if it lasts for minutes.")
	report("log_appended_bytes_total", float64(g.Replica.AppendedBytes()),
		"Bytes appended to the log. The count starts at the log's size at startup.")
	report("repairing", oneIf(g.repairing.Load()),
		"1 while this node is repairing its replica's damaged files. Investigate if it lasts for many minutes.")
	report("repairs_total", oneIf(g.wasDamaged),
		"Repairs of damaged replicas since startup. If there are any, check the disk.")
	report("damaged_snapshots_total", float64(g.Replica.DamagedSnapshots()),
		"Damaged snapshots that this node has found and replaced since startup. If there are any, check the disk.")
}

func (s *Shard) collect(ch chan<- prometheus.Metric) {
	for _, m := range s.coalescer.Metrics() {
		ch <- m
	}
	report, shard := reporter(ch, s.ID), strconv.Itoa(int(s.ID))
	proposals, _, bytes := s.coalescer.QueueSize()
	report("queue_proposals", float64(proposals), "Callers' batches waiting to be written to the log.")
	report("queue_bytes", float64(bytes),
		"Bytes of operations waiting to be written to the log. Above 8 MiB, the shard is overloaded.")
	st := s.Machine.Stats()
	report("buckets", float64(st.Buckets), "Live buckets.")
	report("bucket_bytes", float64(st.TableBytes), "Memory used by the bucket tables, in bytes.")
	report("bucket_memory_bytes", float64(st.BucketMemory),
		"Bucket memory that counts toward bucket-memory. One policy can use half of the limit.")
	report("bucket_memory_limit_bytes", float64(st.ShardMemoryLimit),
		"The shard's share of bucket-memory; 0 if there is no limit.")
	report("overflow_operations_total", float64(st.Overflowed),
		"Operations that used an overflow bucket. Any increase means too many keys.")
	report("dedup_ids", float64(st.RequestIDs), "Request IDs in the deduplication window.")
	report("sessions", float64(st.Sessions), "Client sessions.")
	report("holds", float64(st.Holds), "Open reservations, permits and leases.")
	report("settled_holds", float64(st.SettledHolds), "Finished reservations and permits that are still retained.")
	report("record_bytes", float64(st.CallerMemory),
		"Estimated memory for sessions, holds and request ids. At half of the shard's limit, callers may be rejected.")
	report("leases", float64(st.Leases), "Open leases.")
	report("leased_tokens", float64(st.LeasedTokens), "Tokens in open leases.")
	report("leased_tokens_expired_total", float64(st.ExpiredLeaseTokens),
		"Tokens lost in leases that expired. An increase means that clients are crashing or losing their connections.")
	report("buckets_dropped_total", float64(st.Swept), "Buckets deleted because they were full again.")
	hooks := s.webhookStatus()
	report("webhook_pending", float64(hooks.Pending), "Warnings awaiting delivery. Only the leader reports them.")
	report("webhook_backlog_seconds", float64(hooks.OldestMS)/1000, "Age of the first warning awaiting delivery.")
	report("webhook_dropped", float64(hooks.Dropped),
		"Warnings dropped from a full queue or after three days. It returns to 0 a day after the last one.")
	report("webhook_deliveries_total", float64(s.deliveries.Delivered.Load()), "Webhooks that the receiver has accepted.")
	report("webhook_failures_total", float64(s.deliveries.Failed.Load()), "Failed attempts to deliver a webhook.")
	for reason := fsm.Intact + 1; reason < fsm.CorruptionKinds; reason++ {
		ch <- prometheus.MustNewConstMetric(descResets, prometheus.CounterValue, float64(st.Corrupt[reason]), shard,
			reason.String())
	}
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
