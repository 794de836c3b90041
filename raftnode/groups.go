package raftnode

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// groups holds this node's groups. It is empty until the node is in a cluster.
type groups struct {
	catalog *catalogGroup
	shards  []*shard // shard 1 is at index 0
	all     []*group // indexed by id
}

// catalogID is the id of the catalog's group.
const catalogID = 0

// formed reports whether this node is in a cluster.
func (gs *groups) formed() bool { return gs.catalog != nil }

// checkFormed returns an error if this node is not in a cluster yet.
func (gs *groups) checkFormed() error {
	if !gs.formed() {
		return api.NewProblem(api.NoLeader, notInCluster)
	}
	return nil
}

// find returns a group, or an error for the caller if it doesn't exist.
func (gs *groups) find(id uint32) (*group, error) {
	if err := gs.checkFormed(); err != nil {
		return nil, err
	}
	if int64(id) >= int64(len(gs.all)) {
		return nil, api.NewProblem(api.NotFound,
			"there is no shard %d; shards are numbered 1 to %d, and 0 is the catalog", id, len(gs.shards))
	}
	return gs.all[id], nil
}

// shard returns a shard, or nil if this node has no such shard.
func (gs *groups) shard(id uint32) *shard {
	if id == catalogID || int64(id) > int64(len(gs.shards)) {
		return nil
	}
	return gs.shards[id-1]
}

// status returns the state of this node's replicas.
func (gs *groups) status() (list []peers.Replica) {
	for _, g := range gs.all {
		list = append(list, g.status())
	}
	return list
}

// isCaughtUp reports whether a peer is close behind this node in every group.
func (gs *groups) isCaughtUp(id member.ID) bool {
	return !slices.ContainsFunc(gs.all, func(g *group) bool { return !g.state.peers.IsCaughtUp(id, g.ID) })
}

// joinedMembers returns the members of all groups, with the addresses at which they joined. It returns nil
// while the members of any group are unknown.
func (gs *groups) joinedMembers() (list []Member) {
	for _, g := range gs.all {
		servers := g.Servers()
		if len(servers) == 0 {
			return nil
		}
		for _, s := range servers {
			list = append(list, Member{ID: member.ID(s.ID), Raft: string(s.Address)})
		}
	}
	return list
}

// close closes the open groups concurrently, because each may wait for its disk and peers.
func (gs *groups) close() error {
	errs := make([]error, len(gs.all))
	var wg sync.WaitGroup
	for i, g := range gs.all {
		if g == nil {
			continue
		}
		wg.Go(func() {
			if err := g.Close(); err != nil {
				errs[i] = fmt.Errorf("close %s: %w", g, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}
