package raftnode

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// Right after a replacement, a node knows both the old and the new member.
func TestMetricsWorkWhileTwoPeersShareAName(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 1).nodes[0]
	registry := prometheus.NewRegistry()
	registry.MustRegister(n.Metrics())
	n.peers.Learn([]Member{{ID: "n2#old"}, {ID: "n2#new"}})
	if _, err := registry.Gather(); err != nil {
		t.Error(err)
	}
}
