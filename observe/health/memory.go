package health

import (
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/cluster/settings"
)

// RemovalMemoryWarnings says if the removal of a node lowers the shards' shares of bucket-memory.
func RemovalMemoryWarnings(c *api.Cluster, id string) []string {
	if ShardsHeldBy(c, id) == nil { // nothing moves
		return nil
	}
	return memoryWarnings(c, withoutFaults(c, id), afterMoves(c, id), "without "+id, "first ")
}

// FactorMemoryWarnings says the same of a new replication factor. c still has the old one.
func FactorMemoryWarnings(c *api.Cluster, factor string) []string {
	before := withoutFaults(c, "")
	after := *before
	if after.ReplicationFactor = factor; factor == api.ReplicateToAll {
		after.ReplicationFactor = ""
	}
	return memoryWarnings(c, before, afterMoves(&after, ""), "with this factor", "")
}

// withoutFaults returns c as its shares of bucket-memory are sized, because a repair doesn't lower them. The node named by
// staying counts even if it is leaving.
func withoutFaults(c *api.Cluster, staying string) *api.Cluster {
	repaired := *c
	repaired.Nodes = slices.Clone(c.Nodes)
	for i, n := range c.Nodes {
		repaired.Nodes[i] = api.ClusterNode{ID: n.ID, Zone: n.Zone, Reachable: true, Leaving: n.Leaving && n.ID != staying}
	}
	return &repaired
}

// memoryWarnings compares the shares in a cluster that has yet to finish its moves with those in a changed one.
func memoryWarnings(c, unchanged, changed *api.Cluster, change, when string) []string {
	before, after := mostSlots(c, afterMoves(unchanged, "")), mostSlots(c, changed)
	if before == 0 || after*100 <= before*101 { // shards differ by a slot
		return nil
	}
	percent := (100*(after-before) + after/2) / after
	wanted := api.Bytes(c.BucketMemory * int64(after) / int64(before))
	advice := settings.AdviseOnMemory(wanted, api.Bytes(c.AffordableBucketMemory),
		fmt.Sprintf("raise bucket-memory by %d%%", (100*(after-before)+before-1)/before))
	return []string{fmt.Sprintf("%s, each shard's share of bucket-memory falls by about %d%%. New keys that don't fit will "+
		"share overflow buckets, and be billed to (overflow); if they need the room, %s%s", change, percent, when, advice)}
}

// mostSlots returns the most slots of c that one node has in placed.
func mostSlots(c, placed *api.Cluster) (most int) {
	for _, n := range placed.Nodes {
		slots := 0
		for _, shard := range ShardsHeldBy(placed, n.ID) {
			slots += SlotCount(c, shard)
		}
		most = max(most, slots)
	}
	return most
}
