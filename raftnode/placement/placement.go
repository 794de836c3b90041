// Package placement computes which nodes should hold and lead each group. It is a pure function; docs/decisions/0033
// describes how the cluster converges on the result.
package placement

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
)

// Node is a member of the cluster.
type Node struct {
	ID      string
	Zone    string // if it is "", the node shares its zone with no other
	Up      bool   // it responds, and can store entries
	Full    bool   // it responds but can't store entries, or auto-repair has given up waiting for it
	Cramped bool   // it gets a replica only if the group would otherwise have too few
	Leaving bool   // it should hold nothing
}

func (n Node) hasRoom() bool { return n.Up && !n.Leaving && !n.Cramped }

// Cluster is what a placement depends on.
type Cluster struct {
	Nodes  []Node
	Factor int
	Slots  []int // how many each group has, by id; 0 for the catalog
}

// Balance returns the assigned nodes that each group should have, with its leader first. For the catalog, they are
// the voters. The goals are, in this order:
//
//  1. Each shard has Factor assigned nodes, or all nodes that stay if there are fewer. A leaving node keeps a
//     shard only if no other can take it.
//  2. A full node keeps a group only if no other has room for it.
//  3. As few of a group's assigned nodes as possible share a zone.
//  4. The nodes hold and lead about the same number of slots.
//  5. As little as possible differs from current.
//
// Balance doesn't change its own result, so a cluster comes to rest.
func (c Cluster) Balance(current [][]string) [][]string {
	assignedNodes := make([][]int, len(current))
	for group, ids := range current {
		for _, id := range ids {
			if i := slices.IndexFunc(c.Nodes, func(n Node) bool { return n.ID == id }); i >= 0 {
				assignedNodes[group] = append(assignedNodes[group], i)
			}
		}
	}
	s := newSearch(c.zones(), c.weights(), assignedNodes, func(_, n int) bool { return c.Nodes[n].hasRoom() })
	for group := range assignedNodes {
		c.resize(s, group)
	}
	s.improve()

	result := make([][]string, len(current))
	for group, leader := range c.leaders(s.assignedNodes) {
		for _, n := range slices.Concat(leader, s.assignedNodes[group]) {
			if id := c.Nodes[n].ID; !slices.Contains(result[group], id) {
				result[group] = append(result[group], id)
			}
		}
	}
	return result
}

// zones numbers the zone of each node.
func (c Cluster) zones() (zones []int) {
	for _, n := range c.Nodes {
		sameZone := func(o Node) bool { return o.ID == n.ID || n.Zone != "" && o.Zone == n.Zone }
		zones = append(zones, slices.IndexFunc(c.Nodes, sameZone))
	}
	return zones
}

// weights returns the size of each shard in multiples of the smallest, so that a slot more or less causes no move. A
// shard with a single slot has a hot key, and counts as much as the smallest other one.
func (c Cluster) weights() []int {
	unit := api.Slots
	for _, slots := range c.Slots {
		if slots > 1 {
			unit = min(unit, slots)
		}
	}
	weights := make([]int, len(c.Slots))
	for shard := 1; shard < len(weights); shard++ {
		weights[shard] = max(1, (c.Slots[shard]+unit/2)/unit)
	}
	return weights
}

// size returns how many assigned nodes a group should have. The catalog gets five voters if that is safer than
// three: with four, or with three of five in one zone, it could not lose that zone.
func (c Cluster) size(group int, zones []int) int {
	staying, twoPerZone, inZone := 0, 0, map[int]int{}
	for i, n := range c.Nodes {
		if !n.Leaving {
			staying++
			if inZone[zones[i]]++; inZone[zones[i]] <= 2 {
				twoPerZone++
			}
		}
	}
	if group == 0 && staying >= 5 && (len(inZone) < 3 || twoPerZone >= 5) {
		return 5
	}
	return max(1, min(c.Factor, staying))
}

// resize gives a group its number of assigned nodes, and replaces those that are leaving or full.
func (c Cluster) resize(s *search, group int) {
	size := c.size(group, s.zones)
	fitsWorse := func(a, b int) int {
		x, y := c.Nodes[a], c.Nodes[b]
		return cmp.Or(count(x.Leaving)-count(y.Leaving), count(y.Up)-count(x.Up),
			s.neighbors(group, a, a)-s.neighbors(group, b, b), count(x.Cramped)-count(y.Cramped), s.load[a]-s.load[b], a-b)
	}
	outsiders := func(qualifies func(n int) bool) (list []int) {
		for n := range c.Nodes {
			if !slices.Contains(s.assignedNodes[group], n) && qualifies(n) {
				list = append(list, n)
			}
		}
		return list
	}
	for _, n := range s.before[group] {
		if c.Nodes[n].Leaving {
			s.remove(group, n)
		}
	}
	for len(s.assignedNodes[group]) > size {
		s.remove(group, slices.MaxFunc(s.assignedNodes[group], fitsWorse))
	}
	for len(s.assignedNodes[group]) < size {
		candidates := outsiders(func(n int) bool {
			return c.Nodes[n].Up && !c.Nodes[n].Leaving || slices.Contains(s.before[group], n)
		})
		if candidates == nil {
			return
		}
		s.add(group, slices.MinFunc(candidates, fitsWorse))
	}
	for _, full := range slices.Clone(s.assignedNodes[group]) {
		if !c.Nodes[full].Full {
			continue
		}
		if candidates := outsiders(func(n int) bool { return c.Nodes[n].hasRoom() }); candidates != nil {
			s.remove(group, full)
			s.add(group, slices.MinFunc(candidates, fitsWorse))
		}
	}
}

// leaders returns a list with the leader of each group. It ignores which nodes are up, so a restart changes nothing.
func (c Cluster) leaders(assignedNodes [][]int) [][]int {
	leaders := make([][]int, len(assignedNodes))
	for group, list := range assignedNodes {
		leaders[group] = list[:min(1, len(list))]
	}
	s := newSearch(c.zones(), c.weights(), leaders, func(group, n int) bool {
		return slices.Contains(assignedNodes[group], n) && !c.Nodes[n].Leaving
	})
	s.improve()
	return s.assignedNodes
}

func count(b bool) int {
	if b {
		return 1
	}
	return 0
}
