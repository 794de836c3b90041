package raftnode

import (
	"fmt"
	"runtime"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// groups holds this node's groups, indexed by id. It is nil until the node is in a cluster.
type groups []*group

// catalogID is the id of the catalog's group.
const catalogID = 0

// checkFormed returns an error if this node is not in a cluster yet.
func (gs groups) checkFormed() error {
	if gs == nil {
		return api.NewProblem(api.NoLeader, notInCluster)
	}
	return nil
}

// find returns a group, or an error for the caller if it doesn't exist.
func (gs groups) find(id uint32) (*group, error) {
	if err := gs.checkFormed(); err != nil {
		return nil, err
	}
	if int64(id) >= int64(len(gs)) {
		return nil, api.NewProblem(api.NotFound, "there is no shard %d; there are 1 to %d, and 0 is the catalog", id, len(gs)-1)
	}
	return gs[id], nil
}

// catalog returns the catalog's group. The node must be in a cluster.
func (gs groups) catalog() *catalogGroup { return gs[catalogID].Service.(*catalogGroup) }

// shard returns a shard, or nil if this node has no such shard.
func (gs groups) shard(id uint32) *shard {
	if int64(id) >= int64(len(gs)) {
		return nil
	}
	s, _ := gs[id].Service.(*shard)
	return s
}

// shards returns all groups except the catalog.
func (gs groups) shards() (list []*shard) {
	for _, g := range gs {
		if s, ok := g.Service.(*shard); ok {
			list = append(list, s)
		}
	}
	return list
}

// status returns the state of this node's replicas.
func (gs groups) status() []peers.Replica {
	var list []peers.Replica
	for _, g := range gs {
		list = append(list, g.status())
	}
	return list
}

// isCaughtUp reports whether a peer is close behind this node in every group.
func (gs groups) isCaughtUp(id disk.ID) bool {
	return !slices.ContainsFunc(gs, func(g *group) bool { return !g.peers.IsCaughtUp(id, g.ID) })
}

// joinedMembers returns the members of all groups, with the addresses at which they joined. It returns nil
// while the members of any group are unknown.
func (gs groups) joinedMembers() (list []Member) {
	for _, g := range gs {
		servers := g.Servers()
		if len(servers) == 0 {
			return nil
		}
		for _, s := range servers {
			list = append(list, Member{ID: disk.ID(s.ID), Raft: string(s.Address)})
		}
	}
	return list
}

// openGroups opens the catalog and every shard.
func (n *Node) openGroups() error {
	id := n.identity.Get()
	var founders *raft.Configuration
	if !id.Complete && id.Bootstrap != nil && id.Bootstrap.ClusterID == id.ClusterID {
		founders = &raft.Configuration{}
		for _, m := range id.Bootstrap.Members {
			founders.Servers = append(founders.Servers, raft.Server{
				Suffrage: raft.Voter, ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.Raft),
			})
		}
	}
	// Most of the work is to read snapshots and logs, so open as many groups at once as there are
	// processors.
	groups := make(groups, id.Shards+1)
	var opening errgroup.Group
	opening.SetLimit(runtime.GOMAXPROCS(0))
	for i := range groups {
		opening.Go(func() (err error) {
			groups[i], err = openOrSetAside(n, uint32(i), founders, id.Complete)
			return err
		})
	}
	err := opening.Wait()
	if err == nil && !id.Complete {
		err = n.identity.Update(func(id *disk.Identity) error { id.Complete = true; return nil })
	}
	if err != nil {
		for _, g := range groups {
			if g != nil {
				_ = g.Close()
			}
		}
		return err
	}
	n.groups.Store(&groups)
	close(n.formed)
	n.logger.Info("found the cluster", "cluster", id.ClusterID, "shards", id.Shards)
	return nil
}

// closeGroups closes groups at the same time, because each may wait for its disk and peers.
func closeGroups(groups []*group) []error {
	errs := make([]error, len(groups))
	var wg sync.WaitGroup
	for i, g := range groups {
		wg.Go(func() {
			if err := g.Close(); err != nil {
				errs[i] = fmt.Errorf("close %s: %w", g, err)
			}
		})
	}
	wg.Wait()
	return errs
}
