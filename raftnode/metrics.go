package raftnode

import (
	"maps"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/api"
)

var (
	descReachable = prometheus.NewDesc("rlstore_peer_reachable",
		"1 if the peer answered within the last 3 s. Investigate if it stays at 0 for a minute.", []string{"peer"}, nil)
	descCheck = prometheus.NewDesc("rlstore_peer_check_failed",
		"1 if the peer answers pings, but new connections or large packets don't reach it. It should be 0.",
		[]string{"peer"}, nil)
	descDiskFree = prometheus.NewDesc("rlstore_disk_free_bytes",
		"Free space on the data directory's disk. Investigate if less than a fifth is free.", nil, nil)
	descDiskSize = prometheus.NewDesc("rlstore_disk_size_bytes", "Size of the data directory's disk.", nil, nil)
	descRepair   = prometheus.NewDesc("rlstore_repair_needed",
		"1 if the peer has lost its data or has been unresponsive for too long, and auto-repair won't act. "+
			"It should be 0.", []string{"peer"}, nil)
	descSlow = prometheus.NewDesc("rlstore_slower_than_peers",
		"1 while this node is considered much slower than its peers and leaves leadership to them. "+
			"It should be 0.", nil, nil)
	descUsed = prometheus.NewDesc("rlstore_capacity_used_ratio",
		"Fraction of a limited resource in use, measured where it is highest. Act at 0.8.", []string{"resource"}, nil)
	descJumps = prometheus.NewDesc("rlstore_clock_jumps_total",
		"Clock jumps on this machine that were ignored. If it keeps rising, check the clock.", nil, nil)
	descOffset = prometheus.NewDesc("rlstore_clock_offset_seconds",
		"Offset of this machine's clock from the majority of nodes; positive means ahead. "+
			"Investigate beyond 2 s either way.", nil, nil)
)

// Collectors returns this node's metrics.
func (n *Node) Collectors() []prometheus.Collector {
	all := []prometheus.Collector{n.groups, collector{n}}
	if n.Archive != nil {
		all = append(all, n.Archive)
	}
	return all
}

// collector reads the state of the node at each scrape.
type collector struct{ node *Node }

func (collector) Describe(ch chan<- *prometheus.Desc) {
	all := []*prometheus.Desc{
		descReachable, descCheck, descDiskFree, descDiskSize, descRepair, descSlow, descUsed, descJumps, descOffset,
	}
	for _, d := range all {
		ch <- d
	}
}

func (c collector) Collect(ch chan<- prometheus.Metric) {
	ch <- prometheus.MustNewConstMetric(descJumps, prometheus.CounterValue, float64(c.node.clock.Jumps()))
	ch <- prometheus.MustNewConstMetric(descOffset, prometheus.GaugeValue, c.node.clockOffset().Seconds())
	slow := 0.0
	if c.node.peers.Speed().Slow != "" {
		slow = 1
	}
	ch <- prometheus.MustNewConstMetric(descSlow, prometheus.GaugeValue, slow)
	if space := c.node.space.Load(); space.size > 0 {
		ch <- prometheus.MustNewConstMetric(descDiskFree, prometheus.GaugeValue, float64(space.free))
		ch <- prometheus.MustNewConstMetric(descDiskSize, prometheus.GaugeValue, float64(space.size))
	}
	if report := c.node.capacity.Load(); report != nil {
		for resource, fill := range report.Fills {
			ch <- prometheus.MustNewConstMetric(descUsed, prometheus.GaugeValue, fill, resource)
		}
	}
	reachable := map[string]float64{} // by name, which a replaced node briefly shares with its successor
	failedCheck := map[string]float64{}
	for _, p := range c.node.peers.Others() {
		if c.node.peers.HasFailedCheck(p.ID) {
			failedCheck[p.ID.NodeID()] = 1
		}
		value := reachable[p.ID.NodeID()]
		if _, ok := c.node.peers.Status(p.ID); ok {
			value = 1
		}
		reachable[p.ID.NodeID()] = value
	}
	needsRepair := map[string]float64{}
	isCutOff := !slices.Contains(slices.Collect(maps.Values(reachable)), 1) // then the others may be fine
	for _, r := range c.node.Cluster().Repairs {
		if (r.Reason != "" || r.Action == api.RepairJoining) && !isCutOff {
			needsRepair[r.Node] = 1
		}
	}
	for name, value := range reachable {
		ch <- prometheus.MustNewConstMetric(descRepair, prometheus.GaugeValue, needsRepair[name], name)
		ch <- prometheus.MustNewConstMetric(descReachable, prometheus.GaugeValue, value, name)
		ch <- prometheus.MustNewConstMetric(descCheck, prometheus.GaugeValue, failedCheck[name], name)
	}
}
