package group

import (
	"cmp"
	"slices"
	"time"

	"github.com/rlstore/rlstore/raftnode/fitness"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// Fitness says how fit a node is to lead g, as far as this node knows. It may be this node.
func (g *Group) Fitness(id member.ID) fitness.Fitness { return fitness.Of(g.facts(id)) }

// beatsThisNode reports whether another node is fitter, even if its suspect links turn out to be broken.
func (g *Group) beatsThisNode(id member.ID) bool {
	f := g.facts(id)
	f.BrokenLinks = g.peers.LinksOf(id).Suspect
	return fitness.Of(f).Beats(g.Fitness(g.self))
}

func (g *Group) facts(id member.ID) (f fitness.Facts) {
	if id == g.self {
		f = g.Replica.Facts()
		f.Removed, f.DrainedOrFull = g.cfg.NodeFile.Get().Removed, g.cfg.DrainedOrFull()
		f.LacksCatalog, f.SlowDisk = g.groups.LacksCatalog(), g.groups.hasSlowDisk()
		f.SlowerThanPeers = g.peers.Speed().Slow != ""
	} else {
		s, ok := g.peers.Status(id)
		r, _ := s.Replica(g.ID)
		f = fitness.Facts{
			Silent: !ok, Removed: g.cfg.RemovalBegun(id), UnderRepair: r.AwaitsDemotion, MayHaveLostLog: r.MayHaveLostLog,
			LacksVote: !g.Replica.IsVoter(id), DrainedOrFull: s.MustNotLead, LacksCatalog: s.LacksCatalog,
			SlowDisk: slices.ContainsFunc(s.Replicas, func(r peers.ReplicaStatus) bool { return r.SlowDisk }),

			SlowerThanPeers: s.Speed != nil && s.Speed.Slow != "",
			CallsNoMajority: !g.peers.CallsMajority(id, g.Replica.Voters()),
		}
	}
	f.LacksCatalog = f.LacksCatalog && g.ID != CatalogID // its leader soon has it
	f.BrokenLinks = g.peers.LinksOf(id).Broken
	return f
}

// LacksCatalog reports whether this node rejects takes because it has no usable copy of the catalog.
func (gs *Groups) LacksCatalog() bool {
	c, err := gs.Catalog()
	return err != nil || !c.Usable()
}

// slowDiskMemory is for how long a write that was stuck counts at least.
const slowDiskMemory = 10 * time.Second

// hasSlowDisk reports whether a write was stuck lately, or none has been fast since. It looks at all groups, because the catalog
// hardly writes.
func (gs *Groups) hasSlowDisk() bool {
	var lastSlow, lastFast time.Time
	for _, g := range gs.All() {
		slow, fast := g.Replica.LastWrites()
		if slow.After(lastSlow) {
			lastSlow = slow
		}
		if fast.After(lastFast) {
			lastFast = fast
		}
	}
	return lastSlow.After(lastFast) || time.Since(lastSlow) < slowDiskMemory
}

// TakeFastestWrite returns the time of this node's fastest write to any log since the last call, or 0.
func (gs *Groups) TakeFastestWrite() (fastest time.Duration) {
	for _, g := range gs.All() {
		if took := g.Replica.TakeFastestWrite(); took > 0 {
			fastest = min(cmp.Or(fastest, took), took)
		}
	}
	return fastest
}

// Successors returns the peers that can take over the leadership of g: the fittest first, and then the least loaded.
func (g *Group) Successors() (ids []member.ID) {
	ranks := map[member.ID]fitness.Fitness{}
	for _, id := range g.Replica.Voters() {
		if ranks[id] = g.Fitness(id); id != g.self && ranks[id].AcceptsHandovers() {
			ids = append(ids, id)
		}
	}
	slices.SortStableFunc(ids, func(a, b member.ID) int { return g.groups.countLeaderships(a) - g.groups.countLeaderships(b) })
	slices.SortStableFunc(ids, func(a, b member.ID) int { return ranks[a].Compare(ranks[b]) })
	return ids
}

// countLeaderships returns how many groups a node leads.
func (gs *Groups) countLeaderships(id member.ID) (n int) {
	for _, g := range gs.All() {
		if g.Replica.Leader() == id {
			n++
		}
	}
	return n
}
