package group

import (
	"context"
	"reflect"
	"slices"
	"strconv"
	"time"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/cluster/diskspace"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/placement"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// settleTime is how long the nodes must stay the same before replicas move. Nodes often come several at a time, and a
// replacement right after the node that it replaces.
const settleTime = 2 * time.Second

// planPlacement keeps the catalog's placement up to date, until ctx ends. It runs on the catalog's leader.
func (c *Catalog) planPlacement(ctx context.Context) {
	members, changedAt := c.Members(), time.Now()
	poll.Every(ctx, placeEvery, func(ctx context.Context) {
		if now := c.Members(); !slices.Equal(now, members) {
			members, changedAt = now, time.Now()
		}
		view := c.catalogView()
		if time.Since(changedAt) < settleTime || c.groups.isSplitting(view) {
			return
		}
		next := c.nextPlacement(view)
		if reflect.DeepEqual(next, view.Placement) {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, rpc.Timeout)
		defer cancel()
		cmd := catalogfsm.Command{SetPlacement: &catalogfsm.SetPlacement{Placement: next}}
		if _, err := c.changeAsLeader(ctx, cmd); err != nil {
			c.logger.Debug("could not store a new placement; trying again", "error", err)
		}
	})
}

// nextPlacement returns the placement that the catalog should have, as far as this node knows.
func (c *Catalog) nextPlacement(view *catalogfsm.View) catalogfsm.Placement {
	old := view.Placement
	next := catalogfsm.Placement{Version: old.Version}
	for _, id := range old.Leaving {
		if c.Replica.IsMember(member.ID(id)) {
			next.Leaving = append(next.Leaving, id)
		}
	}
	factor, err := strconv.Atoi(view.Settings.ReplicationFactor)
	if err != nil { // every node holds everything
		return next
	}
	cluster := placement.Cluster{Nodes: c.placementNodes(view), Factor: factor, Slots: view.SlotCounts()}
	for _, n := range cluster.Nodes {
		if n.Zone != "" && next.Zones == nil {
			next.Zones = map[string]string{}
		}
		if n.Zone != "" {
			next.Zones[n.ID] = n.Zone
		}
	}
	next.AssignedNodes = old.AssignedNodes
	actual, stuck := c.actualAssignedNodes(view, cluster.Nodes)
	if actual != nil && (stuck || !view.IsPlaced() || !reflect.DeepEqual(cluster.Balance(old.AssignedNodes), old.AssignedNodes)) {
		next.AssignedNodes = cluster.Balance(actual)
	}
	return next
}

func (c *Catalog) placementNodes(view *catalogfsm.View) (nodes []placement.Node) {
	p := &view.Placement
	for _, m := range c.Members() {
		id := string(m.ID)
		n := placement.Node{ID: id, Zone: p.Zones[id], Leaving: slices.Contains(p.Leaving, id)}
		if m.ID == c.self {
			n.Zone, n.Up, n.Cramped = c.cfg.Zone, !c.cfg.DiskLow(), c.cfg.DiskCramped()
			n.Full = !n.Up
		} else if s, ok := c.peers.Status(m.ID); ok {
			n.Zone, n.Up, n.Cramped = s.Zone, diskspace.CanStore(s.Host), s.Cramped
			n.Full = !n.Up
		} else {
			n.Full = view.IsAway(id)
		}
		if !c.cfg.RemovalBegun(m.ID) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// actualAssignedNodes returns the voters of each group in the order of the placement, or nil if some are unknown. stuck says
// that a move depends on a node that is not up.
func (c *Catalog) actualAssignedNodes(view *catalogfsm.View, nodes []placement.Node) (actual [][]string, stuck bool) {
	actual = make([][]string, view.Shards()+1)
	for group := range uint32(len(actual)) {
		goal, voters := assignedNodes(view, group), c.groups.membership(group).Voters
		if voters == nil { // they are all down
			voters = goal
		}
		if voters == nil {
			return nil, false
		}
		for _, id := range goal {
			up := slices.ContainsFunc(nodes, func(n placement.Node) bool { return n.ID == string(id) && n.Up })
			stuck = stuck || !up && (!slices.Contains(voters, id) || len(voters) > len(goal))
		}
		for _, id := range slices.Concat(goal, voters) {
			if slices.Contains(voters, id) && !slices.Contains(actual[group], string(id)) {
				actual[group] = append(actual[group], string(id))
			}
		}
	}
	return actual, stuck
}

// isInPlace reports whether a group has the members that view wants. now is its [Groups.membership].
func (c *Catalog) isInPlace(view *catalogfsm.View, group uint32, now peers.ReplicaStatus) bool {
	if now.Voters == nil { // the status then lists the assigned nodes, if there are any
		return view.IsPlaced()
	}
	goal := assignedNodes(view, group)
	if !view.IsPlaced() {
		for _, s := range c.Replica.Servers() {
			goal = append(goal, s.ID)
		}
	}
	slices.Sort(goal)
	return slices.Equal(goal, now.Voters) && (group == CatalogID || now.Nonvoters == nil)
}

// isPlanFinal reports whether the placement and the shards in view will stay, unless a node comes, goes or fails.
func (c *Catalog) isPlanFinal(view *catalogfsm.View) bool {
	if len(view.Splits) > 0 || len(view.Placement.Leaving) > 0 {
		return false
	}
	if !c.Current() && c.lacksCommands() && !c.cfg.RemovalBegun(c.self) { // view is outdated
		return false
	}
	for _, m := range c.Members() {
		_, responds := c.peers.Status(m.ID)
		justJoined := view.IsPlaced() && !responds && !c.peers.IsSilent(m.ID) // its status has yet to arrive
		if m.ID != c.self && (justJoined || c.cfg.RemovalBegun(m.ID)) {
			return false
		}
	}
	hasFactor := view.Settings.ReplicationFactor != ""
	return hasFactor == view.IsPlaced() && reflect.DeepEqual(c.nextPlacement(view).AssignedNodes, view.Placement.AssignedNodes)
}

// HeldBy returns how many groups need a node as a voter, now or according to the placement.
func (gs *Groups) HeldBy(id member.ID) (n int) {
	view := gs.cfg.CatalogMachine.View()
	for group := range uint32(view.Shards() + 1) {
		voters := gs.membership(group).Voters
		if view.Holds(string(id), group) || voters == nil || slices.Contains(voters, id) {
			n++
		}
	}
	return n
}
