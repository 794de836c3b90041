package catalogfsm

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// isolatedSlots is how many slots' worth of memory a shard with a single slot gets. That slot may have all keys of a
// tag. With a pool, it gets at least as much as the largest shard.
const isolatedSlots = api.Slots / 8

// MemoryLimit returns the limit of which a shard gets its slots' share, so that no node's shards together exceed
// bucket-memory. [View.sizingAfter] has the exception. A committed split counts as done.
func (v *View) MemoryLimit(shard uint32) int64 {
	if !v.HasGrown() {
		return int64(v.Settings.BucketMemory)
	}
	after := *v
	if v.SplitCommitted() {
		after.finishSplit()
	}
	slots := after.SlotCounts()
	if int(shard) >= len(slots) {
		return int64(v.Settings.BucketMemory)
	}
	weight := after.memoryWeights(slots)[shard]
	_, most := after.loads(after.sizing())
	return int64(v.Settings.BucketMemory) * api.Slots / most * int64(weight/slots[shard])
}

// BucketMemoryOf returns how much the buckets on a node may use. That is bucket-memory, or more if the node has taken over
// shards from another.
func (v *View) BucketMemoryOf(memberID string) api.Bytes {
	if v.sizedFor == nil {
		return v.Settings.BucketMemory
	}
	load, _ := v.loads(v.Placement.AssignedNodes)
	_, most := v.loads(v.sizedFor)
	return v.Settings.BucketMemory * api.Bytes(max(most, load[memberID])) / api.Bytes(most)
}

// sizing returns the assigned nodes by which bucket-memory is shared out.
func (v *View) sizing() [][]string {
	if v.sizedFor != nil {
		return v.sizedFor
	}
	return v.Placement.AssignedNodes
}

// sizingAfter returns the assigned nodes that the limits keep following once next is the placement, or nil if they
// follow next.
//
// A move that nobody has asked for never lowers a limit, because new keys would be billed to (overflow). The node that
// takes over uses its spare memory instead. A removal or a higher factor does lower the limits.
func (v *View) sizingAfter(next *Placement) [][]string {
	old := v.sizing()
	if !formats.KeptRoom.In(v.Format) || old == nil || next.AssignedNodes == nil {
		return nil
	}
	_, before := v.loads(old)
	_, after := v.loads(next.AssignedNodes)
	isRequested := len(next.Leaving) > 0 || copies(next.AssignedNodes) > copies(old)
	if after <= before || isRequested {
		return nil
	}
	return old
}

// copies returns the most assigned nodes that any shard has.
func copies(assignedNodes [][]string) (n int) {
	for _, nodes := range assignedNodes[1:] {
		n = max(n, len(nodes))
	}
	return n
}

// loads adds up the [View.memoryWeights] of each node's shards, and returns the highest sum, too. If assignedNodes is
// nil, every node has all shards.
func (v *View) loads(assignedNodes [][]string) (load map[string]int64, most int64) {
	weights := v.memoryWeights(v.SlotCounts())
	load, most = map[string]int64{}, 1
	for id := 1; id < len(weights); id++ {
		nodes := []string{"every node"}
		if assignedNodes != nil {
			nodes = assignedNodes[id]
		}
		for _, node := range nodes {
			load[node] += int64(weights[id])
			most = max(most, load[node])
		}
	}
	return load, most
}

// memoryWeights turns [View.SlotCounts] into shares of memory.
func (v *View) memoryWeights(slots []int) []int {
	if !slices.Contains(slots, 1) {
		return slots
	}
	weights := slices.Clone(slots)
	for id := range slots {
		if slots[id] == 1 {
			weights[id] = isolatedSlots
		}
	}
	for _, p := range v.Policies() {
		if id := v.Route(p.Set.Slot("")); p.Set.PoolLimits > 0 && slots[id] == 1 {
			weights[id] = slices.Max(weights)
		}
	}
	return weights
}

// Count says how many things of one kind the catalog has, and how many it accepts.
type Count struct {
	Kind      string // in the plural
	Used, Max int
}

// Counts returns the counts of all that users can add to the catalog.
func (v *View) Counts() []Count {
	return []Count{
		{"policies", v.PolicyCount(), maxPolicies},
		{"overrides", v.overrideCount, maxOverrides(v.Format)},
		{"tokens", len(v.tokens), maxTokens},
	}
}

// MostOverrides returns the name of the policy with the most overrides and bans, or "" if there are none.
func (v *View) MostOverrides() (largest string) {
	most := 0
	for name, p := range v.Policies() {
		if p.count() > most {
			largest, most = name, p.count()
		}
	}
	return largest
}
