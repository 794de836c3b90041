package health

import (
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/api"
)

// RemovalMemoryWarnings says if the removal of a node lowers the shards' shares of bucket-memory. It compares with a
// cluster without faults, because a repair doesn't lower them.
func RemovalMemoryWarnings(c *api.Cluster, id string) []string {
	if ShardsHeldBy(c, id) == nil { // nothing moves
		return nil
	}
	repaired := *c
	repaired.Nodes = slices.Clone(c.Nodes)
	for i, n := range c.Nodes {
		repaired.Nodes[i] = api.ClusterNode{ID: n.ID, Zone: n.Zone, Reachable: true, Leaving: n.Leaving && n.ID != id}
	}
	before, after := mostSlots(c, afterMoves(&repaired, "")), mostSlots(c, afterMoves(c, id))
	if after*100 <= before*101 { // shards differ by a slot
		return nil
	}
	percent := (100*(after-before) + after/2) / after
	return []string{fmt.Sprintf("without %s, each shard's share of bucket-memory falls by about %d%%. New keys that don't fit will "+
		"share overflow buckets, and be billed to (overflow); if they need the room, first raise bucket-memory by %d%%",
		id, percent, (100*(after-before)+before-1)/before)}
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
