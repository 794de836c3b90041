package catalogfsm

import (
	"slices"

	"github.com/rlstore/rlstore/api"
)

// Placement says which nodes should hold each group; see docs/decisions/0033. Nodes appear as member ids. It needs
// format 4.
type Placement struct {
	Version uint64 `json:"version"` // increases with every change
	// AssignedNodes has a list for each group, with its preferred leader first. For the catalog, it lists the voters. If
	// AssignedNodes is nil, every node holds and votes on everything.
	AssignedNodes [][]string        `json:"holders,omitempty"`
	Zones         map[string]string `json:"zones,omitempty"`   // also of the nodes that are down
	Leaving       []string          `json:"leaving,omitempty"` // they are removed once they hold nothing
}

// Holds reports whether a node should be a voter of a group.
func (v *View) Holds(memberID string, group uint32) bool {
	return int(group) <= v.Shards() && (!v.IsPlaced() || slices.Contains(v.Placement.AssignedNodes[group], memberID))
}

// IsPlaced reports whether groups have their own assigned nodes, rather than all nodes.
func (v *View) IsPlaced() bool { return v.Placement.AssignedNodes != nil }

// HasGrown reports whether the cluster has ever had a placement or a split. Until then, every node has every shard.
func (v *View) HasGrown() bool {
	return v.Placement.Version > 0 || v.SlotMap.Version > 1 || len(v.Splits) > 0
}

// SetPlacement replaces the placement, if that still has the same version.
type SetPlacement struct{ Placement }

func (cmd *SetPlacement) apply(v *View, _ uint64) *Result {
	if cmd.Version != v.Placement.Version || cmd.AssignedNodes != nil && len(cmd.AssignedNodes) != v.Shards()+1 {
		return rejected(api.Conflict, "the placement of the shards has changed meanwhile")
	}
	v.sizedFor = v.sizingAfter(&cmd.Placement)
	v.Placement = cmd.Placement
	v.Placement.Version++
	return &Result{}
}

// Vacate adds a node to [Placement.Leaving].
type Vacate struct {
	ID string `json:"id"` // member id
}

func (cmd *Vacate) apply(v *View, _ uint64) *Result {
	if slices.Contains(v.Placement.Leaving, cmd.ID) {
		return &Result{Unchanged: true}
	}
	v.Placement.Leaving = append(slices.Clip(v.Placement.Leaving), cmd.ID)
	v.Placement.Version++
	return &Result{}
}
